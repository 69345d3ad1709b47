//! The typed part of an event about a failed task attempt.

pub(crate) mod legacy;

use serde::{Deserialize, Serialize};

use crate::EventRecord;

/// The attempt that a `task.failed` or `task.retrying` event reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempt {
    /// Attempt number, from 1.
    pub number: u32,
    /// Byte offset in the event's message of the note about the retry delay, if there is one.
    pub retry_offset: Option<u32>,
}

impl EventRecord {
    /// The message without the retry delay, which was only true when the event was recorded.
    pub fn message_without_retry(&self) -> &str {
        self.attempt
            .and_then(|attempt| self.message.get(..attempt.retry_offset? as usize))
            .unwrap_or(&self.message)
    }
}
