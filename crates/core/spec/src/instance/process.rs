//! The `process` kind.

use prism_types::is_default;
use serde::{Deserialize, Serialize};

/// A sandboxed command on the host's `/usr`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessSpec {
    /// Program and arguments. Placeholders are not substituted.
    pub command: Vec<String>,
    /// Absolute working directory; [`crate::TASK_DIR`] by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub workdir: Option<String>,
    /// Maximum number of processes and threads.
    pub pids: u32,
}

impl ProcessSpec {
    /// The name of this kind.
    pub const KIND: &str = "process";
}
