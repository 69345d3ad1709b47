//! Commands for the state machine. The proposer supplies ids, seeds and times, and only the control loop passes
//! commands to `decide`.

use std::sync::Arc;

use prism_agents::{AgentCommand, AgentId, NewAgent, Upgrade};
use prism_spec::{AgentProgram, JobSpec, SandboxSpec, WorkloadSpec};
use prism_types::{
    DesiredState, DriftReport, Id, InstanceId, InstanceStatus, JobId, Labels, Millis, Name, NodeId,
    NodeState, Outcome, Reason, ScheduleId, Scope, TaskRef, TimeMs, TokenId, WorkloadId,
};

use crate::{
    DenyTarget, ExpectedVersion, Expiry, GossipRecord, IncompleteBeams, JobStep, Join,
    JoinTokenRecord, MemberRecord, Metric, NewInstance, Plan, Quota, Registration, RemovedRecord,
    Retention, Role, RolloutStep, RootRecord, ServerLiveness, Subject, Submission, TaskResult,
    WorkloadChange,
};

/// A request to change the cluster state.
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
    /// Creates or updates a webhook.
    SetWebhook(Box<crate::WebhookRecord>),
    /// Records a webhook's delivery progress.
    AdvanceWebhook(prism_types::Id, crate::WebhookProgress),
    /// Removes the webhook with this namespace and name.
    RemoveWebhook(prism_types::Name, prism_types::Name),
    /// Writes a sandbox template. Its `version` must be the current one, or 0 for a new template.
    SetTemplate(Box<crate::TemplateRecord>),
    /// Removes the template with this namespace, name and, if given, version.
    RemoveTemplate(prism_types::Name, prism_types::Name, Option<u64>),
    /// Sets the cluster ID, which cannot change afterwards.
    Init {
        /// The cluster.
        cluster: Id,
    },
    /// Registers a node with its capacity, and marks it `HEALTHY`.
    RegisterNode(Box<Registration>),
    /// Records a change of a node's lease. `OFFLINE` may only be proposed after the node has been
    /// silent for [`crate::State::offline_after`].
    SetNodeState {
        /// The node.
        id: NodeId,
        /// Its new state.
        state: NodeState,
    },
    /// Starts a new leader's term. The leader does not know which leases its predecessors granted,
    /// so work that they abandoned without the node's confirmation restarts only after all those
    /// leases have expired.
    TakeOver,
    /// Switches to [`crate::DataFormat::CURRENT`] permanently. The leader first checks that every server reads it.
    UpgradeFormat,
    /// Shifts deadlines after a wall-clock step or a suspend, so that their remaining time is
    /// preserved. Decided at the new time.
    StepClock {
        /// Size of the step in milliseconds; negative if the clock went back.
        by: i64,
    },
    /// Changes the labels that administrators set on a member.
    LabelNode {
        /// The node.
        id: NodeId,
        /// Labels to set.
        set: Labels,
        /// Keys of the labels to remove.
        remove: Vec<String>,
    },
    /// Removes the nodes that [`crate::State::long_gone`] returns.
    PruneOfflineNodes {
        /// How long a worker may stay offline. `None` means indefinitely.
        after: Option<Millis>,
    },
    /// Cordons or uncordons a node.
    Cordon {
        /// The node.
        id: NodeId,
        /// Whether the node is closed to new work.
        on: bool,
    },
    /// Drains a node: closes it to new work, reschedules its queued tasks and gives running work time to finish.
    Drain {
        /// The node.
        id: NodeId,
        /// Time allowed for running work. `None` waits indefinitely.
        limit: Option<Millis>,
    },
    /// Removes an offline or empty node.
    RemoveNode {
        /// The node.
        id: NodeId,
    },
    /// Accepts a job or sweep.
    SubmitJob(Submission),
    /// Cancels a job's queued tasks and stops its running ones.
    CancelJob {
        /// The job.
        id: JobId,
    },
    /// Removes a finished job and its results.
    RemoveJob {
        /// The job.
        id: JobId,
    },
    /// Removes one batch of data that exceeds the retention policy. Repeat until it changes nothing.
    Expire(Expiry),
    /// Updates the given fields of the cluster's default retention policy.
    SetDefaultRetention(Retention),
    /// Replaces a namespace's retention policy.
    SetRetention {
        /// The namespace.
        name: Name,
        /// The new policy.
        rule: Retention,
    },
    /// Records when and why a snapshot of this sandbox was removed.
    RecordSnapshotRemoval(InstanceId, Box<RemovedRecord>),
    /// Records how much of a namespace's quota its snapshots use.
    SetSnapshotBytes {
        /// The namespace.
        name: Name,
        /// Total size of the snapshots.
        bytes: u64,
    },
    /// Cancels individual tasks of a job.
    CancelTasks {
        /// The job.
        id: JobId,
        /// Task indices.
        tasks: Vec<u32>,
    },
    /// Stops a sweep's unfinished beams and proceeds to its aggregate.
    FinishSweep {
        /// The sweep.
        id: JobId,
    },
    /// Replaces a sweep's spec with an extended one ([`JobSpec::extended`]).
    ExtendSweep {
        /// The sweep's ID, its new spec and the contents of any new files.
        to: Submission,
        /// How to treat the beams that did not complete.
        incomplete: IncompleteBeams,
    },
    /// Retries the incomplete tasks of a finished job with different limits ([`JobSpec::with_limits`]).
    RetryWith {
        /// The job.
        id: JobId,
        /// The new spec.
        spec: Arc<JobSpec>,
        /// If set, retries only these tasks.
        tasks: Option<Vec<u32>>,
    },
    /// Stops scheduling a job's tasks.
    PauseJob {
        /// The job.
        id: JobId,
    },
    /// Resumes a paused job.
    ResumeJob {
        /// The job.
        id: JobId,
    },
    /// Runs a job's failed and cancelled tasks again, with a fresh budget of retries.
    RetryJob {
        /// The job.
        id: JobId,
    },
    /// Like [`Command::RetryJob`], for selected tasks.
    RetryTasks {
        /// The job.
        id: JobId,
        /// Task indices.
        tasks: Vec<u32>,
    },
    /// Applies a scheduler plan. Placements that are no longer valid are dropped and counted.
    Assign(Plan),
    /// Tasks started on a node.
    Started {
        /// The node.
        node: NodeId,
        /// The tasks and their start times.
        tasks: Vec<(TaskRef, TimeMs)>,
    },
    /// Tasks ended on a node. Recorded once; repeats are counted as duplicates.
    Finished {
        /// The node.
        node: NodeId,
        /// The outcome of each task.
        results: Vec<TaskResult>,
    },
    /// A node returns tasks that it never started or does not know.
    Returned {
        /// The node.
        node: NodeId,
        /// The returned tasks.
        tasks: Vec<TaskRef>,
    },
    /// A node returns unstarted tasks after a recall. This does not count as an attempt.
    Recalled {
        /// The node.
        node: NodeId,
        /// The returned tasks.
        tasks: Vec<TaskRef>,
    },
    /// Metrics that beams printed.
    Progress {
        /// The node.
        node: NodeId,
        /// The metrics, in the order printed.
        metrics: Vec<Metric>,
    },
    /// Advances time: queues due retries, and expires sandboxes and idempotency keys.
    Tick,
    /// Accepts a sandbox.
    CreateSandbox {
        /// Sandbox ID.
        id: InstanceId,
        /// The requested spec.
        spec: Arc<SandboxSpec>,
    },
    /// Accepts a sandbox and places it on the node that has its snapshot.
    CreateSandboxOn {
        /// The sandbox.
        id: InstanceId,
        /// The requested spec.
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
    /// Stops a sandbox and retains its files.
    StopSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Restarts a stopped sandbox with its retained files.
    StartSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Stops a sandbox and removes its files.
    DeleteSandbox {
        /// The sandbox.
        id: InstanceId,
    },
    /// Sets a sandbox's expiry time.
    SetSandboxTimeout {
        /// The sandbox.
        id: InstanceId,
        /// The expiry time. `None` never expires.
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
        /// Token ID.
        id: TokenId,
        /// Display name, 1 to 100 characters.
        name: String,
        /// Granted role.
        role: Role,
        /// Allowed namespaces, resource types and actions. Boxed to keep the enum small.
        scope: Box<Scope>,
        /// The creator's token, which cannot grant permissions that it lacks. `None` for the host's
        /// local administrator.
        by: Option<TokenId>,
        /// SHA-256 of the secret.
        hash: [u8; 32],
        /// Expiry time, if any.
        expires: Option<TimeMs>,
        /// Whether the holder may run unsandboxed tasks and use host volumes.
        plain: bool,
    },
    /// Revokes a token and all tokens created from it, directly or indirectly, except the caller's own.
    RevokeTokenTree {
        /// Token ID.
        id: TokenId,
    },
    /// Revokes a token.
    RevokeToken {
        /// Token ID.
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
    /// Creates a namespace or updates its quota.
    PutNamespace {
        /// Namespace name.
        name: Name,
        /// The complete new quota.
        quota: Quota,
        /// Precondition: `true` requires that the namespace does not exist, and `false` that it does.
        new: Option<bool>,
        /// `None` keeps the current setting.
        require_microvm: Option<bool>,
    },
    /// Removes one batch of jobs from a namespace that has too many to remove in one commit.
    EmptyNamespace {
        /// Namespace name.
        name: Name,
    },
    /// Removes a namespace without active work, and all its retained data. Fails with `overloaded`
    /// if it must be emptied first.
    RemoveNamespace {
        /// Namespace name.
        name: Name,
    },
    /// Records an audit event for a change that is sent directly to a node.
    RecordAudit {
        /// The affected resource.
        subject: Subject,
        /// Whether the change was applied.
        outcome: Outcome,
    },
    /// Stores a new join token, which must expire within 30 days.
    CreateJoinToken(JoinTokenRecord),
    /// Revokes a join token.
    RevokeJoinToken {
        /// Token ID.
        id: TokenId,
    },
    /// Adds the first server as a member. Rejected once the cluster has other members.
    AddFirstServer {
        /// The server's member record.
        member: MemberRecord,
        /// The server's advertised address.
        address: String,
    },
    /// Changes a server's address.
    MoveServer {
        /// The server.
        id: NodeId,
        /// The new advertised address.
        address: String,
    },
    /// A node becomes a member.
    Join(Join),
    /// Removes a member and blocks it from reconnecting.
    RemoveMember {
        /// The node.
        id: NodeId,
    },
    /// Removes all servers but one, after a permanent loss of quorum.
    RecoverAlone {
        /// The surviving server.
        id: NodeId,
    },
    /// Adds a node or certificate to the deny list.
    Deny {
        /// The node or certificate.
        target: DenyTarget,
        /// Human-readable reason, 1 to 400 bytes.
        why: String,
    },
    /// Removes a node or certificate from the deny list.
    Allow {
        /// The node or certificate.
        target: DenyTarget,
    },
    /// Starts a rotation of the cluster's root certificate.
    Rotate {
        /// The current root.
        old: Box<RootRecord>,
        /// The new root. Its private key stays on the server that generated it.
        new: Box<RootRecord>,
        /// Whether this replaces a rotation in progress whose new root was lost.
        restart: bool,
    },
    /// Records the members that have presented a certificate from the new root.
    RecordRotatedMembers {
        /// Pin of the new root's public key.
        pin: [u8; 32],
        /// The members.
        members: Vec<NodeId>,
    },
    /// Finishes the rotation and stops trusting the old root.
    EndRotation {
        /// Whether to finish even if some workers have no new certificate yet.
        force: bool,
    },
    /// Replaces the gossip encryption keys. Rejected unless the record has the next revision.
    SetGossipKeys(GossipRecord),
    /// Records an event for a change in a server's gossip state.
    RecordServerState {
        /// The server.
        id: NodeId,
        /// The observed state.
        seen: ServerLiveness,
    },
    /// Automatically removes a server that has been unreachable for a long time.
    RetireServer {
        /// The server.
        id: NodeId,
        /// Human-readable reason, 1 to 400 bytes.
        why: String,
    },
}
