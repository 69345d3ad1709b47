//! Changes to the records of nodes, members and the whole cluster, and their encoding.

use std::sync::Arc;

use prism_types::{Id, NodeId};

use super::codec::{encode_event, pack_node};
use super::history::checksum;
use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, pack, pack_compatible, pack_v2, put};
use crate::{
    DeniedRecord, DenyTarget, EventRecord, GossipRecord, KeyRecord, KeyValue, MemberRecord,
    MetaRecord, NodeRecord, RotationRecord, ServerRecord, State,
};

/// A change to the records of nodes, members and the whole cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum ClusterChange {
    /// Later changes use [`crate::DataFormat::Named`]. It has no key; a [`crate::ClusterChange::Meta`] follows.
    FormatUpgraded,
    /// `meta`.
    Meta(MetaRecord),
    /// `nodes/ID`.
    Node(Arc<NodeRecord>),
    /// `nodes/ID` removed.
    NodeRemoved(NodeId),
    /// `members/ID`.
    Member(MemberRecord),
    /// `members/ID` removed.
    MemberRemoved(NodeId),
    /// `servers/ID`.
    Server(ServerRecord),
    /// `denied/WHOM`.
    Denied(DeniedRecord),
    /// `denied/WHOM` removed.
    DeniedRemoved(DenyTarget),
    /// `rotation/root`.
    Rotation(Box<RotationRecord>),
    /// `gossip`.
    Gossip(GossipRecord),
    /// `conditions/DIGEST`.
    Condition(Box<crate::ConditionRecord>),
    /// `conditions/DIGEST` removed.
    ConditionRemoved(prism_types::ConditionKey),
    /// `keys/KEY`.
    Key(Arc<str>, KeyRecord),
    /// `keys/KEY` removed.
    KeyRemoved(Arc<str>),
    /// `events/SEQ`; not kept in memory.
    Event(EventRecord),
    /// `events/SEQ` removed, for each sequence number in order.
    EventsRemoved(Vec<u64>),
    /// `history`.
    History(crate::HistoryRecord),
    /// `retention`.
    Retention(crate::RetentionRecord),
    /// `removed/ID`.
    Removed(crate::RemovedRecord),
    /// `removed/ID` removed.
    RemovedForgotten(Id),
}

impl AreaChange for ClusterChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::FormatUpgraded => state.meta.data_format = crate::DataFormat::Named,
            Self::Meta(meta) => state.meta = meta.clone(),
            Self::Node(record) => {
                state.put_node(record);
                state.derive_volumes(record.id);
            }
            Self::NodeRemoved(id) => {
                if let Some(node) = state.nodes.remove(id) {
                    state.index.cluster.draining.remove(id);
                    state.index.cluster.node_by_no.remove(&node.record.no);
                    state.derive_volumes(*id);
                    state.index.cluster.node_by_name.remove(&node.record.name);
                }
            }
            Self::Member(record) => state.put_member(record),
            Self::MemberRemoved(id) => state.take_member(*id),
            Self::Server(record) => {
                state.servers.insert(record.id, record.clone());
            }
            Self::Denied(record) => {
                state.denied.insert(record.whom, record.clone());
            }
            Self::DeniedRemoved(target) => {
                state.denied.remove(target);
            }
            Self::Rotation(record) => state.rotation = Some((**record).clone()),
            Self::Gossip(record) => state.gossip = Some(record.clone()),
            Self::Condition(record) => {
                let key = record.condition.key.clone();
                state.conditions.insert(key, (**record).clone());
            }
            Self::ConditionRemoved(key) => {
                state.conditions.remove(key);
            }
            Self::Key(key, record) => state.put_key(key, record),
            Self::KeyRemoved(key) => state.take_key(key),
            Self::Event(event) => {
                let format = state.data_format();
                let sum = || checksum(&encode_event(event, format));
                state.index.cluster.events.add(event, sum);
            }
            Self::EventsRemoved(seqs) => state.index.cluster.events.remove(seqs),
            Self::History(record) => state.history = record.clone(),
            Self::Retention(record) => state.retention = Some(*record),
            Self::Removed(record) => state.put_removed(record),
            Self::RemovedForgotten(id) => state.take_removed(*id),
        }
    }

    fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::FormatUpgraded => Vec::new(),
            Self::Meta(r) => put(key::META.to_owned(), format.encode(r, pack_v2)),
            Self::Node(r) => put(key::node(r.id), format.encode(&**r, pack_node)),
            Self::NodeRemoved(id) => delete(key::node(*id)),
            Self::Member(r) => put(key::member(r.id), format.encode(r, pack)),
            Self::MemberRemoved(id) => delete(key::member(*id)),
            Self::Server(r) => put(key::server(r.id), format.encode(r, pack)),
            Self::Denied(r) => put(key::denied(r.whom), format.encode(r, pack)),
            Self::DeniedRemoved(target) => delete(key::denied(*target)),
            Self::Rotation(r) => put(
                key::ROTATION.to_owned(),
                format.encode(&**r, |r| pack_compatible(r, 1, !r.earlier.is_empty())),
            ),
            Self::Gossip(r) => put(key::GOSSIP.to_owned(), format.encode(r, pack)),
            Self::Condition(r) => put(key::condition(&r.condition.key), format.encode(&**r, pack)),
            Self::ConditionRemoved(k) => delete(key::condition(k)),
            Self::Key(k, r) => put(key::idempotency(k), format.encode(r, pack)),
            Self::KeyRemoved(k) => delete(key::idempotency(k)),
            Self::Event(r) => put(key::event_key(r.seq), encode_event(r, format)),
            Self::History(r) => put(key::HISTORY.to_owned(), format.encode(r, pack)),
            Self::Retention(r) => put(key::RETENTION.to_owned(), format.encode(r, pack)),
            Self::Removed(r) => put(key::removed(r.id), format.encode(r, pack)),
            Self::RemovedForgotten(id) => delete(key::removed(*id)),
            Self::EventsRemoved(seqs) => seqs
                .iter()
                .map(|seq| (key::event_key(*seq).into_bytes(), None))
                .collect(),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Meta(_) => Some(key::META.to_owned()),
            Self::Rotation(_) => Some(key::ROTATION.to_owned()),
            Self::Node(r) => Some(key::node(r.id)),
            _ => None,
        }
    }
}
