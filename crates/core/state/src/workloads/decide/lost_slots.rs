//! Tracks the slots that have lost VM disks, host paths or offered volumes.

use std::collections::BTreeSet;

use prism_types::{Name, NodeId, VolumeAccess, WorkloadId};

use crate::backups::decide::catalog::mark_disks_final;
use crate::decide::draft::ChangeBuilder;
use crate::{LostSlot, NodeRecord, WorkloadRecord, WorkloadSlot};

/// Unbinds the slots of a removed node. Their lost data keeps them from starting elsewhere.
pub(crate) fn node_removed(d: &mut ChangeBuilder<'_>, node: &NodeRecord) {
    let (state, disks) = (d.state, slots_with_disks(node));
    let is_writable = |name: &Name| node.offers.volumes.get(name) != Some(&VolumeAccess::ReadOnly);
    for old in state.workloads_with_data_on(node.id) {
        let spec = state.workload_spec(old.id);
        let data = spec.and_then(|spec| spec.unmanaged_data(is_writable));
        let mut new = old.clone();
        for (slot, _) in old.data_nodes.iter().filter(|(_, on)| **on == node.id) {
            new.data_nodes.remove(slot);
            if data.is_some() {
                lose(&mut new, *slot, node, disks.contains(&(old.id, *slot)));
            }
        }
        let message = format!(
            "node {} was removed with the data of its replicas",
            node.name
        );
        super::emit(d, old, "workload.updated", &message);
        super::store(d, new);
    }
}

/// Binds the slots whose data is back, and marks those whose disks have disappeared. `ids` has the
/// node's present and former IDs.
pub(crate) fn node_registered(
    d: &mut ChangeBuilder<'_>,
    node: &NodeRecord,
    ids: &BTreeSet<NodeId>,
) {
    let (state, disks) = (d.state, slots_with_disks(node));
    let before = state
        .node(node.id)
        .map(|old| slots_with_disks(old.record()));
    if ids.len() == 1 && before.as_ref() == Some(&disks) {
        return;
    }
    let missing = &before.unwrap_or_default() - &disks;
    for old in state.workloads().filter(|it| !it.deleting) {
        let mut gone = missing.range((old.id, 0)..=(old.id, u32::MAX)).peekable();
        if old.lost_slots.is_empty() && gone.peek().is_none() {
            continue;
        }
        let old = latest(d, old).clone();
        let mut new = old.clone();
        for (_, slot) in gone.filter(|(_, slot)| old.data_nodes.get(slot) == Some(&node.id)) {
            lose(&mut new, *slot, node, true);
            let message = format!(
                "node {} no longer has the disks of replica {slot}",
                node.name
            );
            super::emit(d, &old, "workload.updated", &message);
        }
        for (slot, lost) in &old.lost_slots {
            let is_same_node = ids.contains(&lost.node);
            let is_back = match lost.had_disks {
                // Another node of the cluster may have outdated disks of a slot that has moved.
                true => {
                    disks.contains(&(old.id, *slot))
                        && (is_same_node || state.node(node.id).is_none())
                }
                false => is_same_node,
            };
            if is_back {
                new.lost_slots.remove(slot);
                if state
                    .workload_spec(old.id)
                    .is_some_and(|spec| spec.has_node_data())
                {
                    new.data_nodes.entry(*slot).or_insert(node.id);
                }
                let message = format!("the data of replica {slot} is back on node {}", node.name);
                super::emit(d, &old, "workload.updated", &message);
            }
        }
        if new != old {
            super::store(d, new);
        }
    }
}

/// The same decision may already have changed the workload, by removing another node.
fn latest<'a>(d: &'a ChangeBuilder<'_>, stored: &'a WorkloadRecord) -> &'a WorkloadRecord {
    let changed = d.changes.iter().rev().find_map(|change| match change {
        crate::Change::Workload(crate::WorkloadRecordChange::Put(record))
            if record.id == stored.id =>
        {
            Some(&**record)
        }
        _ => None,
    });
    changed.unwrap_or(stored)
}

/// Lets slots start without their lost data.
pub(crate) fn abandon(d: &mut ChangeBuilder<'_>, id: WorkloadId, slots: &[u32]) {
    let state = d.state;
    let Some(old) = state.workload(id) else {
        return;
    };
    let mut new = old.clone();
    for slot in slots {
        if let Some(lost) = new.lost_slots.remove(slot) {
            d.changes.extend(mark_disks_final(state, old, *slot, *slot));
            let message = format!(
                "the data of replica {slot} on node {} was abandoned {}",
                lost.node_name,
                d.by_caller()
            );
            super::emit(d, old, "workload.updated", &message);
        }
    }
    if new != *old {
        super::store(d, new);
    }
}

fn lose(workload: &mut WorkloadRecord, slot: u32, node: &NodeRecord, had_disks: bool) {
    workload.lost_slots.entry(slot).or_insert_with(|| LostSlot {
        node: node.id,
        node_name: node.name.clone(),
        had_disks,
    });
}

fn slots_with_disks(node: &NodeRecord) -> BTreeSet<WorkloadSlot> {
    let disks = node.offers.storage.disks.iter();
    disks.map(|disk| (disk.workload, disk.slot)).collect()
}
