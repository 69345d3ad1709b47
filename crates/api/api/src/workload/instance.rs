//! API types for the instances of a workload.

use prism_types::{Health, InstanceId, InstanceRole, NodeId, Reason, TimeMs, WorkloadReason};

words! {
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
        /// The node is offline. The instance may still be running, and is adopted again if the
        /// node returns before a replacement is ready.
        Disconnected = "DISCONNECTED",
        /// Being stopped by its node.
        Stopping = "STOPPING",
        /// Exited successfully, or was stopped.
        Stopped = "STOPPED",
        /// Failed, and will not be restarted.
        Failed = "FAILED",
    }
}

wire! {
    /// One instance of a workload.
    pub struct InstanceView {
        /// Unique ID.
        pub id: InstanceId,
        /// Whether the instance is a replica, runs `update.before`, or only fetches the image.
        pub role: InstanceRole,
        /// Zero-based replica number, or the node's number with `replicas: per_node`. An instance
        /// and its replacement share a slot.
        pub slot: u32,
        /// The workload revision that the instance runs.
        pub revision: u64,
        /// Current state.
        pub status: ReplicaState,
        /// Whether the instance is running and has passed its health check or, without one, the wait
        /// for its ports. A new revision must also answer the pages that the stable one did.
        pub ready: bool,
        /// Result of the health check.
        pub health: Health,
        /// Declared TCP ports on which a ready instance without a health check does not listen.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub silent_ports: Option<Vec<u16>>,
        /// The first hosts and addresses that the `network` rules kept the instance from reaching.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub blocked: Option<Vec<String>>,
        /// ID of the instance's node.
        pub node_id: Option<NodeId>,
        /// Name of the instance's node.
        pub node: Option<String>,
        /// Why the scheduler chose the node.
        pub placement: Option<String>,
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
        /// More specific cause of the wait or of the latest failure.
        pub cause: Option<WorkloadReason>,
        /// Human-readable explanation of `reason` or `health`.
        pub message: Option<String>,
        /// The latest exit, which remains after a restart. `null` if there was none, or if the
        /// instance restarted while its node was disconnected.
        pub last_exit: Option<LastExitView>,
        /// The guest of a running VM or microVM.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub guest: Option<crate::GuestView>,
    }

    /// Why a run of an instance finished or failed to start.
    pub struct LastExitView {
        /// `null` if the program exited with code 0.
        pub reason: Option<Reason>,
        /// Human-readable cause.
        pub message: String,
    }

    /// A replica that an app no longer uses, and whose files are kept because of a database.
    pub struct SetAsideView {
        /// ID of the replica.
        pub instance: InstanceId,
        /// Name of its workload.
        pub workload: String,
        /// Names the database and the command that keeps it. `null` until the replica has stopped
        /// and its node has searched it. A replica without a database leaves the list.
        pub finding: Option<String>,
    }
}
