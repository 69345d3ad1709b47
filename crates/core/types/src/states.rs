//! User-visible states. Clients match on their names, which must not change.

use serde::{Deserialize, Serialize};

use crate::named_enum;

named_enum! {
    /// A task: `QUEUED -> ASSIGNED -> RUNNING -> COMPLETED | FAILED | RETRYING (-> QUEUED) | CANCELLED`.
    TaskState {
        /// Waiting to be scheduled.
        Queued = "QUEUED",
        /// Assigned to a node but not started yet.
        Assigned = "ASSIGNED",
        /// Running on a node.
        Running = "RUNNING",
        /// Succeeded, with exactly one recorded result.
        Completed = "COMPLETED",
        /// Failed and will not be retried, with exactly one recorded result.
        Failed = "FAILED",
        /// Failed or lost, and waiting for a retry.
        Retrying = "RETRYING",
        /// Cancelled before it finished.
        Cancelled = "CANCELLED",
    }
}

impl TaskState {
    /// Whether this is a terminal state.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }
}

named_enum! {
    /// A job or sweep.
    JobState {
        /// No task has been scheduled yet, or the job is waiting for other jobs.
        Queued = "QUEUED",
        /// At least one task has been scheduled.
        Running = "RUNNING",
        /// Every task completed.
        Completed = "COMPLETED",
        /// No task completed, or more failed than `max_failures` allows.
        Failed = "FAILED",
        /// Finished with only some tasks completed.
        PartiallyCompleted = "PARTIALLY_COMPLETED",
        /// Cancelled on request.
        Cancelled = "CANCELLED",
    }
}

impl JobState {
    /// Whether this is a terminal state.
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Queued | Self::Running)
    }
}

named_enum! {
    /// A node's health, derived from its lease.
    NodeState {
        /// The lease was renewed recently.
        Healthy = "HEALTHY",
        /// The renewal is overdue. No new work is scheduled on the node.
        Suspect = "SUSPECT",
        /// The lease expired. The node's tasks are rescheduled.
        Offline = "OFFLINE",
    }
}

named_enum! {
    /// An instance: a sandbox or a replica of a workload.
    InstanceState {
        /// Waiting to be scheduled.
        Pending = "PENDING",
        /// Scheduled and starting, or waiting in backoff for a restart.
        Starting = "STARTING",
        /// Running and accepting execs.
        Running = "RUNNING",
        /// Being stopped or removed.
        Stopping = "STOPPING",
        /// Stopped on request or because its lifetime expired.
        Stopped = "STOPPED",
        /// Failed to start or crashed; see the reason.
        Failed = "FAILED",
    }
}

impl InstanceState {
    /// Whether this is a terminal state.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Stopped | Self::Failed)
    }
}
