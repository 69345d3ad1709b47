//! The state that a `receive` keeps until the program has read its outcome.

use prism_types::{TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::Text;

/// A step's place in the order that decides waits: the number of the event that finished it, and
/// then its own sequence number.
pub type Rank = (u64, u64);

/// Lets a `receive` give its message back and wait again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// Accept only this subject.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub subject: Option<Text>,
    /// Position among the waiting `receive` steps. The earliest gets the next message.
    #[serde(rename = "o")]
    pub order: u64,
    /// The end of the timeout.
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub due: Option<TimeMs>,
    /// The rank of the latest step that was awaited together with this one and finished first.
    #[serde(rename = "l", default, skip_serializing_if = "is_default")]
    pub lost_to: Rank,
    /// The fence of the run that set the step aside, or 0 if no run will replay the cause. The step
    /// takes no message until it is awaited or polled.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub set_aside: Option<u64>,
}
