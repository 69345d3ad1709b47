//! The commands that change the agent table, which holds the state of all durable agents, and their replies.
//!
//! A *parked* agent is stopped until an operator resumes it. A *run* is one execution of an agent's process.

use std::sync::Arc;

use prism_types::{AgentId, Id, InstanceId, JobId, Millis, Name, NodeNo, Rejection};
use serde::{Deserialize, Serialize};

use crate::{
    AgentChange, AgentName, AgentReason, ApprovalAnswer, BlobRef, Budget, Caller, Digest,
    JournalArchive, KeyResult, KeyWrite, NewMessage, Payload, ProgramCall, StepError, StepRecord,
    Text, Usage,
};

/// A request to change the agent table. The reply is `Done` unless the variant names another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentCommand {
    /// Creates a top-level agent. Replies `Created` or `Attached`.
    Create(Box<NewAgent>),
    /// Creates a top-level agent from another's fork point. Replies `Created` or `Attached`.
    Fork(Box<crate::NewFork>),
    /// Replaces an agent's program.
    Upgrade(AgentId, Box<Upgrade>),
    /// Replaces [`crate::AgentRecord::runners`].
    SetRunners(
        AgentId,
        Arc<std::collections::BTreeSet<prism_types::TokenId>>,
    ),
    /// Pauses an agent and its descendants.
    Pause(AgentId),
    /// Pauses an agent because of the spent limit on model calls that the text explains. `None`
    /// ends such a pause.
    SetModelLimit(AgentId, Option<Text>),
    /// Resumes a paused, parked or failed agent, or changes its budget.
    Resume(AgentId, Box<Resume>),
    /// Marks an agent as restored from a backup, so that its steps with external effects wait for
    /// an operator's decision. Its instance must have stopped.
    MarkRestored(AgentId),
    /// Lets a restored agent run its steps without further operator decisions.
    ReleaseRestored(AgentId),
    /// Cancels an agent and its descendants.
    Cancel(AgentId),
    /// Cancels an agent and its descendants, then deletes them.
    Delete(AgentId),
    /// Parks an agent with a message, for example because data is missing.
    Park(AgentId, AgentReason, Text),
    /// A call from an agent's program.
    Program(Caller, ProgramCall),
    /// Sends an API client's message within a namespace. Replies `Sent`.
    Send(Name, NewMessage),
    /// Publishes an API client's message to a topic. Replies `Published`.
    Publish {
        /// The namespace.
        namespace: Name,
        /// The topic.
        topic: Text,
        /// The content.
        body: Payload,
    },
    /// Calls an agent's method for an API client. Replies `Called`.
    Call {
        /// The callee.
        agent: AgentId,
        /// The id of the new [`crate::RequestRecord`].
        id: Id,
        /// The method.
        method: Text,
        /// The argument.
        body: Payload,
        /// The callee's method schemas when the argument was checked.
        schemas: Option<Payload>,
        /// Fail after this time.
        timeout: Millis,
    },
    /// Starts, answers or cancels a caller's task.
    Task(Box<crate::TaskCommand>),
    /// Cancels the turn of a message, which may still be queued, or else the current turn. Replies
    /// `Sent` with the message's ID.
    CancelTurn(AgentId, Option<u64>),
    /// Answers an approval. Replies `Answered`.
    Answer(AgentId, ApprovalAnswer),
    /// Writes a namespace's shared key for an API client. Replies `Key`.
    SetKey(Name, KeyWrite),
    /// Records a new instance and increments the agent's fencing token. Replies `Started`.
    StartRun(AgentId, InstanceId),
    /// Reports that the process runs on a node.
    RunReady(AgentId, InstanceId, NodeNo),
    /// Replaces the process once its open steps finish, for a drain.
    ReplaceRun(AgentId, InstanceId),
    /// Reports that the process has certainly stopped.
    EndRun(AgentId, InstanceId, RunEnd),
    /// Reports the cumulative usage of a step's job.
    JobUsage(JobId, Usage),
    /// Finishes a job's step, with the job's cumulative usage.
    JobFinished(JobId, Usage, Result<Payload, StepError>),
    /// Evicts journal records from memory once they are durably stored in this blob.
    Archive(BlobRef, Arc<JournalArchive>),
    /// Loads archived journal records from this blob back into memory.
    Unarchive(BlobRef, Arc<JournalArchive>),
    /// Replaces inline results with their places in this blob, which durably holds the pack.
    PackResults(BlobRef, Arc<crate::ResultPack>),
    /// Replaces finished turns with the archive that durably holds them.
    ArchiveTurns(Arc<crate::TurnArchive>),
    /// Records that the key with this ID encrypts masked values.
    UseSealingKey(u64),
    /// Compensates for a wall-clock jump: shifts the grace deadlines and usage timestamps of runs
    /// by this many milliseconds.
    ClockStepped(i64),
    /// A command on agent types.
    Type(crate::AgentTypeCommand),
    /// Does a bounded part of the work that is due.
    Tick,
}

/// A top-level agent to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewAgent {
    /// The id, if the agent is new.
    pub id: AgentId,
    /// The namespace.
    pub namespace: Name,
    /// A name with one segment.
    pub name: AgentName,
    /// Digest of the create request. Repeating an identical request returns the existing agent.
    pub request: Digest,
    /// The pinned program.
    pub program: Digest,
    /// Whether the program runs outside Prism.
    pub external: bool,
    /// Grace period for open steps to finish before a stop, and for cleanup.
    pub grace: Millis,
    /// The input.
    pub input: Option<Payload>,
    /// The method schemas.
    pub methods: Option<Payload>,
    /// The budget.
    pub budget: Budget,
}

/// A new program for an agent. Existing children keep theirs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// Replaces the digest that identifies a repeat of the agent's create request.
    pub request: Digest,
    /// The pinned program.
    pub program: Digest,
    /// The new grace period.
    pub grace: Millis,
    /// Replaces the method schemas, if given.
    pub methods: Option<Payload>,
    /// Whether the program must change now, although a turn is in progress.
    pub interrupts_turn: bool,
}

/// The options for resuming an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resume {
    /// The step to resolve; by default all that need a decision.
    pub step: Option<Text>,
    /// Required for an unknown outcome or changed input.
    pub resolution: Option<Resolution>,
    /// Lets the program continue although its replay differs from the recorded steps.
    pub accept_divergence: bool,
    /// Skips the added step that parked the agent. A `resolution` can give its result.
    pub skip_added: bool,
    /// Fails the turn in progress.
    pub skip_turn: bool,
    /// The limits to change.
    pub budget: Budget,
}

/// An operator's decision about a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// Run the step again.
    Retry,
    /// Record this result.
    Result(Payload),
    /// Record a failure, which the program sees.
    Fail,
}

/// How a process ended. Ignored if the agent had asked for the stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunEnd {
    /// An exit without `Complete` or a failed start, with a description.
    Crashed(Text),
    /// Node loss, eviction or a restore. Does not count as a failed start.
    Lost,
}

/// The reply to an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandReply {
    /// There is nothing to report.
    Done,
    /// The agent is new.
    Created(AgentId),
    /// The same request created the agent earlier.
    Attached(AgentId),
    /// The new run's fencing token.
    Started(u64),
    /// The step. If it is retrying, request it again at its `due` time.
    Step(Arc<StepRecord>),
    /// The call cannot proceed yet. Retry it when the agent's state changes.
    Held,
    /// The call parked the agent. Return this error after the commit.
    Refused(Rejection),
    /// The number of the stash (state checkpoint) that was saved.
    Stashed(u64),
    /// Whether the agent was suspended. False if the program has work to do.
    Suspended(bool),
    /// The message id.
    Sent(u64),
    /// The number of recipients.
    Published(u32),
    /// The call id.
    Called(Id),
    /// The recorded answer.
    Answered(ApprovalAnswer),
    /// The key after the write.
    Key(KeyResult),
    /// A type's current version, and whether the command changed the type.
    Deployed(u32, bool),
    /// A finished step, and the ticket for the next one.
    Ticketed(Arc<StepRecord>, crate::StepTicket),
}

/// The effect of an accepted command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Changes to apply in order and commit atomically.
    pub changes: Vec<AgentChange>,
    /// Reply to send after the commit.
    pub reply: CommandReply,
}
