//! Tasks: messages that carry a caller's key, so that the caller can repeat and find them.
//!
//! A task has no record of its own. Its tag travels with the message from the mailbox to a `receive`
//! step and then to a finished turn, and an archive that takes one of those leaves a small entry.

use std::sync::Arc;

use prism_types::{AgentId, Id, Name, Reason, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{ApprovalAnswer, MessageRecord, NewMessage, StepError, Text, TurnRecord};

/// Marks a message, or the answer to an approval, as a caller's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskTag {
    /// The short digest of the caller's key. It is unique within the agent.
    #[serde(rename = "k")]
    pub key: u64,
    /// Returned to the caller unchanged.
    #[serde(rename = "n", default, skip_serializing_if = "is_default")]
    pub note: Option<Text>,
    /// When the request arrived or, for a task that ended without a turn, when it ended.
    #[serde(rename = "t")]
    pub at: TimeMs,
}

prism_types::named_enum! {
    /// How far a task is.
    TaskStage {
        /// The program has yet to read the message.
        Queued = "QUEUED",
        /// The turn is in progress.
        Working = "WORKING",
        /// The turn waits for an approval.
        InputRequired = "INPUT_REQUIRED",
        /// The turn returned a result.
        Completed = "COMPLETED",
        /// The task has an error.
        Failed = "FAILED",
        /// The task or its agent was cancelled, and its work has stopped.
        Cancelled = "CANCELLED",
    }
}

impl TaskStage {
    /// Whether the task has completed, failed or been cancelled.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }

    /// The stage of a task that ended with this error, or with none.
    pub(crate) fn after(error: Option<&StepError>) -> Self {
        match error.map(|it| it.code) {
            None => Self::Completed,
            Some(Reason::Cancelled) => Self::Cancelled,
            Some(_) => Self::Failed,
        }
    }
}

/// A task whose turn is in a [`crate::TurnArchive`]. It lets a decision find the task without the blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedTask {
    /// See [`TaskTag::key`].
    #[serde(rename = "k")]
    pub key: u64,
    /// The ID of its message.
    #[serde(rename = "m")]
    pub message: u64,
    /// How it ended.
    #[serde(rename = "s")]
    pub stage: TaskStage,
    /// When it ended.
    #[serde(rename = "t")]
    pub finished: TimeMs,
}

impl ArchivedTask {
    pub(crate) fn of(turn: &TurnRecord) -> Option<Self> {
        Some(Self {
            key: turn.message.task.as_ref()?.key,
            message: turn.message.id,
            stage: TaskStage::after(turn.outcome.as_ref().err()),
            finished: turn.finished,
        })
    }
}

/// A message that a `receive` step has taken, and that is unread or starts the current turn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldMessage {
    /// The message's ID.
    #[serde(rename = "m")]
    pub id: u64,
    /// Whether the step is the one that starts the turn.
    #[serde(rename = "u", default, skip_serializing_if = "is_default")]
    pub starts_turn: bool,
    /// The message's tag.
    #[serde(rename = "k", default, skip_serializing_if = "is_default")]
    pub task: Option<Box<TaskTag>>,
}

/// A task, as the records of its agent describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentTask {
    /// See [`TaskTag::key`].
    pub key: u64,
    /// The ID of its message.
    pub message: u64,
    /// How far it is.
    pub stage: TaskStage,
    /// When it entered that stage.
    pub updated: TimeMs,
    /// The tag's note, unless the turn is archived.
    pub note: Option<Text>,
    /// Where the rest is.
    pub content: TaskContent,
}

/// The values of a task that the table has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskContent {
    /// The task is unfinished. It has no message here while its `receive` step is archived.
    Pending(Option<Arc<MessageRecord>>),
    /// Its finished turn.
    Turn(Arc<TurnRecord>),
    /// Its turn is in an archive.
    Archived,
    /// It ended with this error, and has no finished turn.
    Ended(StepError),
}

/// A caller's request about a task. Each names the task by its [`TaskTag::key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskCommand {
    /// Sends the message, unless its recipient already has the task. Replies `Sent`.
    Send {
        /// The recipient's namespace.
        namespace: Name,
        /// The message.
        message: NewMessage,
        /// The task.
        key: u64,
        /// See [`TaskTag::note`].
        note: Option<Text>,
    },
    /// Cancels an agent's task. Repeating it changes nothing.
    Cancel(AgentId, u64),
    /// Answers one of the task's approvals, unless this request has answered one before.
    Answer {
        /// The agent.
        agent: AgentId,
        /// The task.
        key: u64,
        /// The short digest that identifies this request within the agent.
        request: u64,
        /// The approval; by default the oldest pending one.
        approval: Option<Id>,
        /// The answer. Its ID is ignored.
        answer: ApprovalAnswer,
    },
}
