//! Digests of what a run produced, which the leader compares for jobs with `verify: 2`.

use serde::{Deserialize, Serialize};

/// SHA-256 digests in hexadecimal, computed by the node that ran the task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputDigests {
    /// Covers the path and content of each output file. `None` if the task wrote none.
    #[serde(default)]
    pub files: Option<String>,
    /// Covers all of standard output. Set only if neither a result nor a file represents the run.
    #[serde(default)]
    pub stdout: Option<String>,
}
