//! The actions that a step can request.

use prism_types::{Id, JobId, Millis, Name, TimeMs};

use crate::{AgentName, Budget, ChildEntry, Payload, StepError, StepKind, Text};

/// The action of a step. Agent names are full names in the caller's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepAction {
    /// The program runs its own code.
    Local,
    /// The host runs a command.
    Command,
    /// Records an action that the service refused as failed. A replay returns the existing record.
    Rejected(StepKind, StepError),
    /// Waits for a duration.
    SleepFor(Millis),
    /// Waits until a time.
    SleepUntil(TimeMs),
    /// Waits for the job that is submitted on [`crate::AgentChange::SubmitJob`].
    Job(JobId),
    /// Like `Job`, for a sweep.
    Sweep(JobId),
    /// Sends a message.
    Send(NewMessage),
    /// Sends a message to all subscribers, or to none if a mailbox is full.
    Publish {
        /// The topic.
        topic: Text,
        /// The content.
        body: Payload,
    },
    /// Subscribes to a topic.
    Subscribe(Text),
    /// Unsubscribes from a topic.
    Unsubscribe(Text),
    /// Takes the oldest matching message.
    Receive {
        /// Accept only this subject.
        subject: Option<Text>,
        /// Fail after this time.
        timeout: Option<Millis>,
    },
    /// Sends a request and waits for the reply.
    Call {
        /// The callee.
        to: AgentName,
        /// The method.
        method: Text,
        /// The argument.
        body: Payload,
        /// The callee's method schemas when the argument was checked.
        schemas: Option<Payload>,
        /// Fail after this time.
        timeout: Millis,
    },
    /// Answers a call.
    Reply {
        /// The call.
        call: Id,
        /// The answer.
        outcome: Result<Payload, StepError>,
    },
    /// Waits for a person's answer.
    Approval {
        /// The question.
        prompt: Text,
        /// Data shown with the question.
        details: Option<Payload>,
        /// Expire after this time.
        timeout: Option<Millis>,
    },
    /// Creates a sub-agent.
    Spawn(Box<NewChild>),
    /// Creates a sub-agent with the state from before the open turn, and the files of the last save.
    Fork {
        /// Unique among the turn's forks.
        name: Name,
        /// Limits in addition to those of the ancestors.
        budget: Budget,
    },
    /// Continues from one of the open turn's forks, once that turn has succeeded.
    Adopt {
        /// The fork whose files the agent takes.
        fork: AgentName,
        /// Whether the agent also takes the fork's state.
        state: bool,
        /// Whether the agent's own changes to its files since the fork may be lost.
        overwrites_files: bool,
    },
    /// Waits for an agent's result.
    Join(AgentName),
    /// Cancels a descendant.
    Cancel(AgentName),
    /// Sets a repeating timer.
    Timer {
        /// The timer.
        name: Text,
        /// The interval; `None` removes the timer.
        every: Option<Millis>,
    },
    /// Reads a shared key.
    Get(Text),
    /// Writes a shared key.
    Set(KeyWrite),
    /// Waits for a shared key to change.
    Watch {
        /// The key.
        key: Text,
        /// The version that the program knows.
        after_version: u64,
        /// Fail after this time.
        timeout: Option<Millis>,
    },
}

/// A message to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMessage {
    /// The recipient.
    pub to: AgentName,
    /// The subject.
    pub subject: Option<Text>,
    /// The content.
    pub body: Payload,
}

/// A write to a shared key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyWrite {
    /// The key.
    pub key: Text,
    /// `None` deletes the key.
    pub value: Option<Payload>,
    /// Write only at this version; 0 means absent.
    pub if_version: Option<u64>,
}

/// A sub-agent to create from its parent's program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewChild {
    /// The last segment of the name.
    pub name: Name,
    /// The entry point.
    pub entry: ChildEntry,
    /// The input.
    pub input: Option<Payload>,
    /// Limits in addition to those of the ancestors.
    pub budget: Budget,
    /// The method schemas.
    pub methods: Option<Payload>,
}

impl StepAction {
    /// The kind of step.
    pub const fn kind(&self) -> StepKind {
        match self {
            Self::Rejected(kind, _) => *kind,
            Self::Local => StepKind::Local,
            Self::Command => StepKind::Command,
            Self::SleepFor(_) | Self::SleepUntil(_) => StepKind::Sleep,
            Self::Job(_) => StepKind::Job,
            Self::Sweep(_) => StepKind::Sweep,
            Self::Send(_) => StepKind::Send,
            Self::Publish { .. } => StepKind::Publish,
            Self::Subscribe(_) => StepKind::Subscribe,
            Self::Unsubscribe(_) => StepKind::Unsubscribe,
            Self::Receive { .. } => StepKind::Receive,
            Self::Call { .. } => StepKind::Call,
            Self::Reply { .. } => StepKind::Reply,
            Self::Approval { .. } => StepKind::Approval,
            Self::Spawn(_) => StepKind::Spawn,
            Self::Fork { .. } => StepKind::Fork,
            Self::Adopt { .. } => StepKind::Adopt,
            Self::Join(_) => StepKind::Join,
            Self::Cancel(_) => StepKind::Cancel,
            Self::Timer { .. } => StepKind::Timer,
            Self::Get(_) => StepKind::Get,
            Self::Set(_) => StepKind::Set,
            Self::Watch { .. } => StepKind::Watch,
        }
    }
}
