//! The layout of the agents' cold keys, which is part of the data format. Each function returns the
//! prefix of one range, and its comment gives the rest of the key.

use prism_types::{AgentId, Name};
use serde::Serialize;

use crate::{AgentClass, Digest};

/// The start of every key that cold agents contribute.
pub const COLD_AGENT_KEYS_PREFIX: &str = "cold/agent";
/// Followed by an agent's ID. The value is the list of the agent's records.
pub const COLD_RECORD_PREFIX: &str = "cold/agent/";
/// Followed by the time of an agent's earliest deadline, and its ID.
pub(crate) const DEADLINES: &str = "cold/agent-d/";
/// Totals, followed by a state.
pub(crate) const STATES: &str = "cold/agent-states/";
/// Totals, followed by a namespace, a slash and a state.
pub(crate) const NAMESPACES: &str = "cold/agent-namespaces/";
/// Totals of the references to blobs, followed by a namespace.
pub(crate) const BLOB_COUNTS: &str = "cold/agent-blobs/";
/// Totals of the saved directories' bytes, followed by a namespace.
pub(crate) const DIRECTORY_BYTES: &str = "cold/agent-bytes/";
/// Totals of the bytes of archived fork points, followed by a namespace.
pub(crate) const POINT_BYTES: &str = "cold/agent-points/";
/// Totals of the agents that keep a program for their fork points, followed by its digest.
pub(crate) const PAST_PROGRAMS: &str = "cold/agent-past/";
/// Totals of the agents under [`halted`], followed by a namespace.
pub(crate) const HALTED_COUNTS: &str = "cold/agent-halted/";
/// See [`class_members`].
pub(crate) const MEMBERS: &str = "cold/agent-p/";
/// See [`classes`].
pub(crate) const CLASSES: &str = "cold/agent-classes/";
/// The width of a time in a key.
pub(crate) const TIME_DIGITS: usize = 16;

/// The agent's name. The value is its ID.
pub(crate) fn names(namespace: &Name) -> String {
    format!("cold/agent-n/{namespace}/")
}

/// Like [`DEADLINES`], for one namespace. Ticks read these keys while another namespace has a backlog.
pub(crate) fn deadlines(namespace: &Name) -> String {
    format!("cold/agent-e/{namespace}/")
}

/// The child's ID.
pub(crate) fn children(parent: AgentId) -> String {
    format!("cold/agent-c/{parent}")
}

/// The ID of a top-level fork.
pub(crate) fn forks(family: AgentId) -> String {
    format!("cold/agent-k/{family}")
}

/// The finish time and ID of a top-level agent.
pub(crate) fn finished(namespace: &Name) -> String {
    format!("cold/agent-f/{namespace}/")
}

/// The ID of an agent that has failed or reached its budget.
pub(crate) fn halted(namespace: &Name) -> String {
    format!("cold/agent-h/{namespace}/")
}

/// The subscriber's ID.
pub(crate) fn subscribers(namespace: &Name, topic: &str) -> String {
    format!("cold/agent-t/{namespace}/{topic}\0")
}

/// The watcher's ID. The value is the number of its steps that watch the key.
pub(crate) fn watchers(namespace: &Name, key: &str) -> String {
    format!("cold/agent-w/{namespace}/{key}\0")
}

/// Totals: a blob's digest, a letter for its kind, and its size. Agents often share a blob.
pub(crate) fn blobs(namespace: &Name) -> String {
    format!("cold/agent-b/{namespace}/")
}

/// The agent's ID. The value is its name.
pub(crate) fn class_members(class: &AgentClass) -> String {
    let digest = Digest::of(json(class).as_bytes()).to_string();
    format!("{MEMBERS}{digest:.24}")
}

/// Totals: an [`AgentClass`] as JSON.
pub(crate) fn classes(program: &Digest) -> String {
    format!("{CLASSES}{program}")
}

/// Totals: a [`crate::types::MemberStanding`] as JSON.
pub(crate) fn standings(of: AgentId) -> String {
    format!("cold/agent-types/{of}")
}

/// The text of a value that is part of a key.
pub(crate) fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the parts of keys are plain structs")
}
