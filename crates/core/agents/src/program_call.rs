//! The calls that an agent's program and its host make. Each can be resent.

use prism_types::{AgentId, Id, InstanceId, Millis};

use crate::{
    BlobRef, Digest, KeyWrite, NewMessage, OnCrash, Payload, ReplayOptions, ReplayUpdate,
    StepAction, StepError, StepOptions, Text, Usage,
};

/// The run that makes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The agent.
    pub agent: AgentId,
    /// Must be the agent's fence, except when an external agent starts.
    pub fence: u64,
    /// Must be the current instance, if given.
    pub instance: Option<InstanceId>,
}

/// A call from a run. The reply is `Done` unless stated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgramCall {
    /// Replies `Started` or `Held`. An external agent gets a new fence.
    Start {
        /// Replaces the method schemas.
        methods: Option<Payload>,
    },
    /// Begins or replays a step. Replies `Step`, `Held` or `Refused`.
    Begin(Box<BeginStep>),
    /// Records the outcome of a local step. Replies `Step`.
    Finish(Box<FinishStep>),
    /// Spends a ticket, and may finish a step. It then replies `Step` or `Ticketed`.
    Ticket(Box<crate::TicketCall>),
    /// Replies with the `Step` that finished first and marks it delivered, or `Held`.
    Wait(Vec<Text>),
    /// Replies with the finished `Step` that has the lowest sequence, or `Held`. Changes no step.
    Peek(Vec<Text>),
    /// Cancels steps for good. Replies `Done` or `Held`.
    CancelSteps(Box<CancelSteps>),
    /// Replaces the process, because this running step has exceeded its timeout.
    TimeOut(Text),
    /// Saves a fiber's state. Replies `Stashed` or `Held`.
    Stash(Box<NewStash>),
    /// Commits a directory version.
    Checkpoint(Option<BlobRef>),
    /// Stops the process until a step finishes. Replies `Suspended`.
    Suspend {
        /// The steps that the program is blocked on.
        awaited: Vec<Text>,
        /// The new directory version, if it changed.
        directory: Option<BlobRef>,
    },
    /// Like `Suspend`, but the host keeps the process, frozen. A later `Suspend` stops it.
    Freeze {
        /// The steps that the program is blocked on.
        awaited: Vec<Text>,
        /// The new directory version, if it changed.
        directory: Option<BlobRef>,
    },
    /// Reports that a frozen process continues.
    Thaw,
    /// Completes the agent.
    Complete {
        /// The result.
        result: Option<Payload>,
        /// The new directory version, if it changed.
        directory: Option<BlobRef>,
    },
    /// Fails the agent.
    Fail {
        /// The explanation.
        message: Text,
        /// The step to retry on resume; by default the last one, if it failed.
        step: Option<Text>,
    },
    /// Reports the run's cumulative CPU time.
    ReportCpu(Millis),
    /// Reports on the run's files.
    Files(crate::FileReport),
    /// Records a fact about the run's replay.
    Replay(ReplayUpdate),
    /// Treats a running step as a crash would, for the given cause, and replaces the process.
    Interrupt(Text, Text),
    /// Fails a queued call that does not match the agent's methods.
    RefuseCall(Id, StepError),
    /// Copies the agent's methods to its version of its type, which may have none yet. Needs data
    /// format 5.
    ShareMethods,
    /// Replaces the names of the read-only methods.
    DeclareQueries(Vec<Text>),
    /// Answers a call of a read-only method, without a step.
    AnswerQuery(Id, Result<Payload, StepError>),
}

/// A request for a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginStep {
    /// The name; `f/x` belongs to fiber `f`.
    pub name: Text,
    /// The digest of the canonical input and action.
    pub input: Digest,
    /// The start of the input, with secrets masked.
    pub preview: Option<Text>,
    /// Stays the same when the request is resent, which distinguishes a resend from a new request.
    pub token: Option<Text>,
    /// The fiber's stash number as the caller knows it.
    pub stash: Option<u64>,
    /// How replays treat the step.
    pub replay: ReplayOptions,
    /// The crash policy of a local step.
    pub on_crash: OnCrash,
    /// The attempts of a local step before the agent parks.
    pub max_attempts: u32,
    /// Whether the step may run while the agent is cancelling.
    pub cleanup: bool,
    /// Whether a local step declared that it writes to the directory.
    pub writes: Option<bool>,
    /// The timeout, the backoff and how the outcome is read.
    pub options: StepOptions,
    /// The step's action.
    pub action: StepAction,
}

/// The outcome of a local step, and everything that commits with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishStep {
    /// The step.
    pub name: Text,
    /// Must match, if given.
    pub attempt: Option<u32>,
    /// Must match, if given.
    pub effect_key: Option<Id>,
    /// The result or error.
    pub outcome: Result<Payload, StepError>,
    /// Whether an error allows another attempt.
    pub retry: bool,
    /// The least delay before that attempt.
    pub retry_after: Millis,
    /// The usage of this attempt.
    pub usage: Usage,
    /// Key writes. A version mismatch rejects the whole call.
    pub set: Vec<KeyWrite>,
    /// Messages.
    pub send: Vec<NewMessage>,
    /// The outside work that the attempt has started or seen end.
    pub outside_work: Vec<crate::OutsideWorkChange>,
    /// The new directory version, if it changed.
    pub directory: Option<BlobRef>,
}

/// A fiber's state to save.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewStash {
    /// The fiber; empty for the root.
    pub fiber: Text,
    /// The previous number plus 1.
    pub number: u64,
    /// The state.
    pub state: Payload,
    /// See [`crate::StashRecord::changes`].
    pub changes: Vec<Payload>,
    /// See [`crate::StashRecord::request`].
    pub request: u64,
    /// The full names of finished steps to keep.
    pub keep: Vec<Text>,
    /// Whether the ending turn has changed the program's own state, as opposed to its SDK's bookkeeping.
    pub changed_state: bool,
    /// The outcome of the turn that the stash ends.
    pub turn: Option<Result<Payload, StepError>>,
    /// The new directory version, if it changed.
    pub directory: Option<BlobRef>,
}

/// Work whose outcome the program will not use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CancelSteps {
    /// Steps in any state, including those that have not begun.
    pub steps: Vec<Text>,
    /// A fiber other than the root.
    pub fiber: Option<Text>,
    /// The usage of the cancelled attempts.
    pub usage: Usage,
    /// The new directory version, if it changed.
    pub directory: Option<BlobRef>,
}
