//! The states of a pipeline's stages. Clients match on their names.

use serde::{Deserialize, Serialize};

use crate::named_enum;

named_enum! {
    /// The state of one stage in a run of a pipeline.
    StageState {
        /// The stage has no job yet.
        Waiting = "WAITING",
        /// The stage's job is queued or running.
        Running = "RUNNING",
        /// The stage's job completed.
        Completed = "COMPLETED",
        /// A job of an earlier run did the same work.
        Cached = "CACHED",
        /// The stage's job was refused, or finished without completing every task.
        Failed = "FAILED",
        /// A stage that this one needs did not succeed.
        Blocked = "BLOCKED",
        /// The run or the stage's job was cancelled.
        Cancelled = "CANCELLED",
    }
}

impl StageState {
    /// Whether the stage has finished.
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Waiting | Self::Running)
    }

    /// Whether the stage has a completed job.
    pub const fn is_success(self) -> bool {
        matches!(self, Self::Completed | Self::Cached)
    }
}
