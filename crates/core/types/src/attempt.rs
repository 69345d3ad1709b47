//! Why an attempt of a task ended without completing. Clients match on the names.

use serde::{Deserialize, Serialize};

use crate::named_enum;

named_enum! {
    /// Why an attempt did not complete.
    AttemptCause {
        /// The program failed, hit a limit or could not start.
        Failed = "failed",
        /// The task, its job or its sweep was stopped.
        Cancelled = "cancelled",
        /// The node missed its heartbeats.
        NodeOffline = "node_offline",
        /// The node lost the supervisor that ran the task.
        SupervisorLost = "supervisor_lost",
        /// The node killed a single-instance task because no leader renewed its lease.
        LeaseExpired = "lease_expired",
        /// The node stopped the task, and no request to do so is active.
        StoppedByNode = "stopped_by_node",
        /// A drain stopped the task.
        Drained = "drained",
        /// Work of a higher priority took its place.
        Preempted = "preempted",
        /// The node registered again with too little capacity.
        CapacityReduced = "capacity_reduced",
        /// The node never started the task.
        NotStarted = "not_started",
        /// The task was active in a backup that was restored.
        Restored = "restored",
        /// The attempt succeeded, and the job's `verify` setting requires a second run.
        FirstRun = "first_run",
        /// The borrowed node left the cluster.
        NodeLeft = "node_left",
    }
}

impl AttemptCause {
    /// The cause as a clause for messages.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Failed => "it failed",
            Self::Cancelled => "it was cancelled",
            Self::NodeOffline => "the node went offline",
            Self::SupervisorLost => "the node's supervisor was lost",
            Self::LeaseExpired => "the node lost contact with the leader and stopped it",
            Self::StoppedByNode => "the node stopped it",
            Self::Drained => "the node was drained",
            Self::Preempted => "it was preempted by work of a higher priority",
            Self::CapacityReduced => "the node's capacity was reduced",
            Self::NotStarted => "the node returned it without starting it",
            Self::Restored => "the cluster was restored from a backup",
            Self::FirstRun => "it succeeded as the first of two runs",
            Self::NodeLeft => "the borrowed node left the cluster",
        }
    }
}
