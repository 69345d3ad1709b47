//! Parses the entries of a job's `after` list.

use prism_types::JobState;
use serde::{Deserialize, Serialize};

/// The outcome that an `after` entry requires of its dependency, strictest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AfterCondition {
    /// `NAME`: the job completed.
    Completed,
    /// `some:NAME`: the job ran to its end, and at least one task completed.
    SomeCompleted,
    /// `any:NAME`: the job finished with any outcome.
    Finished,
}

impl AfterCondition {
    /// Splits an entry into its condition and its job name, job ID or group.
    pub fn split(entry: &str) -> (Self, &str) {
        match entry.split_once(':') {
            Some(("some", target)) => (Self::SomeCompleted, target),
            Some(("any", target)) => (Self::Finished, target),
            _ => (Self::Completed, entry),
        }
    }

    /// Whether a dependency in this state lets the dependent job start.
    pub fn accepts(self, state: JobState) -> bool {
        match self {
            Self::Completed => state == JobState::Completed,
            Self::SomeCompleted => {
                matches!(state, JobState::Completed | JobState::PartiallyCompleted)
            }
            Self::Finished => state.is_final(),
        }
    }
}

/// The job name, job ID or group in an `after` entry.
pub fn after_target(entry: &str) -> &str {
    AfterCondition::split(entry).1
}

/// The target of an `after` entry, if its failure cancels the dependent job.
pub fn required_target(entry: &str) -> Option<&str> {
    let (condition, target) = AfterCondition::split(entry);
    (condition != AfterCondition::Finished).then_some(target)
}
