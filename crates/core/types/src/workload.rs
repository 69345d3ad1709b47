//! Roles, rollout phases and reasons of workloads. Clients match on their names.

use serde::{Deserialize, Serialize};

use crate::InstanceId;
use crate::named_enum;

named_enum! {
    /// Why a workload has an instance.
    #[derive(Default)]
    InstanceRole {
        /// Runs the workload's program.
        #[default]
        Replica = "REPLICA",
        /// Runs `update.before` once.
        Hook = "HOOK",
        /// Fetches a revision's image and files to a node.
        Prefetch = "PREFETCH",
    }
}

named_enum! {
    /// The progress of a workload towards its target revision.
    RolloutPhase {
        /// Nodes fetch the image and files before any instance stops.
        Fetching = "FETCHING",
        /// `update.before` is running.
        Hook = "HOOK",
        /// Instances are being started or replaced.
        Rolling = "ROLLING",
        /// Every replica became ready on the target revision.
        Complete = "COMPLETE",
        /// The rollout failed and was not rolled back.
        Failed = "FAILED",
        /// The rollout failed, and the last stable revision is being restored.
        RollingBack = "ROLLING_BACK",
        /// The rollout failed, and the last stable revision was restored.
        RolledBack = "ROLLED_BACK",
    }
}

named_enum! {
    /// The request that created a revision.
    RevisionCause {
        /// A changed spec was applied.
        Apply = "apply",
        /// The workload was restarted.
        Restart = "restart",
    }
}

named_enum! {
    /// Why an instance or a rollout failed or waits.
    WorkloadReason {
        /// The image could not be fetched.
        ImagePullFailed = "image_pull_failed",
        /// The program could not be started.
        StartFailed = "start_failed",
        /// The program exited or was killed.
        Exited = "exited",
        /// The program exceeded its memory limit.
        OutOfMemory = "out_of_memory",
        /// The program exceeded its disk limit, or the disk is full.
        DiskFull = "disk_full",
        /// The health check failed.
        Unhealthy = "unhealthy",
        /// The process or container disappeared.
        Missing = "missing",
        /// `update.before` failed.
        HookFailed = "hook_failed",
        /// The rollout made no progress within `update.deadline`.
        DeadlineExceeded = "deadline_exceeded",
        /// No node has capacity for the instance.
        NoCapacity = "no_capacity",
        /// The instance waits for the node that has its data.
        WaitingForNode = "waiting_for_node",
        /// The instance's node is offline.
        NodeOffline = "node_offline",
        /// A workload in `depends_on` failed.
        DependencyFailed = "dependency_failed",
    }
}

named_enum! {
    /// How a runtime differs from the desired state.
    DriftKind {
        /// A wanted instance does not exist.
        Missing = "missing",
        /// An instance exists that is not wanted.
        Orphaned = "orphaned",
        /// An instance runs another spec than the ordered one.
        WrongRevision = "wrong_revision",
        /// An instance was paused, stopped or started outside Prism.
        WrongState = "wrong_state",
    }
}

/// Drift that a worker has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriftReport {
    /// The affected instance.
    pub instance: InstanceId,
    /// The kind of difference.
    pub kind: DriftKind,
    /// A description for the event log.
    #[serde(default)]
    pub detail: String,
}
