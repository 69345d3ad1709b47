//! Machine-readable metadata about a job's status message, so that code does not have to parse the text.

use serde::{Deserialize, Serialize};

/// What a job's message is about, and how later events change the message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobNotes {
    /// The message is a warning. The summary of a job that does not complete replaces it.
    pub is_warning: bool,
    /// The message only warns that a sweep runs the same parameter values more than once. A warning
    /// about a missing metric replaces it.
    pub repeats_points: bool,
    /// The message quotes an error from a task that exited with code 0.
    pub ignored_error: bool,
    /// The task whose result the message is about.
    pub task: Option<u32>,
    /// The warning that replaces the message once the sweep has a best beam (trial). An empty
    /// string clears the message.
    pub when_best: Option<Box<str>>,
    /// The text that replaces the message when the job finishes.
    pub when_finished: Option<Box<str>>,
}
