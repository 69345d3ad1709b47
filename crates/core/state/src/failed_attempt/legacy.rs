//! Derives [`FailedAttempt`] for events stored in postcard, which hold only the message. The
//! phrases here are in stored data, so they must never be reworded.

use super::FailedAttempt;
use crate::EventRecord;

/// Fills in a missing attempt from the event's message.
pub(crate) fn with_attempt(mut event: EventRecord) -> EventRecord {
    event.attempt = event
        .attempt
        .or_else(|| attempt_of(&event.kind, &event.message));
    event
}

fn attempt_of(kind: &str, message: &str) -> Option<FailedAttempt> {
    let retry_offset = match kind {
        "task.failed" => None,
        "task.retrying" => message
            .rfind("; will retry")
            .max(message.rfind("; tried again")),
        _ => return None,
    };
    let (number, _) = message.strip_prefix("attempt ")?.split_once(':')?;
    Some(FailedAttempt {
        number: number.parse().ok()?,
        retry_offset: retry_offset.and_then(|offset| u32::try_from(offset).ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
