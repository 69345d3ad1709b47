//! API types for workloads and their instances.

use prism_types::{
    Health, InstanceId, Labels, NodeId, Reason, Resources, TimeMs, TokenId, WorkloadId,
};
use serde_json::Value;

words! {
    /// Summary of a workload's instances.
    pub enum WorkloadState {
        /// An instance of the current revision is waiting for a node.
        Pending = "PENDING",
        /// Instances are starting, or have not passed their health check yet.
        Starting = "STARTING",
        /// Instances of an earlier revision, or surplus instances, are still active.
        Updating = "UPDATING",
        /// Every replica that has not completed is ready and has the current revision.
        Running = "RUNNING",
        /// An instance of the current revision is restarting or unhealthy, or has failed.
        Degraded = "DEGRADED",
        /// No instance is active: `replicas` is 0, or all have exited successfully.
        Stopped = "STOPPED",
        /// All instances have exited, at least one has failed, and none will be restarted.
        Failed = "FAILED",
        /// The workload will be removed once its instances have stopped.
        Deleting = "DELETING",
    }

    /// State of a workload's instance.
    pub enum ReplicaState {
        /// Waiting for a node.
        Pending = "PENDING",
        /// Being started by its node.
        Starting = "STARTING",
        /// The main program is running.
        Running = "RUNNING",
        /// The main program exited or failed to start, and starts again at `next_restart`.
        Restarting = "RESTARTING",
        /// Being stopped by its node.
        Stopping = "STOPPING",
        /// Exited successfully, or was stopped.
        Stopped = "STOPPED",
        /// Failed, and will not be restarted.
        Failed = "FAILED",
    }
}

impl WorkloadState {
    /// Whether the last change has taken effect or has run into a failure.
    pub const fn is_settled(self) -> bool {
        matches!(
            self,
            Self::Running | Self::Degraded | Self::Stopped | Self::Failed
        )
    }
}

wire! {
    /// A workload: a number of identical instances that the cluster keeps running.
    pub struct WorkloadView {
        /// Unique ID.
        pub id: WorkloadId,
        /// Name, unique within the namespace.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Name of the owner's token, if known.
        pub owner: Option<String>,
        /// ID of the owner's token.
        pub owner_token: Option<TokenId>,
        /// Kind of the instances, such as `process`.
        pub kind: String,
        /// Summary state.
        pub status: WorkloadState,
        /// Current revision, starting at 1. Every change except one of `replicas` raises it.
        pub revision: u64,
        /// Desired number of instances.
        pub replicas: u32,
        /// Number of replicas with a ready instance of any revision.
        pub ready: u32,
        /// Number of replicas with a ready instance of the current revision.
        pub up_to_date: u32,
        /// Resource limits of each instance.
        pub resources: Resources,
        /// Key-value labels.
        pub labels: Labels,
        /// Creation time.
        pub created: TimeMs,
        /// Time of the last change.
        pub updated: TimeMs,
        /// Why the workload is pending, degraded or failed.
        pub reason: Option<Reason>,
        /// Human-readable explanation of `reason`.
        pub message: Option<String>,
        /// The current spec, as a body for `PUT`. `null` in lists and webhook messages, and for
        /// viewers, because it contains the environment.
        pub spec: Option<Value>,
        /// Instances by slot, oldest first. Replaced instances are omitted once they have stopped.
        pub instances: Vec<InstanceView>,
    }

    /// One instance of a workload.
    pub struct InstanceView {
        /// Unique ID.
        pub id: InstanceId,
        /// Zero-based replica number. An instance and its replacement share a slot.
        pub slot: u32,
        /// The workload revision that the instance runs.
        pub revision: u64,
        /// Current state.
        pub status: ReplicaState,
        /// Whether the instance is running and has passed its health check, if it has one.
        pub ready: bool,
        /// Result of the health check.
        pub health: Health,
        /// ID of the instance's node.
        pub node_id: Option<NodeId>,
        /// Name of the instance's node.
        pub node: Option<String>,
        /// Number of restarts, including one that is scheduled.
        pub restarts: u32,
        /// Time of the scheduled restart.
        pub next_restart: Option<TimeMs>,
        /// Creation time.
        pub created: TimeMs,
        /// Start time.
        pub started: Option<TimeMs>,
        /// Finish time.
        pub finished: Option<TimeMs>,
        /// Why the instance is not running, or why its last run failed.
        pub reason: Option<Reason>,
        /// Human-readable explanation of `reason` or `health`.
        pub message: Option<String>,
        /// The latest exit, which remains after a restart. `null` if there was none, or if the
        /// instance restarted while its node was disconnected.
        pub last_exit: Option<LastExitView>,
    }

    /// Why a run of an instance finished or failed to start.
    pub struct LastExitView {
        /// `null` if the program exited with code 0.
        pub reason: Option<Reason>,
        /// Human-readable cause.
        pub message: String,
    }

    /// Result of creating or updating a workload.
    pub struct WorkloadApplied {
        /// Whether this request created the workload.
        pub created: bool,
        /// `false` if the workload already had this spec.
        pub changed: bool,
        /// The revision that has this request's spec.
        pub revision: u64,
        /// The workload at the time of the response.
        pub workload: WorkloadView,
    }
}
