//! Changes to the table, and their store keys.

use std::fmt;
use std::sync::Arc;

use prism_types::{AgentId, Id, JobId, Name};
use serde::{Deserialize, Serialize};

use crate::{
    AgentRecord, AgentState, MessageRecord, Payload, RequestRecord, SharedKey, StashRecord,
    StepRecord, StepResult, StepWait, Subscription, Text, TimerRecord, TurnArchive, TurnRecord,
};

/// The prefix of the store key of every [`Record`].
pub const STORE_PREFIX: &str = "agents/";

/// A change. Only `Put` and `Remove` are stored; the others notify the embedding state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentChange {
    /// Creates or replaces a record.
    Put(Record),
    /// Deletes a record.
    Remove(RecordKey),
    /// An agent left this state, or was created.
    Transition(Option<AgentState>, Arc<AgentRecord>),
    /// The desired state of the agent's process or jobs has changed.
    Reconcile(AgentId),
    /// A step began, and its job must be submitted in the same commit.
    SubmitJob(AgentId, JobId),
}

/// A stored value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// An agent.
    #[serde(rename = "a")]
    Agent(Arc<AgentRecord>),
    /// A step.
    #[serde(rename = "s")]
    Step(Arc<StepRecord>),
    /// A stash.
    #[serde(rename = "f")]
    Stash(Arc<StashRecord>),
    /// A message.
    #[serde(rename = "m")]
    Message(Arc<MessageRecord>),
    /// A repeating timer.
    #[serde(rename = "t")]
    Timer(Arc<TimerRecord>),
    /// A subscription.
    #[serde(rename = "u")]
    Subscription(Arc<Subscription>),
    /// An outside call or an approval's outcome.
    #[serde(rename = "r")]
    Request(Arc<RequestRecord>),
    /// A shared key.
    #[serde(rename = "k")]
    Key(Arc<SharedKey>),
    /// The last version given to any shared key.
    #[serde(rename = "v")]
    KeyVersion(u64),
    /// An agent type.
    #[serde(rename = "y")]
    Type(Arc<crate::AgentType>),
    /// A finished turn.
    #[serde(rename = "n")]
    Turn(Arc<TurnRecord>),
    /// Archived turns.
    #[serde(rename = "h")]
    TurnArchive(Arc<TurnArchive>),
    /// The ID of a key that encrypts masked values, which servers must therefore keep.
    #[serde(rename = "e")]
    SealingKey(u64),
    /// Unfinished work outside Prism. Needs data format 5.
    #[serde(rename = "o")]
    OutsideWork(Arc<crate::OutsideWork>),
}

/// Identifies a [`Record`], and prints as its store key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordKey {
    /// An agent.
    Agent(AgentId),
    /// A step, by name.
    Step(AgentId, Text),
    /// A stash, by fiber.
    Stash(AgentId, Text),
    /// A message, by id.
    Message(AgentId, u64),
    /// A timer, by name.
    Timer(AgentId, Text),
    /// A subscription, by topic.
    Subscription(AgentId, Text),
    /// A request, by id.
    Request(AgentId, Id),
    /// A shared key, by namespace and name.
    Key(Name, Text),
    /// The version counter.
    KeyVersion,
    /// An agent type, by namespace and name.
    Type(Name, Name),
    /// A finished turn, by number.
    Turn(AgentId, u64),
    /// Archived turns, by the number of the first.
    TurnArchive(AgentId, u64),
    /// An encryption key, by ID.
    SealingKey(u64),
    /// Outside work, by key.
    OutsideWork(AgentId, Text),
}

impl AgentChange {
    /// The record that is written or deleted.
    pub fn key(&self) -> Option<RecordKey> {
        match self {
            Self::Put(record) => Some(record.key()),
            Self::Remove(key) => Some(key.clone()),
            _ => None,
        }
    }
}

impl RecordKey {
    /// The agent that the record belongs to.
    pub fn agent(&self) -> Option<AgentId> {
        match self {
            Self::Agent(id)
            | Self::Step(id, _)
            | Self::Stash(id, _)
            | Self::Message(id, _)
            | Self::Timer(id, _)
            | Self::Subscription(id, _)
            | Self::OutsideWork(id, _)
            | Self::Turn(id, _)
            | Self::TurnArchive(id, _)
            | Self::Request(id, _) => Some(*id),
            Self::Key(..) | Self::KeyVersion | Self::Type(..) | Self::SealingKey(_) => None,
        }
    }
}

impl fmt::Display for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(STORE_PREFIX)?;
        match self {
            Self::Agent(id) => write!(f, "{id}"),
            Self::Step(id, name) => write!(f, "{id}/s/{name}"),
            Self::Stash(id, fiber) => write!(f, "{id}/f/{fiber}"),
            Self::Message(id, number) => write!(f, "{id}/m/{number:016x}"),
            Self::Timer(id, name) => write!(f, "{id}/t/{name}"),
            Self::Subscription(id, topic) => write!(f, "{id}/u/{topic}"),
            Self::OutsideWork(id, key) => write!(f, "{id}/o/{key}"),
            Self::Request(id, request) => write!(f, "{id}/r/{request}"),
            Self::Key(namespace, key) => write!(f, "keys/{namespace}/{key}"),
            Self::Turn(id, number) => write!(f, "{id}/n/{number:016x}"),
            Self::TurnArchive(id, first) => write!(f, "{id}/h/{first:016x}"),
            Self::SealingKey(key) => write!(f, "sealing-keys/{key:016x}"),
            Self::KeyVersion => f.write_str("key-version"),
            Self::Type(namespace, name) => write!(f, "types/{namespace}/{name}"),
        }
    }
}

impl Record {
    /// The record's key.
    pub fn key(&self) -> RecordKey {
        match self {
            Self::Agent(r) => RecordKey::Agent(r.id),
            Self::Step(r) => RecordKey::Step(r.agent, r.name.clone()),
            Self::Stash(r) => RecordKey::Stash(r.agent, r.fiber.clone()),
            Self::Message(r) => RecordKey::Message(r.agent, r.id),
            Self::Timer(r) => RecordKey::Timer(r.agent, r.name.clone()),
            Self::Subscription(r) => RecordKey::Subscription(r.agent, r.topic.clone()),
            Self::OutsideWork(r) => RecordKey::OutsideWork(r.agent, r.key.clone()),
            Self::Request(r) => RecordKey::Request(r.agent, r.id),
            Self::Key(r) => RecordKey::Key(r.namespace.clone(), r.key.clone()),
            Self::KeyVersion(_) => RecordKey::KeyVersion,
            Self::Turn(r) => RecordKey::Turn(r.message.agent, r.number),
            Self::TurnArchive(r) => RecordKey::TurnArchive(r.agent, r.first),
            Self::SealingKey(key) => RecordKey::SealingKey(*key),
            Self::Type(r) => RecordKey::Type(r.namespace.clone(), r.name.clone()),
        }
    }

    /// The JSON values in the record.
    pub fn payloads(&self) -> impl Iterator<Item = &Payload> {
        let one = |payload| [payload, None, None, None];
        let payloads = match self {
            Self::Agent(r) => [
                r.input.as_deref(),
                r.methods.as_deref(),
                r.result.as_deref(),
                r.pending_upgrade().and_then(|it| it.methods.as_ref()),
            ],
            Self::Step(r) => one(match r.wait.as_deref() {
                Some(StepWait::Approval { details, .. }) => details.as_ref(),
                _ => r.result.as_ref().and_then(StepResult::payload),
            }),
            Self::Message(r) => one(Some(&r.body)),
            Self::Request(r) => one(r.outcome.iter().flatten().find_map(StepResult::payload)),
            Self::Key(r) => one(Some(&r.value)),
            _ => one(None),
        };
        let lists = match self {
            Self::Agent(r) => r.past_programs().flat_map(|it| &it.methods).collect(),
            Self::Type(r) => r.payloads().collect(),
            Self::Stash(r) => r.payloads().collect(),
            Self::Turn(r) => r.payloads().collect(),
            _ => Vec::new(),
        };
        payloads.into_iter().flatten().chain(lists)
    }

    /// Estimates the record's size in memory.
    pub(crate) fn weight(&self) -> u64 {
        let result_text = |result: &StepResult| match result {
            StepResult::Approval(answer) => answer.comment.as_deref().map_or(0, str::len),
            _ => 0,
        };
        let text = match self {
            Self::Agent(r) => r
                .entry
                .iter()
                .flat_map(|entry| &entry.command)
                .map(|word| word.len() + size_of::<String>())
                .chain(r.warnings().iter().map(|warning| warning.len()))
                .chain(
                    r.queries
                        .iter()
                        .flat_map(|all| all.iter().map(|it| it.len())),
                )
                .sum(),
            Self::Step(r) => {
                r.name.len()
                    + r.preview.as_deref().map_or(0, str::len)
                    + match (r.wait.as_deref(), &r.error) {
                        (Some(StepWait::Approval { prompt, .. }), _) => prompt.len(),
                        (_, Some(error)) => error.message.len(),
                        _ => r.result.as_ref().map_or(0, result_text),
                    }
            }
            Self::Turn(r) => {
                (r.steps.len() + r.point.as_ref().map_or(0, |it| it.steps.len())) * 512
            }
            Self::OutsideWork(r) => r.description.len() + r.note.len() + r.fiber.len(),
            Self::TurnArchive(r) => size_of_val(&*r.tasks),
            Self::Request(r) => match &r.outcome {
                Some(Ok(result)) => result_text(result),
                Some(Err(error)) => error.message.len(),
                None => 0,
            },
            _ => 0,
        };
        let inline: usize = self
            .payloads()
            .filter_map(Payload::inline)
            .map(str::len)
            .sum();
        (512 + text + inline) as u64
    }
}
