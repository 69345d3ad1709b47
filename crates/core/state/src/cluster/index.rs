//! The indexes of nodes, members and the whole cluster, and the code that keeps them current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{Id, Name, NodeId, NodeNo, TimeMs};

use super::node_failures;
use crate::state::remove_from;
use crate::{DrainStage, KeyRecord, MemberRecord, Node, NodeRecord, State};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClusterIndex {
    pub node_by_no: BTreeMap<NodeNo, NodeId>,
    pub node_by_name: BTreeMap<Name, NodeId>,
    /// Nodes that are draining.
    pub draining: BTreeSet<NodeId>,
    pub member_by_name: BTreeMap<Name, NodeId>,
    pub key_timer: BTreeSet<(TimeMs, Arc<str>)>,
    /// The idempotency keys of `key_timer`, grouped by caller.
    pub keys_by_caller: BTreeMap<Arc<str>, BTreeSet<(TimeMs, Arc<str>)>>,
    pub footprints: super::retention::Footprints,
    /// Tombstones of removed objects, by namespace.
    pub removed: BTreeMap<Name, BTreeSet<(TimeMs, Id)>>,
    pub events: super::history::EventRings,
}

impl State {
    #[inline(never)]
    pub(super) fn put_node(&mut self, record: &Arc<NodeRecord>) {
        self.index.cluster.node_by_no.insert(record.no, record.id);
        if record.drain.is_some_and(|d| d.phase != DrainStage::Done) {
            self.index.cluster.draining.insert(record.id);
        } else {
            self.index.cluster.draining.remove(&record.id);
        }
        match self.nodes.get_mut(&record.id) {
            Some(node) => {
                self.index.cluster.node_by_name.remove(&node.record.name);
                if node.record.cordoned && !record.cordoned {
                    node.failures = node_failures::NodeFailures::default();
                }
                node.record = Arc::clone(record);
            }
            None => {
                self.nodes.insert(record.id, Node::new(Arc::clone(record)));
            }
        }
        self.index
            .cluster
            .node_by_name
            .insert(record.name.clone(), record.id);
    }

    #[inline(never)]
    pub(super) fn put_member(&mut self, record: &MemberRecord) {
        if let Some(old) = self.members.insert(record.id, record.clone()) {
            self.index.cluster.member_by_name.remove(&old.name);
        }
        self.index
            .cluster
            .member_by_name
            .insert(record.name.clone(), record.id);
    }

    #[inline(never)]
    pub(super) fn take_member(&mut self, id: NodeId) {
        if let Some(old) = self.members.remove(&id) {
            self.index.cluster.member_by_name.remove(&old.name);
        }
    }

    #[inline(never)]
    pub(super) fn put_key(&mut self, key: &Arc<str>, record: &KeyRecord) {
        self.take_key(key);
        self.keys.insert(Arc::clone(key), record.clone());
        let entry = (record.expires, Arc::clone(key));
        let caller_keys = self.index.cluster.keys_by_caller.entry(caller_of(key));
        caller_keys.or_default().insert(entry.clone());
        self.index.cluster.key_timer.insert(entry);
    }

    #[inline(never)]
    pub(super) fn take_key(&mut self, key: &Arc<str>) {
        if let Some(old) = self.keys.remove(key) {
            let entry = (old.expires, Arc::clone(key));
            self.index.cluster.key_timer.remove(&entry);
            remove_from(
                &mut self.index.cluster.keys_by_caller,
                &caller_of(key),
                &entry,
            );
        }
    }
}

/// Extracts the caller from an idempotency key, which the gateway prefixes with `caller:`.
fn caller_of(key: &str) -> Arc<str> {
    key.split_once(':').map_or("", |(caller, _)| caller).into()
}
