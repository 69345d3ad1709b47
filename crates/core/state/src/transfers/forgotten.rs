//! Completes the transfers that the cluster no longer remembers, because its state has returned
//! from a disk snapshot. Otherwise the only current copy of a volume would count as an old one.

use std::collections::BTreeMap;

use prism_types::{NodeId, Reason};

use super::switch::bind_slots;
use crate::decide::draft::ChangeBuilder;
use crate::volumes::decide::set_state;
use crate::workloads::decide::replica;
use crate::{DataSubject, NodeRecord, State, VolumeRecord, VolumeState};

impl State {
    /// Whether a reported copy has a higher generation than any that the cluster has given out.
    /// An unknown node is not trusted, because it may come from a cluster that was since restored.
    pub(crate) fn is_from_forgotten_transfer(&self, copy: &VolumeRecord) -> bool {
        let known = self.volumes.copies(&copy.key);
        let is_in_use = |it: &VolumeRecord| it.is_available() || it.is_lost();
        let subject = DataSubject::Volume(copy.key.clone());
        known
            .iter()
            .all(|it| it.generation < copy.generation && !copy.is_behind(it))
            && known.iter().any(|it| it.node != copy.node && is_in_use(it))
            && !known.iter().any(|it| it.node == copy.node && is_in_use(it))
            && self.node(copy.node).is_some()
            && self.operations_on(&subject).all(|it| it.transfer.is_none())
    }
}

/// Makes `target` the node of these volumes and their users. Other copies stay as old ones.
pub(crate) fn complete(d: &mut ChangeBuilder<'_>, subjects: &[DataSubject], target: NodeId) {
    let (state, mut sources) = (d.state, BTreeMap::<NodeId, NodeRecord>::new());
    let copies = subjects.iter().filter_map(|it| match it {
        DataSubject::Volume(key) => Some(state.volume_copies(key)),
        _ => None,
    });
    for copy in copies.flatten().filter(|it| it.node != target) {
        match state.node(copy.node).filter(|_| copy.is_present()) {
            Some(node) => {
                let source = sources
                    .entry(copy.node)
                    .or_insert_with(|| node.record().clone());
                source.offers.managed_volumes.remove(&copy.key);
                source.offers.replaced_volumes.insert(copy.key.clone());
                set_state(d, copy, VolumeState::Replaced);
            }
            None => set_state(d, copy, VolumeState::Abandoned),
        }
    }
    bind_slots(d, subjects, target);
    let nodes = sources.keys().filter_map(|id| state.node(*id));
    let users = nodes
        .flat_map(|it| state.instances_on(it))
        .chain(state.instances_pending());
    for user in users.filter(|it| it.is_workload() && state.uses_any(it, subjects)) {
        let why = "its data is now on another node";
        let _fails_only_if_unknown = replica::delete(d, user.id, Some(Reason::Cancelled), why);
    }
    sources.into_values().for_each(|node| d.put_node(node));
}
