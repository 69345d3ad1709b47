//! Repeats the requests of long-running work until a server's outage ends.

use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prism_types::Backoff;

use crate::retry::is_outage;
use crate::status::StatusError;

const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);

/// Receives each failure that would be retried, and `None` for the success that ends an outage.
type OutageObserver = Box<dyn Fn(Option<&io::Error>) -> ControlFlow<()> + Send + Sync>;

/// Retries by time instead of by count. The requests to one server share it.
pub struct OutageRetry {
    limit: Duration,
    /// Once a request has used up the limit, the cleanup that follows must not wait as long again.
    has_given_up: AtomicBool,
    observer: OutageObserver,
}

prism_types::opaque_debug!(OutageRetry, limit);

impl OutageRetry {
    /// Repeats each request for up to `limit`.
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            has_given_up: AtomicBool::new(false),
            observer: Box::new(|_| ControlFlow::Continue(())),
        }
    }

    /// Reports outages to `observer`, which can end the wait by breaking.
    #[must_use]
    pub fn observed_by(
        mut self,
        observer: impl Fn(Option<&io::Error>) -> ControlFlow<()> + Send + Sync + 'static,
    ) -> Self {
        self.observer = Box::new(observer);
        self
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
                    if retries > 0 {
                        let _nothing_to_end = (self.observer)(None);
                    }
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
        if !is_outage(error) || (self.observer)(Some(error)).is_break() {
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
    fn an_observer_ends_the_wait() {
        let retry = OutageRetry::new(LIMIT).observed_by(|_| ControlFlow::Break(()));
        assert_eq!(retry.pause(&refused_connection(), 0, Duration::ZERO), None);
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
