//! Commands for the state machine. The proposer supplies ids, seeds and times, and only the control loop passes
//! commands to `decide`.

mod cluster;
mod job;
mod plan;
mod proposal;
mod workload;

use std::sync::Arc;

use prism_agents::{AgentCommand, AgentId, NewAgent, Upgrade};
use prism_spec::{AgentProgram, JobSpec, SandboxSpec, WorkloadSpec};
use prism_types::{
    DesiredState, DriftReport, Id, InstanceId, InstanceStatus, JobId, Labels, Millis, Name, NodeId,
    NodeState, Outcome, Reason, ScheduleId, Scope, TaskRef, TimeMs, TokenId, WorkloadId,
};

use crate::{
    DenyTarget, GossipRecord, JoinTokenRecord, MemberRecord, Quota, RemovedRecord, Retention, Role,
    RootRecord, Subject,
};

pub use cluster::{Join, Registration, ServerSeen};
pub use job::{
    Expiry, IncompleteBeams, JobStep, METRIC_LINE_MAX, Metric, RESULT_MAX, STDERR_TAIL_MAX,
    Submission, TaskResult,
};
pub use plan::{Placement, Plan, Preemption};
pub use proposal::{IdempotencyKey, Proposal};
pub use workload::{ExpectedVersion, NewInstance, RolloutStep, WorkloadChange};

/// Everything that changes the state.
#[derive(Clone, Debug)]
pub enum Command {
    /// A command on a pool or its machines.
    Pool(crate::PoolCommand),
    /// A command on managed volumes or lost data.
    Volume(crate::VolumeCommand),
    /// A command on another cluster or a job there.
    Federation(crate::FederationCommand),
    /// Sets a secret.
    SetSecret(crate::SecretRecord),
    /// Records the result of reading a secret from Vault again.
    RefreshSecret {
        /// The record before the read. If it has changed since, the result is dropped.
        seen: Box<crate::SecretRecord>,
        /// The encrypted value, or why the read failed. An unchanged value keeps its ciphertext.
        result: Result<Vec<u8>, String>,
    },
    /// Removes a secret of a namespace.
    RemoveSecret(prism_types::Name, String),
    /// Makes or changes a webhook.
    SetWebhook(Box<crate::WebhookRecord>),
    /// Keeps what one was told.
    AdvanceWebhook(prism_types::Id, crate::WebhookProgress),
    /// Removes the one of a namespace and name.
    RemoveWebhook(prism_types::Name, prism_types::Name),
    /// Writes a sandbox template. Its `version` must be the current one, or 0 for a new template.
    SetTemplate(Box<crate::TemplateRecord>),
    /// Removes the template with this namespace, name and, if given, version.
    RemoveTemplate(prism_types::Name, prism_types::Name, Option<u64>),
    /// Names the cluster; once.
    Init {
        /// The cluster.
        cluster: Id,
    },
    /// A node says that it is there, and what it has. Makes it `HEALTHY`.
    RegisterNode(Box<Registration>),
    /// A node's lease changed state. `OFFLINE` is said only of a node that was silent for [`crate::State::offline_after`].
    SetNodeState {
        /// The node.
        id: NodeId,
        /// Its new state.
        state: NodeState,
    },
    /// A leader begins, and knows nothing of the leases that those before it gave: what they gave up without a node's word begins
    /// again when the last of them is over.
    TakeOver,
    /// Switches to [`crate::DataFormat::CURRENT`] permanently. The leader first checks that every server reads it.
    UpgradeFormat,
    /// The time of day was set, or the machine has slept: what has time left keeps it. Decided at the new time.
    StepClock {
        /// Milliseconds forward, or back.
        by: i64,
    },
    /// Changes the labels that a member has from its administrators.
    LabelNode {
        /// The node.
        id: NodeId,
        /// Labels that it gets.
        set: Labels,
        /// Keys of those that it loses.
        remove: Vec<String>,
    },
    /// Forgets what [`crate::State::long_gone`] names.
    ForgetGone {
        /// How long a worker may be away; `None`: for ever.
        after: Option<Millis>,
    },
    /// Places nothing new on a node, or does so again.
    Cordon {
        /// The node.
        id: NodeId,
        /// Whether nothing new goes there.
        on: bool,
    },
    /// Empties a node: nothing new goes there, what waits there goes elsewhere, what runs there may go on for a while.
    Drain {
        /// The node.
        id: NodeId,
        /// How long what runs may go on; `None`: until it ends.
        limit: Option<Millis>,
    },
    /// Forgets an offline or empty node.
    RemoveNode {
        /// The node.
        id: NodeId,
    },
    /// Accepts a job or sweep.
    SubmitJob(Submission),
    /// Ends a job: what waits is cancelled, what runs is stopped.
    CancelJob {
        /// The job.
        id: JobId,
    },
    /// Removes a job that is over, with its results.
    RemoveJob {
        /// The job.
        id: JobId,
    },
    /// Removes some of what is kept beyond the rule; to be repeated while it changes anything.
    Expire(Expiry),
    /// Sets what it says of the cluster's rule for keeping.
    SetDefaultRetention(Retention),
    /// Replaces a namespace's own rule.
    SetRetention {
        /// The namespace.
        name: Name,
        /// Its rule.
        rule: Retention,
    },
    /// Keeps when and why a snapshot of this sandbox was removed.
    NoteRemoved(InstanceId, Box<RemovedRecord>),
    /// The snapshots of a namespace take so much of its quota.
    SetSnapshotBytes {
        /// The namespace.
        name: Name,
        /// Bytes.
        bytes: u64,
    },
    /// Ends some tasks of a job; the others go on.
    CancelTasks {
        /// The job.
        id: JobId,
        /// Their numbers.
        tasks: Vec<u32>,
    },
    /// Ends the beams of a sweep that are not over, and goes on with its aggregate.
    FinishSweep {
        /// The sweep.
        id: JobId,
    },
    /// Gives a sweep a spec with more in it ([`JobSpec::extended`]).
    ExtendSweep {
        /// The sweep's id, its next spec, and the contents of files that are new.
        to: Submission,
        /// What becomes of the beams that did not complete.
        incomplete: IncompleteBeams,
    },
    /// Runs the tasks of a job that is over again which did not complete, with other limits ([`JobSpec::with_limits`]).
    RetryWith {
        /// The job.
        id: JobId,
        /// Its next spec.
        spec: Arc<JobSpec>,
        /// Only these of them.
        tasks: Option<Vec<u32>>,
    },
    /// Places nothing more of a job.
    PauseJob {
        /// The job.
        id: JobId,
    },
    /// Goes on with a paused job.
    ResumeJob {
        /// The job.
        id: JobId,
    },
    /// Runs a job's failed and cancelled tasks again, with a fresh budget of retries.
    RetryJob {
        /// The job.
        id: JobId,
    },
    /// The same for some of its tasks.
    RetryTasks {
        /// The job.
        id: JobId,
        /// Their numbers.
        tasks: Vec<u32>,
    },
    /// Carries out a plan; what does not hold any more is dropped and counted.
    Assign(Plan),
    /// Tasks started on a node.
    Started {
        /// The node.
        node: NodeId,
        /// Which, and when.
        tasks: Vec<(TaskRef, TimeMs)>,
    },
    /// Tasks ended on a node. Recorded once; repeats are counted as duplicates.
    Finished {
        /// The node.
        node: NodeId,
        /// How each went.
        results: Vec<TaskResult>,
    },
    /// A node gives back tasks it never started or does not know.
    Returned {
        /// The node.
        node: NodeId,
        /// Which.
        tasks: Vec<TaskRef>,
    },
    /// A node gives back tasks that it was asked for and has not begun: that was no attempt.
    Recalled {
        /// The node.
        node: NodeId,
        /// Which.
        tasks: Vec<TaskRef>,
    },
    /// Metrics that beams printed.
    Progress {
        /// The node.
        node: NodeId,
        /// In the order in which they were printed.
        metrics: Vec<Metric>,
    },
    /// Time passes: due retries are queued, leases of life and idempotency keys end.
    Tick,
    /// Accepts a sandbox.
    CreateSandbox {
        /// Its id.
        id: InstanceId,
        /// What is asked for.
        spec: Arc<SandboxSpec>,
    },
    /// Accepts a sandbox and places it on the node that has its snapshot.
    CreateSandboxOn {
        /// The sandbox.
        id: InstanceId,
        /// What is asked for.
        spec: Arc<SandboxSpec>,
        /// The node.
        node: NodeId,
    },
    /// Creates unnamed copies of a sandbox on its node. The reply names the last copy.
    ForkSandbox {
        /// The original.
        id: InstanceId,
        /// The snapshot that exactly these copies start from.
        snapshot: String,
        /// Distinct IDs for the copies.
        copies: Vec<InstanceId>,
        /// Replaces the original's initial lifetime. Zero means no limit.
        timeout: Option<Millis>,
    },
    /// Ends a sandbox and keeps its files.
    StopSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Starts a sandbox again, with the files that were kept.
    StartSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Ends a sandbox and removes its files.
    DeleteSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Sets the end of a sandbox's lease of life.
    SetSandboxTimeout {
        /// The sandbox.
        id: InstanceId,
        /// When it ends; `None`: never.
        until: Option<TimeMs>,
    },
    /// Lengthens a sandbox's lifetime. The rejection is retryable while a pause
    /// on timeout is in progress.
    ExtendSandbox {
        /// The sandbox.
        id: InstanceId,
        /// The least time that remains, from now or from the end of a pause.
        lifetime: Millis,
        /// Discards the time that was left when a pause began, but not a lifetime requested since.
        renew: bool,
    },
    /// Changes the given settings of a sandbox.
    UpdateSandbox {
        /// The sandbox.
        id: InstanceId,
        /// Replaces the egress rules. The proposer passes them to a running sandbox's node.
        network: Option<Vec<prism_types::EgressRule>>,
        /// Replaces the pause retention. Zero keeps a paused sandbox.
        pause_retention: Option<Millis>,
    },
    /// Records a worker's status of an instance, unless its generation is outdated.
    InstanceReport {
        /// The reporting node.
        node: NodeId,
        /// The instance.
        id: InstanceId,
        /// The status.
        status: InstanceStatus,
    },
    /// Creates a workload, or updates the one with the same namespace and name.
    ApplyWorkload {
        /// The id to use if the workload is new.
        id: WorkloadId,
        /// The desired spec.
        spec: Arc<WorkloadSpec>,
        /// A precondition. A mismatch is a conflict that is not retryable.
        expected: Option<ExpectedVersion>,
        /// Stops or starts the workload. `None` leaves it as it is, and starts a new one.
        stopped: Option<bool>,
    },
    /// Scales, stops, starts, restarts or rolls back a workload.
    ChangeWorkload {
        /// The workload.
        id: WorkloadId,
        /// A precondition, as for [`Command::ApplyWorkload`].
        expected: Option<ExpectedVersion>,
        /// The change.
        change: WorkloadChange,
    },
    /// Sets the replica count of a workload that has a scale policy.
    AutoscaleWorkload {
        /// The workload.
        id: WorkloadId,
        /// The new count, within the policy's range.
        replicas: u32,
        /// The measurement behind the decision, for the event.
        message: String,
    },
    /// Records a step of a rollout.
    AdvanceRollout {
        /// The workload.
        workload: WorkloadId,
        /// The step is refused unless this is still the target revision.
        revision: u64,
        /// The step.
        step: RolloutStep,
    },
    /// Marks a workload as deleting. Its controller then deletes the instances.
    DeleteWorkload {
        /// The workload.
        id: WorkloadId,
        /// Whether its volumes are to be removed too.
        volumes: bool,
    },
    /// Adds pending instances of a workload's target revision: all of them, or none.
    CreateInstances {
        /// The workload.
        workload: WorkloadId,
        /// The instances.
        instances: Vec<NewInstance>,
    },
    /// Adds a pending replica with the slot and revision of a lost one.
    RecreateReplica {
        /// The lost replica.
        id: InstanceId,
    },
    /// Stops a workload instance and keeps its files, or schedules a finished one on its node again.
    SetInstanceDesired {
        /// The instance.
        id: InstanceId,
        /// The state to reach.
        desired: DesiredState,
    },
    /// Records an event for a difference that a worker found between its orders and its runtime.
    RecordDrift {
        /// The reporting node.
        node: NodeId,
        /// The difference.
        report: DriftReport,
    },
    /// Stops a workload instance and removes its files.
    DeleteInstance {
        /// The instance.
        id: InstanceId,
        /// Why it is deleted. Ignored if it has already finished.
        reason: Option<Reason>,
        /// The reason in words.
        message: String,
    },
    /// Records why a deleting workload's volumes cannot be removed.
    RecordRemovalError {
        /// The workload.
        id: WorkloadId,
        /// The volumes, their node and the cause.
        message: String,
    },
    /// Removes a deleting workload whose instances have all finished, with their records and logs.
    /// Instances on unreachable nodes keep their records until those expire.
    RemoveWorkload {
        /// The workload.
        id: WorkloadId,
    },
    /// Creates or updates a stack and all of its workloads, or changes nothing.
    ApplyStack(Box<crate::StackRequest>),
    /// Deletes a stack's workloads. Its record and secrets go with the last of them.
    DeleteStack {
        /// The stack's namespace.
        namespace: Name,
        /// The stack.
        name: Name,
        /// Whether its volumes are to be removed too.
        volumes: bool,
    },
    /// Records why a redeploy failed before it could be applied.
    RecordStackError {
        /// The stack's namespace.
        namespace: Name,
        /// The stack.
        name: Name,
        /// The cause.
        message: String,
    },
    /// Creates a schedule, or updates the one with the same namespace and name. The caller becomes its owner.
    ApplySchedule(Box<crate::NewSchedule>),
    /// Pauses, resumes, runs or removes a schedule.
    ChangeSchedule {
        /// The schedule.
        id: ScheduleId,
        /// The action.
        change: crate::ScheduleChange,
    },
    /// Handles a due time and moves on to the next, in one commit.
    AdvanceSchedule {
        /// The schedule.
        id: ScheduleId,
        /// The step is refused unless this is the next due time.
        due: TimeMs,
        /// The step.
        step: crate::ScheduleStep,
    },
    /// A command for the agent table. Those that need a program, job or instance have their own variants.
    Agent(AgentCommand),
    /// Creates an agent with a pinned program, or attaches to the agent that the same request created.
    CreateAgent(Box<NewAgent>, Arc<AgentProgram>),
    /// Replaces an agent's program. The caller becomes its owner.
    UpgradeAgent(AgentId, Box<Upgrade>, Arc<AgentProgram>),
    /// Adds the pending instance of an agent's next run.
    StartAgentRun(AgentId),
    /// Stops an agent's instance.
    StopAgentRun(AgentId),
    /// Ends a run whose process has certainly stopped, and removes its instance.
    EndAgentRun(AgentId),
    /// Begins a step and submits its job in one commit. A repeated step submits nothing.
    BeginJobStep(Box<JobStep>),
    /// Pauses, resumes or cancels a step's job, as [`crate::State::agent_job_change`] requires.
    SyncAgentJob(JobId),
    /// Stores a token.
    CreateToken {
        /// Its public half.
        id: TokenId,
        /// For people, 1 to 100 characters.
        name: String,
        /// What it may do.
        role: Role,
        /// Of what; boxed, because most commands are small.
        scope: Box<Scope>,
        /// The token whose holder makes it: it gives no right that it has not itself. `None`: the machine's own administrator.
        by: Option<TokenId>,
        /// SHA-256 of the secret.
        hash: [u8; 32],
        /// Not valid from then on.
        expires: Option<TimeMs>,
        /// Whether it may run plain tasks and use volumes.
        plain: bool,
    },
    /// Forgets a token, and those that were made with it or with these; not that of whoever asks.
    RevokeWithMade {
        /// Its public half.
        id: TokenId,
    },
    /// Forgets a token.
    RevokeToken {
        /// Its public half.
        id: TokenId,
    },
    /// Stores a dashboard session or login link.
    CreateLogin {
        /// The token whose permissions it has.
        token: TokenId,
        /// The session or link.
        login: Box<crate::LoginRecord>,
        /// The hash of a login link to consume.
        link: Option<[u8; 32]>,
    },
    /// Ends a token's dashboard sessions and login links.
    EndLogins {
        /// The token.
        token: TokenId,
        /// The hash of the only one to end.
        only: Option<[u8; 32]>,
    },
    /// Makes a namespace, or changes its quota.
    PutNamespace {
        /// Its name.
        name: Name,
        /// All of its quota.
        quota: Quota,
        /// `true`: only if there is none of that name; `false`: only if there is one.
        new: Option<bool>,
        /// `None` keeps the current setting.
        require_microvm: Option<bool>,
    },
    /// Removes some of the jobs of a namespace that has too many to go at once.
    EmptyNamespace {
        /// Its name.
        name: Name,
    },
    /// Forgets a namespace in which nothing lives, with all that it has kept; `overloaded` if it is to be emptied first.
    RemoveNamespace {
        /// Its name.
        name: Name,
    },
    /// Keeps an audit event of a change that goes to a node and not through the state.
    Note {
        /// What was changed.
        subject: Subject,
        /// Whether it was carried out.
        outcome: Outcome,
    },
    /// Stores a join token, made now; it expires at most 30 days from now.
    CreateJoinToken(JoinTokenRecord),
    /// Forgets a join token.
    RevokeJoinToken {
        /// Its public half.
        id: TokenId,
    },
    /// The first server is a member; refused once there are others.
    Found {
        /// It.
        member: MemberRecord,
        /// Where the others reach it.
        address: String,
    },
    /// A server is somewhere else from now on.
    MoveServer {
        /// The server.
        id: NodeId,
        /// Where the others reach it.
        address: String,
    },
    /// A node becomes a member.
    Join(Join),
    /// A member is none any more, and is kept out.
    RemoveMember {
        /// The node.
        id: NodeId,
    },
    /// Of all servers only one is left, after a majority was lost for good: the others are none any more.
    RecoverAlone {
        /// The one.
        id: NodeId,
    },
    /// Keeps somebody out.
    Deny {
        /// Who.
        whom: DenyTarget,
        /// Why, for people; 1 to 400 bytes.
        why: String,
    },
    /// Ends that.
    Allow {
        /// Who.
        whom: DenyTarget,
    },
    /// Begins to change the cluster's root.
    Rotate {
        /// The root that there is.
        old: Box<RootRecord>,
        /// The one that takes its place; its key is kept on the server that made it.
        new: Box<RootRecord>,
        /// Whether this takes the place of a change that is under way, whose new root is lost.
        again: bool,
    },
    /// Members have shown certificates of the new root.
    Moved {
        /// Of the new root's key.
        pin: [u8; 32],
        /// Who.
        members: Vec<NodeId>,
    },
    /// The old root is not trusted any more.
    EndRotation {
        /// Whether workers that are waited for are left behind.
        force: bool,
    },
    /// Gossip is sealed with these keys from now on; refused unless their revision is the next one.
    SetGossipKeys(GossipRecord),
    /// Keeps an event of what is seen of a server.
    NoteServer {
        /// The server.
        id: NodeId,
        /// What.
        seen: ServerSeen,
    },
    /// A server that is long gone is none any more, by rule.
    RetireServer {
        /// The server.
        id: NodeId,
        /// Why, for people; 1 to 400 bytes.
        why: String,
    },
}
