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

#[doc(hidden)]
pub fn attempt_of(kind: &str, message: &str) -> Option<FailedAttempt> {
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
