//! The options of a step that are not part of its identity.

use prism_types::{Millis, is_default};
use serde::{Deserialize, Serialize};

use crate::limits::BACKOFF_MAX;

/// How a request wants its step handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepOptions {
    /// Applies from the next attempt.
    pub policy: StepPolicy,
    /// Whether the request starts an action without waiting for it.
    pub detached: bool,
    /// Whether the request follows a replayed wait for the step. Set by [`crate::ReplayTracker`].
    pub polls: bool,
    /// Whether the outcome stays unread.
    pub peek: bool,
    /// Whether a `receive` is set aside when it loses a wait. Needs data format 4.
    pub may_set_aside: bool,
    /// Whether the message of a `receive` starts a turn. Needs data format 5.
    pub turn: bool,
}

/// How a step handles slow and failed attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepPolicy {
    /// The time limit of each attempt.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub timeout: Option<Millis>,
    /// The delays between attempts.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub backoff: Backoff,
    /// Whether the program gets the last error, instead of the agent parking.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub raise: bool,
}

/// An exponential delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// The delay after the first failure.
    pub initial: Millis,
    /// The longest delay.
    pub max: Millis,
    /// The growth with each failure, in thousandths.
    pub factor: u32,
}

impl Default for Backoff {
    fn default() -> Self {
        Self {
            initial: Millis(500),
            max: BACKOFF_MAX,
            factor: 2_000,
        }
    }
}

impl Backoff {
    /// The delay after a number of consecutive failures.
    pub fn delay(self, failures: u32) -> Millis {
        let exponent = i32::try_from(failures.saturating_sub(1)).unwrap_or(i32::MAX);
        let growth = (f64::from(self.factor) / 1_000.0).powi(exponent);
        Millis((self.initial.0 as f64 * growth).round() as u64).min(self.max)
    }
}
