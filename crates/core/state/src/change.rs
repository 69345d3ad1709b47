//! The result of evaluating a command against the cluster state: changes to commit, follow-up
//! actions and a reply. Each change replaces a whole record. Actions are not stored, because
//! `State::desired_for` can derive them again after a crash.

use prism_agents::CommandReply;
use prism_types::{
    Id, InstanceId, JobId, NodeId, NodeNo, Reason, ScheduleId, TaskRef, TokenId, WorkloadId,
};
use serde::{Deserialize, Serialize};

use crate::area::{AreaChange, area_enum};
use crate::{
    AccessChange, AgentStateChange, BackupChange, ClusterChange, FederationChange, InstanceChange,
    JobChange, PoolChange, ScheduleRecordChange, StackChange, TemplateChange, VolumeChange,
    WorkloadRecordChange,
};

area_enum! {
    /// The creation, replacement or removal of one record, grouped by area of the state.
    #[derive(Clone, Debug, PartialEq)]
    pub enum Change: AreaChange {
        /// Jobs.
        Job(JobChange),
        /// Instances.
        Instance(InstanceChange),
        /// Workloads.
        Workload(WorkloadRecordChange),
        /// Stacks.
        Stack(StackChange),
        /// Apps.
        App(crate::AppChange),
        /// The usage ledger.
        Ledger(crate::LedgerChange),
        /// Allowances.
        Allowance(crate::AllowanceChange),
        /// Metered model calls.
        Model(crate::ModelChange),
        /// Templates.
        Template(TemplateChange),
        /// Built images.
        Image(crate::ImageChange),
        /// Image builds.
        Build(crate::BuildChange),
        /// Schedules.
        Schedule(ScheduleRecordChange),
        /// Runs of pipelines.
        Pipeline(crate::PipelineChange),
        /// Agents.
        Agent(AgentStateChange),
        /// Pools.
        Pool(PoolChange),
        /// Other clusters.
        Federation(FederationChange),
        /// Volumes.
        Volume(VolumeChange),
        /// Backups, and operations on volumes.
        Backup(BackupChange),
        /// Namespaces, tokens, secrets and webhooks.
        Access(AccessChange),
        /// Nodes, cluster membership and cluster-wide records.
        Cluster(ClusterChange),
        /// Moves of records out of memory, and back.
        Cold(crate::ColdChange),
    }
}

/// Outcome of [`crate::decide`].
#[derive(Clone, Debug, PartialEq)]
pub struct Changes {
    /// The changes to apply and commit, in order.
    pub changes: Vec<Change>,
    /// The actions to perform after the commit.
    pub actions: Vec<Action>,
    /// The reply to send after the commit.
    pub reply: Reply,
}

/// What the leader does after the commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Sends tasks to a node.
    Assign {
        /// The node.
        node: NodeId,
        /// The job.
        job: JobId,
        /// The job's total concurrency slots on the node.
        slots: u32,
        /// The index and attempt of each task.
        tasks: Vec<(u32, u32)>,
    },
    /// Updates a job's concurrency slots on a node.
    SetSlots {
        /// The node.
        node: NodeId,
        /// The job.
        job: JobId,
        /// The new total.
        slots: u32,
    },
    /// Stops tasks, whether started or not. The node responds with `Finished` or `Returned` for each.
    StopTasks {
        /// The node.
        node: NodeId,
        /// The tasks to stop.
        tasks: Vec<TaskRef>,
        /// Why: `Cancelled`, `EarlyStopped`, `DependencyFailed` or `TooManyFailures`.
        reason: Reason,
    },
    /// Recalls a job's unstarted tasks from a node, which responds with `Returned`.
    Recall {
        /// The node.
        node: NodeId,
        /// The job.
        job: JobId,
    },
    /// Removes the logs of a deleted job or instance.
    RemoveLogs {
        /// The node.
        node: NodeId,
        /// The job or instance.
        id: Id,
    },
    /// Sends an instance's desired state, or `Deleted` with generation 0 if its record is gone.
    ApplyInstance {
        /// The node.
        node: NodeId,
        /// The instance.
        id: InstanceId,
    },
}

/// The response to a command. Stored with the command's idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command succeeded, or was already in effect.
    Ok,
    /// The node was registered.
    NodeRegistered {
        /// The number assigned to the node.
        no: NodeNo,
    },
    /// The job is accepted.
    JobCreated {
        /// Job ID.
        id: JobId,
    },
    /// Tasks of the job were requeued.
    Retried {
        /// Number of requeued tasks.
        tasks: u32,
    },
    /// The plan was applied.
    Assigned {
        /// Number of tasks and instances that were assigned.
        accepted: u32,
        /// Number of placements that were no longer valid.
        dropped: u32,
    },
    /// The reports were processed, so the sender may discard all of them.
    Recorded {
        /// Number of reports that changed the state.
        accepted: u32,
        /// Number of duplicate or superseded reports.
        duplicates: u32,
    },
    /// The sandbox is accepted.
    SandboxCreated {
        /// Sandbox ID.
        id: InstanceId,
    },
    /// The token is stored.
    TokenCreated {
        /// Token ID.
        id: TokenId,
    },
    /// The workload has the requested spec.
    WorkloadApplied {
        /// The workload.
        id: WorkloadId,
        /// Its current revision.
        revision: u64,
        /// Whether the request created or changed the workload.
        changed: bool,
    },
    /// The schedule has the requested spec.
    ScheduleApplied {
        /// The schedule.
        id: ScheduleId,
    },
    /// The stack has the requested spec.
    StackApplied {
        /// Its current version.
        version: u64,
        /// Whether the request changed the stack or one of its workloads.
        changed: bool,
    },
    /// The agent table's reply.
    Agent(CommandReply),
    /// The volume operation, build or run of a pipeline is accepted.
    OperationCreated {
        /// Operation ID.
        id: Id,
    },
    /// The app has the requested settings.
    AppApplied {
        /// The workloads that the request created, changed or began to delete.
        changed: Vec<WorkloadId>,
    },
}
