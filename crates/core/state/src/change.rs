//! The result of a decision: changes to commit, follow-up actions and a reply. Each change replaces a whole record.
//! Actions are not stored, because `State::desired_for` can derive them again after a crash.

use std::sync::Arc;

use prism_agents::{AgentChange, CommandReply, Digest, Usage};
use prism_spec::{AgentProgram, JobSpec};
use prism_types::{
    Id, InstanceId, JobId, Name, NodeId, NodeNo, Reason, ScheduleId, TaskRef, TokenId, WorkloadId,
};
use serde::{Deserialize, Serialize};

use crate::{
    BeamRecord, Block, DeniedRecord, DenyTarget, EventRecord, GossipRecord, InstanceRecord,
    JobRecord, JoinTokenRecord, KeyRecord, MemberRecord, MetaRecord, NamespaceRecord, NodeRecord,
    ResultRecord, RotationRecord, ServerRecord, SweepRecord, TokenRecord,
};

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

/// The creation, replacement or removal of one record. Most variants are documented by their store key.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// A record under `pools/` or `machines/`.
    Pool(crate::PoolChange),
    /// A record of another cluster or a job there.
    Federation(crate::FederationChange),
    /// `verifications/JOB/TASK`: the first run of a verified task. `None` removes it.
    Verification(JobId, u32, Option<crate::FirstRun>),
    /// A secret is set.
    Secret(crate::SecretRecord),
    /// A secret is removed.
    SecretRemoved(prism_types::Name, String),
    /// A webhook was set, or its delivery progressed.
    Webhook(Box<crate::WebhookRecord>),
    /// A webhook is removed.
    WebhookRemoved(prism_types::Name, prism_types::Name),
    /// A volume record was written.
    Volume(Box<crate::VolumeRecord>),
    /// The record of the volume with this key on this node was removed.
    VolumeRemoved(String, prism_types::NodeId),
    /// A sandbox template was written.
    Template(Box<crate::TemplateRecord>),
    /// The template with this namespace and name was removed.
    TemplateRemoved(prism_types::Name, prism_types::Name),
    /// Later changes use [`crate::DataFormat::Named`]. It has no key; a [`Change::Meta`] follows.
    FormatUpgraded,
    /// `meta`.
    Meta(MetaRecord),
    /// `nodes/ID`.
    Node(Arc<NodeRecord>),
    /// `nodes/ID` removed.
    NodeRemoved(NodeId),
    /// `jobs/ID` and `specs/ID`: a new job.
    JobAdded(JobRecord, Arc<JobSpec>),
    /// `specs/ID`: a sweep was extended, or a sweep's best point was substituted into a job. Added
    /// tasks are queued. Changes to the job record and the enlarged block follow.
    Spec(JobId, Arc<JobSpec>),
    /// `jobs/ID`.
    Job(JobRecord),
    /// All keys of a finished job removed.
    JobRemoved(StoredJob),
    /// `tasks/JOB/BLOCK`.
    Block {
        /// The job.
        job: JobId,
        /// Number of the block.
        number: u32,
        /// The block's tasks.
        block: Block,
    },
    /// `lanes/JOB/NODE`: a job's concurrency slots on a node. The key is removed at 0.
    Slots {
        /// The job.
        job: JobId,
        /// The node.
        node: NodeNo,
        /// Tasks of the job that the node may run at once.
        slots: u32,
    },
    /// `results/JOB/BLOCK/SEQ`; not kept in memory.
    Results {
        /// The job.
        job: JobId,
        /// Number of the block.
        block: u32,
        /// Number of the batch in the block.
        seq: u32,
        /// The results.
        records: Vec<ResultRecord>,
    },
    /// `attempts/JOB/TASK`.
    Attempts(JobId, u32, Vec<crate::AttemptRecord>),
    /// `sweeps/ID`.
    Sweep(JobId, SweepRecord),
    /// `sweeps/ID/BEAM`.
    Beam(JobId, u32, BeamRecord),
    /// `sandboxes/ID`.
    Instance(InstanceRecord),
    /// `sandboxes/ID` removed.
    InstanceRemoved(InstanceId),
    /// `workloads/ID`.
    Workload(Box<crate::WorkloadRecord>),
    /// `workloads/ID` removed.
    WorkloadRemoved(WorkloadId),
    /// `revisions/WORKLOAD/NUMBER`.
    Revision(WorkloadId, Box<crate::RevisionRecord>),
    /// `revisions/WORKLOAD/NUMBER` removed.
    RevisionRemoved(WorkloadId, u64),
    /// `stacks/NAMESPACE/NAME`.
    Stack(Box<crate::StackRecord>),
    /// `stacks/NAMESPACE/NAME` removed.
    StackRemoved(Name, Name),
    /// `kept-mounts/NAMESPACE/NAME`.
    KeptMounts(Box<crate::KeptMountsRecord>),
    /// `kept-mounts/NAMESPACE/NAME` removed.
    KeptMountsRemoved(Name, Name),
    /// `schedules/ID`.
    Schedule(Box<crate::ScheduleRecord>),
    /// `scheduled/ID`: the job that a schedule submits.
    ScheduledSpec(ScheduleId, Arc<JobSpec>),
    /// Both keys of a schedule removed.
    ScheduleRemoved(ScheduleId),
    /// A record under `agents/`, or a notification from the agent table.
    Agent(AgentChange),
    /// `agent-programs/DIGEST`. Precedes the first agent that uses the program.
    AgentProgram(Digest, Arc<AgentProgram>),
    /// `agent-programs/DIGEST` removed.
    AgentProgramRemoved(Digest),
    /// `agent-jobs/JOB`: the usage of the ended attempts of a step's job.
    AgentJobUsage(JobId, Usage),
    /// `agent-jobs/JOB` removed.
    AgentJobUsageRemoved(JobId),
    /// `tokens/ID`.
    Token(TokenRecord),
    /// `tokens/ID` removed.
    TokenRemoved(TokenId),
    /// `namespaces/NAME`.
    Namespace(NamespaceRecord),
    /// `namespaces/NAME` removed.
    NamespaceRemoved(Name),
    /// `joins/ID`.
    JoinToken(JoinTokenRecord),
    /// `joins/ID` removed.
    JoinTokenRemoved(TokenId),
    /// `members/ID`.
    Member(MemberRecord),
    /// `members/ID` removed.
    MemberRemoved(NodeId),
    /// `servers/ID`.
    Server(ServerRecord),
    /// `denied/WHOM`.
    Denied(DeniedRecord),
    /// `denied/WHOM` removed.
    DeniedRemoved(DenyTarget),
    /// `rotation/root`.
    Rotation(Box<RotationRecord>),
    /// `gossip`.
    Gossip(GossipRecord),
    /// `keys/KEY`.
    Key(Arc<str>, KeyRecord),
    /// `keys/KEY` removed.
    KeyRemoved(Arc<str>),
    /// `events/SEQ`; not kept in memory.
    Event(EventRecord),
    /// `events/SEQ` removed, for each sequence number in order.
    EventsRemoved(Vec<u64>),
    /// `history`.
    History(crate::HistoryRecord),
    /// `blobs/SHA`; the content is not kept in memory.
    Blob(Arc<str>, Arc<[u8]>),
    /// `blobs/SHA` removed.
    BlobRemoved(Arc<str>),
    /// `owners/ID`.
    Owner(Id, crate::OwnerRecord),
    /// `owners/ID` removed.
    OwnerRemoved(Id),
    /// `retention`.
    Retention(crate::RetentionRecord),
    /// `removed/ID`.
    Removed(crate::RemovedRecord),
    /// `removed/ID` removed.
    RemovedForgotten(Id),
}

/// Identifies the store keys of a finished job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredJob {
    /// The job.
    pub id: JobId,
    /// Each block's number and its count of result batches.
    pub blocks: Vec<(u32, u32)>,
    /// For a sweep, the beams that have a record.
    pub beams: Option<Vec<u32>>,
    /// The tasks that have an attempt history.
    pub attempts: Vec<u32>,
}

impl StoredJob {
    /// The total number of keys.
    pub fn key_count(&self) -> u64 {
        let blocks = self
            .blocks
            .iter()
            .map(|(_, results)| 1 + u64::from(*results));
        let beams = self.beams.as_ref().map_or(0, |beams| 1 + beams.len());
        2 + blocks.sum::<u64>() + (beams + self.attempts.len()) as u64
    }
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
}
