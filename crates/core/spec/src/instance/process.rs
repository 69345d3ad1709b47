//! The `process` kind.

use serde::{Deserialize, Serialize};

use super::ProgramSpec;

/// A sandboxed command on the host's `/usr`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessSpec {
    /// The main program.
    pub program: ProgramSpec,
    /// Maximum number of processes and threads.
    pub pids: u32,
}

impl ProcessSpec {
    /// The name of this kind.
    pub const KIND: &str = "process";
}
