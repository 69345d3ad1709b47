//! Stashes, messages, timers, subscriptions, requests and shared keys.

use prism_types::{AgentId, Id, Millis, Name, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{AgentName, Payload, StepError, StepResult, Text};

/// A stash: the saved state of a fiber (a branch of the program). It replaces the fiber's finished
/// steps, and the next run continues from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StashRecord {
    /// The agent.
    pub agent: AgentId,
    /// The fiber's name, which prefixes the names of its steps. Empty for the root fiber.
    pub fiber: Text,
    /// Counts the fiber's stashes, from 1.
    pub number: u64,
    /// The state.
    pub state: Payload,
    /// Lists of changes to `state`, oldest first. Only the service reads them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub changes: Vec<Payload>,
    /// The short digest of the latest changes, which tells a resend from a stale request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request: u64,
}

impl StashRecord {
    /// The state and its changes.
    pub fn payloads(&self) -> impl Iterator<Item = &Payload> {
        std::iter::once(&self.state).chain(&self.changes)
    }
}

/// A message in a mailbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageRecord {
    /// The recipient.
    #[serde(rename = "id")]
    pub agent: AgentId,
    /// Rises with each message to the recipient.
    #[serde(rename = "n")]
    pub id: u64,
    /// Absent for timers and outside senders.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub from: Option<AgentName>,
    /// The subject, method, topic or timer name.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub subject: Option<Text>,
    /// The content.
    #[serde(rename = "b")]
    pub body: Payload,
    /// The call to reply to.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub call: Option<Id>,
    /// Makes the message a caller's task. Needs data format 5.
    #[serde(rename = "k", default, skip_serializing_if = "is_default")]
    pub task: Option<Box<crate::TaskTag>>,
}

/// A repeating timer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerRecord {
    /// The agent.
    pub agent: AgentId,
    /// The subject of the timer's messages.
    pub name: Text,
    /// The interval.
    pub every: Millis,
    /// The next repeat.
    pub due: TimeMs,
    /// The id of the latest message. Repeats are skipped until it is received.
    pub message: u64,
}

/// An agent's subscription to a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The subscriber.
    pub agent: AgentId,
    /// The topic's namespace.
    pub namespace: Name,
    /// The topic.
    pub topic: Text,
}

/// A call from outside, the outcome of an approval, or a message that ended without a turn. All outlive
/// the agent's stashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    /// The agent.
    pub agent: AgentId,
    /// The id of the call or approval.
    pub id: Id,
    /// Present only for a call.
    pub method: Option<Text>,
    /// The call's id in the mailbox.
    pub message: u64,
    /// Absent while the call is open.
    pub outcome: Option<Result<StepResult, StepError>>,
    /// The deadline of an open call; otherwise when the record is deleted.
    pub due: TimeMs,
    /// Identifies the task, or the caller's request that answered the approval. Needs data format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub task: Option<Box<crate::TaskTag>>,
}

/// A key that a namespace's agents share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedKey {
    /// The namespace.
    pub namespace: Name,
    /// The name.
    pub key: Text,
    /// Rises with each write and never repeats.
    pub version: u64,
    /// The value.
    pub value: Payload,
    /// The time of the last write.
    pub updated: TimeMs,
}

impl SharedKey {
    /// Whether a watch ends at `version`, which is 0 for an absent key.
    pub const fn has_changed(version: u64, after_version: u64) -> bool {
        version > after_version || (version == 0 && after_version != 0)
    }
}
