//! Repeats the requests of long-running work until a server's outage ends.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prism_types::Backoff;

use crate::retry::is_outage;
use crate::status::StatusError;

const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);

/// Retries by time instead of by count. The requests to one server share it.
#[derive(Debug)]
pub struct OutageRetry {
    limit: Duration,
    /// Once a request has used up the limit, the cleanup that follows must not wait as long again.
    has_given_up: AtomicBool,
}

impl OutageRetry {
    /// Repeats each request for up to `limit`.
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            has_given_up: AtomicBool::new(false),
        }
    }

    /// Makes a request, and repeats it while [`is_outage`] holds. Blocks.
    ///
    /// # Errors
    /// A refusal, or the last attempt's error.
    pub fn run<T>(&self, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let (mut failing_since, mut retries) = (None, 0);
        loop {
            let error = match attempt() {
                Ok(value) => {
                    self.has_given_up.store(false, Ordering::Relaxed);
                    return Ok(value);
                }
                Err(error) => error,
            };
            let waited = failing_since.get_or_insert_with(Instant::now).elapsed();
            std::thread::sleep(self.pause(&error, retries, waited).ok_or(error)?);
            retries += 1;
        }
    }

    fn pause(&self, error: &io::Error, retries: u32, waited: Duration) -> Option<Duration> {
        if !is_outage(error) {
            return None;
        }
        let left = self.limit.saturating_sub(waited);
        let has_given_up = self
            .has_given_up
            .fetch_or(left.is_zero(), Ordering::Relaxed);
        let requested = StatusError::of(error).and_then(|response| response.retry_after);
        let pause = BACKOFF.delay(retries).max(requested.unwrap_or_default());
        (!has_given_up && !left.is_zero()).then(|| pause.min(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(600);

    fn refused_connection() -> io::Error {
        io::ErrorKind::ConnectionRefused.into()
    }

    #[test]
    fn an_outage_is_retried_until_the_limit_however_many_attempts_that_takes() {
        let pause = |waited| OutageRetry::new(LIMIT).pause(&refused_connection(), 500, waited);
        assert_eq!(pause(LIMIT / 2), Some(BACKOFF.max));
        assert_eq!(pause(LIMIT), None);
    }

    #[test]
    fn a_refusal_is_not_retried() {
        let denied = io::ErrorKind::PermissionDenied.into();
        let pause = OutageRetry::new(LIMIT).pause(&denied, 0, Duration::ZERO);
        assert_eq!(pause, None);
    }

    #[test]
    fn after_the_limit_no_request_waits_until_one_has_succeeded() {
        let retry = OutageRetry::new(LIMIT);
        let waits = |waited| retry.pause(&refused_connection(), 0, waited).is_some();
        assert!(!waits(LIMIT));
        assert!(!waits(Duration::ZERO));
        retry.run(|| Ok(())).unwrap();
        assert!(waits(Duration::ZERO));
    }
}
