//! Commands for the state machine. The proposer supplies ids, seeds and times, and only the control loop passes
//! commands to `decide`.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{JobSpec, SandboxSpec, WorkloadSpec};
use prism_types::{
    DesiredState, DriftReport, Id, InstanceId, InstanceStatus, JobId, Labels, Millis, Name, NodeId,
    NodeOffers, NodeState, Outcome, Reason, Resources, RunReport, ScheduleId, Scope, TaskRef,
    TimeMs, TokenId, WorkloadId,
};

use crate::{
    DenyTarget, ExpectedVersion, GossipRecord, JoinTokenRecord, MemberRecord, MemberRole,
    NewInstance, NodeFacts, Origin, OutputRef, Quota, RemovedRecord, Retention, Role, RolloutStep,
    RootRecord, Subject, WorkloadChange,
};

/// Longest result of a task in bytes; longer ones are refused as a whole and the task has none.
pub const RESULT_MAX: usize = 64 << 10;
/// Longest kept end of standard error in bytes.
pub const STDERR_TAIL_MAX: usize = 2 << 10;
/// Longest kept metric line in bytes.
pub const METRIC_LINE_MAX: usize = prism_spec::METRIC_LINE_MAX;

/// Makes a mutating request repeatable: the same key and digest get the same answer, and nothing happens twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The caller's key, set apart from those of others by the gateway; 1 to 200 bytes.
    pub key: Arc<str>,
    /// SHA-256 of the request.
    pub request_digest: [u8; 32],
}

/// A command with the idempotency key it came with.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// What is asked.
    pub command: Command,
    /// The key, if the caller gave one.
    pub key: Option<IdempotencyKey>,
    /// Who asks, if somebody did through the API: kept as an audit event with what changes.
    pub origin: Option<Origin>,
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Self {
            command,
            key: None,
            origin: None,
        }
    }
}

/// Everything that changes the state.
#[derive(Clone, Debug)]
pub enum Command {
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
    /// Switches to [`crate::DataFormat::Named`] permanently. The leader first checks that every server reads it.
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
    /// Makes a namespace, or changes its quota.
    PutNamespace {
        /// Its name.
        name: Name,
        /// All of its quota.
        quota: Quota,
        /// `true`: only if there is none of that name; `false`: only if there is one.
        new: Option<bool>,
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

/// What the leader knows of an [`Command::Expire`], and the state does not.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// What all namespaces together may keep of finished jobs.
    pub room: prism_types::Bytes,
    /// Jobs that somebody reads or follows.
    pub in_use: std::collections::BTreeSet<JobId>,
    /// Whether the clock is trusted.
    pub by_age: bool,
}

/// What the other servers see of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ServerSeen {
    /// It did not answer, and may yet.
    Suspect,
    /// It is not heard of any more.
    Failed,
    /// It said that it goes.
    Left,
    /// It is heard of again.
    Back,
}

/// A node that asks to be let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Public half of the token that it shows.
    pub token: TokenId,
    /// SHA-256 of the secret that it shows.
    pub hash: [u8; 32],
    /// The node.
    pub node: NodeId,
    /// What it wants to be.
    pub role: MemberRole,
    /// Its name.
    pub name: Name,
    /// SHA-256 of its public key (`SubjectPublicKeyInfo`, DER), of which it has shown to have the private half.
    pub key: [u8; 32],
    /// Where its connection comes from.
    pub address: IpAddr,
    /// Where the others reach it, if it wants to be a server.
    pub server: Option<String>,
    /// The newest data format that the node reads.
    pub data_format: crate::DataFormat,
}

/// A node's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node.
    pub id: NodeId,
    /// Its name, unique.
    pub name: Name,
    /// Its labels.
    pub labels: Labels,
    /// GPUs, volumes, devices and instance kinds.
    pub offers: NodeOffers,
    /// What it offers in all.
    pub capacity: Resources,
    /// Whether it runs tasks that ask for no isolation.
    pub allow_plain: bool,
    /// What it says of itself.
    pub facts: NodeFacts,
}

/// A job or sweep to accept. The caller has validated the spec and checked each content against its digest.
#[derive(Clone, Debug)]
pub struct Submission {
    /// Its id.
    pub id: JobId,
    /// What is asked for.
    pub spec: Arc<JobSpec>,
    /// Contents of its files by SHA-256 (64 hexadecimal digits). Those that the cluster has may be left out.
    pub blobs: Vec<(String, Arc<[u8]>)>,
    /// Seed of its jitter.
    pub seed: u64,
}

/// What an extension does with the beams that did not complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncompleteBeams {
    /// Whether those that failed run again.
    pub retry: bool,
    /// Beams that run if they were cancelled, in order.
    pub wanted: Vec<u32>,
    /// Beams that the file before had and this one has not: left out if they failed.
    pub dropped: Vec<u32>,
}

/// Where things shall run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Tasks.
    pub placements: Vec<Placement>,
    /// Instances.
    pub instances: Vec<(InstanceId, NodeId)>,
    /// Jobs whose tasks that wait on a node are called back from it: the place is another's.
    pub recalls: Vec<(JobId, NodeId)>,
    /// Why each of `instances` goes to its node.
    pub instance_notes: BTreeMap<InstanceId, String>,
    /// Tasks to stop and requeue.
    pub preemptions: Vec<Preemption>,
}

/// Tasks of one job that must free their capacity on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preemption {
    /// The node.
    pub node: NodeId,
    /// The job.
    pub job: JobId,
    /// How many tasks to stop, in addition to those that are already stopping.
    pub tasks: u32,
    /// The work that needs the capacity, for the job's events.
    pub by: String,
}

impl Plan {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        !self.places() && self.recalls.is_empty() && self.preemptions.is_empty()
    }

    /// Whether it places anything.
    pub fn places(&self) -> bool {
        !self.placements.is_empty() || !self.instances.is_empty()
    }
}

/// Tasks of one job for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The job.
    pub job: JobId,
    /// The node.
    pub node: NodeId,
    /// How many tasks of the job the node shall run at once in all; never lowers what it has.
    pub lanes: u32,
    /// Numbers of the tasks to give it; may be empty, to widen the lanes only.
    pub tasks: Vec<u32>,
}

/// How a task went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskResult {
    /// Which attempt of which task.
    pub task: TaskRef,
    /// How the run went.
    pub report: RunReport,
    /// The last JSON line of its standard output, at most [`RESULT_MAX`] bytes.
    pub result: Option<Arc<str>>,
    /// The end of its standard error, at most [`STDERR_TAIL_MAX`] bytes.
    pub stderr_tail: Arc<str>,
    /// The error found in `stderr_tail`, quoted in the failure event. Empty if there is none.
    pub error_summary: String,
    /// Its whole output, if that is kept on the node.
    pub output: Option<OutputRef>,
}

/// A metric that a beam printed.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// Which attempt of which beam.
    pub task: TaskRef,
    /// How many lines with the metric this attempt has printed, this one included; from 1.
    pub step: u32,
    /// The metric.
    pub value: f64,
    /// The whole line, JSON text, at most [`METRIC_LINE_MAX`] bytes.
    pub line: Arc<str>,
}
