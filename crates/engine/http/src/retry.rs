//! Decides whether and when to repeat a failed request.

use std::io;
use std::time::{Duration, SystemTime};

use crate::status::StatusError;

/// Limit on the sum of the pauses for one request.
const WAIT_MAX: Duration = Duration::from_secs(60);
const BUSY_PAUSES_MS: [u64; 6] = [250, 500, 1_000, 2_000, 4_000, 8_000];
const FAILURE_PAUSES_MS: [u64; 3] = [100, 500, 2_000];

/// The failures after which a request is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Only 429, 502, 503 and 504, so that an unreachable server is reported promptly.
    Busy,
    /// Also timeouts, broken connections and other server errors.
    Transient,
}

impl Retry {
    /// Repeats a request whose first attempt failed with `error`. Blocks.
    ///
    /// # Errors
    /// The last attempt's error.
    pub fn after<T>(
        self,
        mut error: io::Error,
        mut attempt: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let (mut retries, mut left) = (0, WAIT_MAX);
        while let Some(pause) = self.pause(&error, retries).filter(|pause| *pause <= left) {
            std::thread::sleep(pause);
            left -= pause;
            retries += 1;
            match attempt() {
                Err(next) => error = next,
                done => return done,
            }
        }
        Err(error)
    }

    fn pause(self, error: &io::Error, retries: usize) -> Option<Duration> {
        use io::ErrorKind::{
            ConnectionRefused, InvalidData, NotFound, PermissionDenied, StorageFull,
        };
        let next = |pauses: &[u64]| pauses.get(retries).copied().map(Duration::from_millis);
        if let Some(response) = StatusError::of(error)
            && matches!(response.status.as_u16(), 429 | 502..=504)
        {
            return Some(next(&BUSY_PAUSES_MS)?.max(response.retry_after.unwrap_or_default()));
        }
        let is_final = matches!(
            error.kind(),
            NotFound | PermissionDenied | InvalidData | StorageFull | ConnectionRefused
        );
        next(&FAILURE_PAUSES_MS).filter(|_| self == Self::Transient && !is_final)
    }
}

/// Makes a request, and repeats it after transient failures.
pub fn retrying<T>(mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    attempt().or_else(|error| Retry::Transient.after(error, attempt))
}

/// Parses `Retry-After`, which holds seconds or a date.
pub(crate) fn parse_delay(value: &str, now: SystemTime) -> Option<Duration> {
    match value.trim().parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(value)
            .ok()?
            .duration_since(now)
            .ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(status: u16, retry_after: &str) -> io::Error {
        let response = ureq::http::Response::builder()
            .status(status)
            .header("retry-after", retry_after);
        crate::success(response.body(ureq::Body::builder().data("")).unwrap()).unwrap_err()
    }

    #[test]
    fn a_busy_server_sets_the_pause_for_a_limited_number_of_retries() {
        for status in [429, 503] {
            let pause = |header, retries| Retry::Busy.pause(&failure(status, header), retries);
            assert_eq!(pause("7", 0), Some(Duration::from_secs(7)));
            assert_eq!(pause("-1", 2), Some(Duration::from_secs(1)));
            assert_eq!(pause("0", BUSY_PAUSES_MS.len()), None);
        }
    }

    #[test]
    fn a_long_delay_is_reported_without_waiting() {
        let error = Retry::Busy
            .after(failure(429, "3600"), || Ok(()))
            .unwrap_err();
        assert!(error.to_string().contains("3600 s"), "{error}");
    }

    #[test]
    fn other_failures_are_repeated_only_if_transient() {
        let timeout = io::Error::from(io::ErrorKind::TimedOut);
        assert!(Retry::Transient.pause(&timeout, 0).is_some());
        assert_eq!(Retry::Busy.pause(&timeout, 0), None);
        assert_eq!(Retry::Transient.pause(&failure(404, "1"), 0), None);
    }

    #[test]
    fn a_delay_can_be_a_date() {
        let delay = parse_delay("Thu, 01 Jan 1970 00:00:09 GMT", SystemTime::UNIX_EPOCH);
        assert_eq!(delay, Some(Duration::from_secs(9)));
    }
}
