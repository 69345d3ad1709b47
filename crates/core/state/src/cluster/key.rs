//! The store keys of nodes, members and the whole cluster.

use prism_types::{Id, NodeId};

use crate::DenyTarget;

pub(crate) const META: &str = "meta";

pub(crate) const GOSSIP: &str = "gossip";

pub(crate) const RETENTION: &str = "retention";

pub(crate) const HISTORY: &str = "history";

pub(crate) const ROTATION: &str = "rotation/root";

pub(crate) fn node(id: NodeId) -> String {
    format!("nodes/{id}")
}

pub(crate) fn member(id: NodeId) -> String {
    format!("members/{id}")
}

pub(crate) fn server(id: NodeId) -> String {
    format!("servers/{id}")
}

pub(crate) fn denied(target: DenyTarget) -> String {
    match target {
        DenyTarget::Node(id) => format!("denied/node-{id}"),
        DenyTarget::Certificate(sha) => {
            let hex = hex::encode(sha);
            format!("denied/certificate-{hex}")
        }
    }
}

pub(crate) fn removed(id: Id) -> String {
    format!("removed/{id}")
}

/// Key of the summary of older events. Decode its value with [`crate::decode_history`].
pub fn history_key() -> &'static str {
    HISTORY
}

pub(crate) fn idempotency(key: &str) -> String {
    format!("keys/{key}")
}

/// Key of the cluster metadata. Decode its value with [`crate::decode_meta`].
pub fn meta_key() -> &'static str {
    META
}

/// Key of an event; its value is read with [`crate::decode_event`].
pub fn event_key(seq: u64) -> String {
    format!("events/{seq:016x}")
}

/// Key prefix of all events.
pub fn events_prefix() -> &'static str {
    "events/"
}

/// A digest, because a subject is free text.
pub(crate) fn condition(key: &prism_types::ConditionKey) -> String {
    use sha2::{Digest, Sha256};
    let [namespace, node] =
        [&key.namespace, &key.node].map(|name| name.as_ref().map_or("", |name| name.as_str()));
    let text = format!("{}\n{namespace}\n{node}\n{}", key.kind, key.subject);
    format!("conditions/{}", hex::encode(Sha256::digest(text)))
}
