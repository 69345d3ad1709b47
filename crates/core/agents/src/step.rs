//! The journal record of one durable step of an agent. A restarted agent replays its journal, and
//! gets each finished step's recorded outcome instead of running the step again.

use std::num::NonZeroU64;
use std::sync::Arc;

use prism_types::agent::StepAttempt;
use prism_types::{AgentId, Id, JobId, Name, Reason, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{
    AgentReason, MessageRecord, Payload, Rank, Receiver, ReplayMark, StepError, StepPolicy,
    StepResult, Text, Usage,
};

prism_types::named_enum! {
    /// The state of a step.
    StepState {
        /// The program is executing the step.
        Running = "RUNNING",
        /// Prism will complete the step.
        Waiting = "WAITING",
        /// The next request starts another attempt, once the backoff has passed.
        Retrying = "RETRYING",
        /// Has a result.
        Completed = "COMPLETED",
        /// Has an error.
        Failed = "FAILED",
        /// The process stopped before it recorded the outcome.
        Unknown = "UNKNOWN",
        /// The program cancelled the step, or the agent finished or was cancelled first.
        Cancelled = "CANCELLED",
    }
}

impl StepState {
    /// Whether the step has completed, failed or been cancelled.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }
}

prism_types::named_enum! {
    /// The kind of step.
    StepKind {
        /// Runs the program's own code.
        Local = "local",
        /// Runs a command in the agent's sandbox.
        Command = "command",
        /// Waits for a time.
        Sleep = "sleep",
        /// Runs a job.
        Job = "job",
        /// Runs a sweep.
        Sweep = "sweep",
        /// Sends a message.
        Send = "send",
        /// Sends a message to a topic.
        Publish = "publish",
        /// Subscribes to a topic.
        Subscribe = "subscribe",
        /// Unsubscribes from a topic.
        Unsubscribe = "unsubscribe",
        /// Takes a message from the mailbox.
        Receive = "receive",
        /// Calls another agent.
        Call = "call",
        /// Answers a call.
        Reply = "reply",
        /// Waits for an approval.
        Approval = "approval",
        /// Creates a sub-agent.
        Spawn = "spawn",
        /// Waits for an agent's result.
        Join = "join",
        /// Cancels a descendant.
        Cancel = "cancel",
        /// Sets a repeating timer.
        Timer = "timer",
        /// Reads a shared key.
        Get = "get",
        /// Writes a shared key.
        Set = "set",
        /// Waits for a shared key to change.
        Watch = "watch",
        /// Forks the agent for the rest of a turn.
        Fork = "fork",
        /// Chooses the fork that the agent continues from.
        Adopt = "adopt",
    }
}

impl StepKind {
    /// Whether the step runs in the agent's sandbox and needs a `finish` call.
    pub const fn is_local(self) -> bool {
        matches!(self, Self::Local | Self::Command)
    }
}

/// The recovery policy for an interrupted local step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnCrash {
    /// Park the agent until an operator decides.
    #[default]
    Park,
    /// Run the step again with the same effect key.
    Retry,
}

/// The persisted state of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The agent.
    #[serde(rename = "id")]
    pub agent: AgentId,
    /// Step name, unique within the agent's journal.
    #[serde(rename = "n")]
    pub name: Text,
    /// The kind of step.
    #[serde(rename = "k")]
    pub kind: StepKind,
    /// The state.
    #[serde(rename = "s")]
    pub state: StepState,
    /// The short digest of the input. Absent if an operator accepted a change.
    #[serde(rename = "i", default, skip_serializing_if = "is_default")]
    pub input: Option<u64>,
    /// The start of the latest attempt's input, with secrets masked.
    #[serde(rename = "pv", default, skip_serializing_if = "is_default")]
    pub preview: Option<Text>,
    /// Idempotency key, shared by all attempts. Also the ID of a call or approval.
    #[serde(rename = "e")]
    pub effect_key: Id,
    /// The stash (checkpoint) number of the step's fiber when the step started.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub stash: u64,
    /// The turn in which the step began, or that its message started. It is 0 outside turns.
    #[serde(rename = "tn", default, skip_serializing_if = "is_default")]
    pub turn: u64,
    /// Whether a replay must request the step.
    #[serde(rename = "rp", default, skip_serializing_if = "is_default")]
    pub replay: ReplayMark,
    /// The latest attempt, from 1.
    #[serde(rename = "a")]
    pub attempt: u32,
    /// Attempts of a local step since it was last resumed.
    #[serde(rename = "ua", default, skip_serializing_if = "is_default")]
    pub used_attempts: u32,
    /// The limit on `used_attempts`.
    #[serde(rename = "ma", default, skip_serializing_if = "is_default")]
    pub max_attempts: u32,
    /// The crash policy.
    #[serde(rename = "oc", default, skip_serializing_if = "is_default")]
    pub on_crash: OnCrash,
    /// Whether the step may run while the agent is cancelling.
    #[serde(rename = "cl", default, skip_serializing_if = "is_default")]
    pub cleanup: bool,
    /// Whether a local step declared that it writes to the directory.
    #[serde(rename = "wr", default, skip_serializing_if = "is_default")]
    pub writes: Option<bool>,
    /// Whether another step saved the agent's directory while it may have held partial writes of this attempt.
    #[serde(rename = "pw", default, skip_serializing_if = "is_default")]
    pub partly_saved: bool,
    /// The short digest of the token of the running attempt.
    #[serde(rename = "to", default, skip_serializing_if = "is_default")]
    pub token: Option<NonZeroU64>,
    /// The event that a waiting step needs, other than a time.
    #[serde(rename = "w", default, skip_serializing_if = "is_default")]
    pub wait: Option<Box<StepWait>>,
    /// The end of a sleep, timeout or retry backoff.
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub due: Option<TimeMs>,
    /// Fencing token of the run that was suspended while waiting for this step, or 0 if there is none.
    #[serde(rename = "aw", default, skip_serializing_if = "is_default")]
    pub awaited: u64,
    /// Why the step is blocked until an operator resumes the agent.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub blocked: Option<AgentReason>,
    /// Whether the program has yet to see the outcome of an action.
    #[serde(rename = "ud", default, skip_serializing_if = "is_default")]
    pub undelivered: bool,
    /// See [`Self::policy()`].
    #[serde(rename = "po", default, skip_serializing_if = "is_default")]
    pub policy: Option<Box<StepPolicy>>,
    /// Present while the outcome of a `receive` is unread.
    #[serde(rename = "rc", default, skip_serializing_if = "is_default")]
    pub receiver: Option<Box<Receiver>>,
    /// See [`Self::rank()`]. Absent if it follows from `sequence`.
    #[serde(rename = "rk", default, skip_serializing_if = "is_default")]
    pub rank: Option<Box<Rank>>,
    /// Whether the running attempt has exceeded its timeout.
    #[serde(rename = "od", default, skip_serializing_if = "is_default")]
    pub overdue: bool,
    /// Whether a cancelled attempt may still report its usage.
    #[serde(rename = "us", default, skip_serializing_if = "is_default")]
    pub unsettled: bool,
    /// The result of a completed step, which a later cancellation keeps.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub result: Option<StepResult>,
    /// The latest error.
    #[serde(rename = "er", default, skip_serializing_if = "is_default")]
    pub error: Option<Box<StepError>>,
    /// When the first attempt began.
    #[serde(rename = "t")]
    pub started: TimeMs,
    /// When the step finished.
    #[serde(rename = "ft", default, skip_serializing_if = "is_default")]
    pub finished: Option<TimeMs>,
    /// Position in the order in which the agent's steps finished.
    #[serde(rename = "q", default, skip_serializing_if = "is_default")]
    pub sequence: Option<u64>,
}

/// The event that completes a waiting step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepWait {
    /// A message arrives.
    Message {
        /// Accept only this subject.
        #[serde(rename = "s", default, skip_serializing_if = "is_default")]
        subject: Option<Text>,
        /// Position among the waiting `receive` steps. The earliest gets the next message.
        #[serde(rename = "o")]
        order: u64,
    },
    /// The callee replies.
    Call {
        /// The callee.
        to: AgentId,
        /// The method.
        method: Text,
        /// The request's id in the callee's mailbox.
        message: u64,
    },
    /// A user answers the approval request.
    Approval {
        /// The question.
        #[serde(rename = "p")]
        prompt: Text,
        /// Data shown with the question.
        #[serde(rename = "d", default, skip_serializing_if = "is_default")]
        details: Option<Payload>,
    },
    /// An agent finishes.
    Join(AgentId),
    /// A shared key changes.
    Key {
        /// The key's namespace.
        namespace: Name,
        /// The key.
        key: Text,
        /// The version that the program knows.
        after_version: u64,
    },
    /// A job or sweep finishes.
    Job {
        /// The job.
        job: JobId,
        /// The usage charged so far.
        #[serde(rename = "u", default, skip_serializing_if = "is_default")]
        charged: Usage,
    },
}

impl StepRecord {
    /// Whether the step is unfinished, needs a decision or has a job that is still stopping.
    pub fn is_open(&self) -> bool {
        !self.state.is_finished() || self.blocked.is_some() || self.wait.is_some()
    }

    /// Whether a replay returns the recorded result or error.
    pub fn has_outcome(&self) -> bool {
        self.is_final() && (self.state != StepState::Cancelled || self.is_withdrawn())
    }

    /// Whether the step is finished and needs no decision.
    pub(crate) fn is_final(&self) -> bool {
        self.state.is_finished() && self.blocked.is_none()
    }

    /// Whether the program cancelled the step.
    pub fn is_withdrawn(&self) -> bool {
        self.state == StepState::Cancelled && self.failed_with(Reason::StepCancelled)
    }

    pub(crate) fn failed_with(&self, code: Reason) -> bool {
        self.error.as_ref().is_some_and(|error| error.code == code)
    }

    /// Whether this is a `receive` that was awaited together with a step that finished first, and
    /// has not been awaited since. Such a step takes no messages, because the program may never read
    /// them.
    pub fn is_set_aside(&self) -> bool {
        self.state == StepState::Waiting
            && self
                .receiver
                .as_ref()
                .is_some_and(|receiver| receiver.set_aside.is_some())
    }

    /// Identifies the latest attempt.
    pub fn latest_attempt(&self) -> StepAttempt {
        StepAttempt {
            effect_key: self.effect_key,
            number: self.attempt,
            turn: (self.turn > 0).then_some(self.turn),
        }
    }

    /// The policy of a local step's latest attempt.
    pub fn policy(&self) -> StepPolicy {
        self.policy.as_deref().copied().unwrap_or_default()
    }

    /// Orders finished steps. A wait for several steps returns the one with the lowest rank.
    pub fn rank(&self) -> Rank {
        let sequence = self.sequence.unwrap_or(u64::MAX);
        self.rank
            .as_deref()
            .copied()
            .unwrap_or((sequence, sequence))
    }

    pub(crate) fn message(&self) -> Option<&Arc<MessageRecord>> {
        match self.result.as_ref()? {
            StepResult::Message(message) => Some(message),
            _ => None,
        }
    }

    /// Whether the retry delay is still running. A remaining delay above the maximum means that the
    /// clock was set back, and is ignored.
    pub(crate) fn is_backing_off(&self, now: TimeMs) -> bool {
        self.state == StepState::Retrying
            && self
                .due
                .is_some_and(|due| due > now && due.since(now) <= self.policy().backoff.max)
    }

    /// Enters a state and clears the fields of the previous one, except the latest error.
    pub(crate) fn enter(&mut self, state: StepState) {
        self.state = state;
        self.partly_saved &= state == StepState::Unknown;
        self.token = None;
        self.wait = None;
        self.due = None;
        self.awaited = 0;
        self.undelivered = false;
        self.result = None;
        self.finished = None;
        self.sequence = None;
        self.rank = None;
        self.overdue = false;
        self.unsettled = false;
    }

    /// The job that the step waits for.
    pub fn job(&self) -> Option<JobId> {
        match self.wait.as_deref()? {
            StepWait::Job { job, .. } => Some(*job),
            _ => None,
        }
    }
}
