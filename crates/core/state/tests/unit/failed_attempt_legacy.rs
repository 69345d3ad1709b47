//! Tests of the `failed_attempt::legacy` module.

use prism_state::FailedAttempt;
use prism_state::internals::attempt_of;

#[test]
fn stored_messages_yield_their_attempt() {
    for (kind, message, retry_offset) in [
        (
            "task.retrying",
            "attempt 2: lost; tried again in 1s",
            Some(15),
        ),
        (
            "task.retrying",
            "attempt 2: lost; will retry in 1s",
            Some(15),
        ),
        (
            "task.failed",
            "attempt 2: lost; it is not tried again",
            None,
        ),
    ] {
        let expected = FailedAttempt {
            number: 2,
            retry_offset,
        };
        assert_eq!(attempt_of(kind, message), Some(expected), "{message}");
    }
}

#[test]
fn other_events_have_no_attempt() {
    assert_eq!(attempt_of("job.failed", "attempt 2: lost"), None);
}
