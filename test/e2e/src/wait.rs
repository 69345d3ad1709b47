//! Waits for a condition and reports which one was not met on timeout.

use std::time::{Duration, Instant};

/// Default timeout for operations that should take seconds. It is generous because only failing tests reach it.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Delay between polls, which leaves CPU time to the programs under test.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Calls `poll` until it returns `Some`.
///
/// # Panics
/// After [`TIMEOUT`].
pub fn until<T>(description: &str, poll: impl FnMut() -> Option<T>) -> T {
    until_within(TIMEOUT, description, poll)
}

/// Calls `poll` until it returns `Some`.
///
/// # Panics
/// After `timeout`.
pub fn until_within<T>(
    timeout: Duration,
    description: &str,
    mut poll: impl FnMut() -> Option<T>,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(
            started.elapsed() < timeout,
            "not within {} s: {description}",
            timeout.as_secs()
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}
