//! Makes a transfer's new copy the current one, and binds the data's users to its node.

use std::collections::BTreeMap;

use prism_types::{Bytes, NodeId, Reason, Rejection, WorkloadId};

use super::users::UserIndex;
use super::{Transfer, wrong_state};
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::volumes::decide::set_state;
use crate::workloads::decide::replica;
use crate::{
    DataSubject, InstanceRecord, OperationRecord, State, VolumeRecord, VolumeState, WorkloadRecord,
};

impl State {
    /// Whether the target has reported the new copies. Until then, an earlier report could still
    /// arrive and mark them as lost.
    pub fn has_installed(&self, subjects: &[DataSubject], transfer: &Transfer) -> bool {
        let Some(node) = self.online_node(transfer.target) else {
            return false;
        };
        subjects.iter().all(|subject| match subject {
            DataSubject::Volume(key) => self.volume_on(key, transfer.target).is_some_and(|it| {
                it.is_present() && !it.removing && it.generation == transfer.generation
            }),
            DataSubject::Replica {
                namespace,
                workload,
                slot,
            } => {
                let id = self.workload_named(namespace, workload).map(|it| it.id);
                node.record()
                    .offers
                    .storage
                    .disks
                    .iter()
                    .any(|it| Some(it.workload) == id && it.slot == *slot)
            }
            _ => true,
        })
    }

    pub(crate) fn is_installing(&self, copy: &VolumeRecord) -> bool {
        let operations = self.operations_on(&DataSubject::Volume(copy.key.clone()));
        operations
            .filter_map(|it| it.transfer.as_ref())
            .any(|it| it.target == copy.node && it.generation == copy.generation)
    }
}

fn volume_keys(record: &OperationRecord) -> impl Iterator<Item = &String> {
    record.subjects.iter().filter_map(|it| match it {
        DataSubject::Volume(key) => Some(key),
        _ => None,
    })
}

/// Marks the coming copies as outdated, so that only the switch can put them into use.
pub(super) fn expect_copies(
    d: &mut ChangeBuilder<'_>,
    record: &OperationRecord,
    transfer: &Transfer,
) -> Result<(), Rejection> {
    let node = d.require_node(transfer.target)?.record();
    for key in volume_keys(record).filter(|_| transfer.former_node().is_some()) {
        let mut copy = VolumeRecord::new(key, node, Bytes(0), d.now);
        copy.generation = transfer.generation;
        set_state(d, &copy, VolumeState::Abandoned);
    }
    Ok(())
}

pub(super) fn apply(
    d: &mut ChangeBuilder<'_>,
    record: &OperationRecord,
    transfer: &Transfer,
) -> Result<(), Rejection> {
    let state = d.state;
    if !state.has_installed(&record.subjects, transfer) {
        return Err(wrong_state(
            "the node has not reported the new copy".to_owned(),
        ));
    }
    switch_volumes(d, record, transfer)?;
    bind_slots(d, &record.subjects, transfer.target);
    let Some(source) = transfer.former_node() else {
        return Ok(());
    };
    let active = state
        .node(source)
        .into_iter()
        .flat_map(|it| state.instances_on(it));
    let kept = state
        .instances_kept(source)
        .filter_map(|id| state.instance(id));
    let users = active
        .chain(kept)
        .chain(state.instances_pending())
        .filter(|it| state.is_transfer_user(record, it));
    for user in BTreeMap::from_iter(users.map(|it| (it.id, it))).into_values() {
        let files = DataSubject::Sandbox {
            namespace: user.spec.namespace.clone(),
            id: user.id,
        };
        if record.subjects.contains(&files) {
            let moved = InstanceRecord {
                node: Some(transfer.target),
                ..user.clone()
            };
            // A handshake since the install would have marked the new copy for expiry.
            instance::send_order(d, &moved);
            instance::store(d, moved);
        } else if user.is_workload() && (!user.state.is_final() || user.is_evicted()) {
            // A program that exited by itself keeps its record, so that it does not run again.
            replica::delete(
                d,
                user.id,
                Some(Reason::Cancelled),
                "its data is now on another node",
            )?;
        }
    }
    Ok(())
}

fn switch_volumes(
    d: &mut ChangeBuilder<'_>,
    record: &OperationRecord,
    transfer: &Transfer,
) -> Result<(), Rejection> {
    let state = d.state;
    let mut target = d.require_node(transfer.target)?.record().clone();
    let mut source = transfer
        .former_node()
        .and_then(|id| state.node(id))
        .map(|it| it.record().clone());
    for copy in volume_keys(record).flat_map(|key| state.volume_copies(key)) {
        if copy.node == target.id {
            target.offers.replaced_volumes.remove(&copy.key);
            target
                .offers
                .managed_volumes
                .insert(copy.key.clone(), copy.size);
            set_state(d, copy, VolumeState::Available);
        } else if copy.is_rolled_back() {
            set_state(d, copy, VolumeState::Replaced);
        } else if copy.is_lost() {
            set_state(d, copy, VolumeState::Abandoned);
        } else if let Some(source) = source.as_mut().filter(|it| it.id == copy.node) {
            source.offers.managed_volumes.remove(&copy.key);
            source.offers.replaced_volumes.insert(copy.key.clone());
            set_state(d, copy, VolumeState::Replaced);
        }
    }
    for node in source.into_iter().chain([target]) {
        d.put_node(node);
    }
    Ok(())
}

/// Also stores unchanged workloads, which makes their controllers notice that lost data is back.
pub(super) fn bind_slots(d: &mut ChangeBuilder<'_>, subjects: &[DataSubject], target: NodeId) {
    let state = d.state;
    let index = UserIndex::new(state, false);
    let mut changed = BTreeMap::<WorkloadId, WorkloadRecord>::new();
    let is_here = |it: &DataSubject| {
        subjects.contains(it) || state.last_data_node(it).is_none_or(|node| node == target)
    };
    for user in index.group(subjects).users {
        let Some((old, slot)) = user.slot else {
            continue;
        };
        let new = changed.entry(old.id).or_insert_with(|| old.clone());
        if user
            .data
            .iter()
            .any(|it| matches!(it, DataSubject::Replica { .. }) && subjects.contains(it))
        {
            new.lost_slots.remove(&slot);
        }
        // A slot that still has lost data stays unbound, because that data may return elsewhere.
        if !old.policy.per_node
            && !new.lost_slots.contains_key(&slot)
            && user.spec.is_some_and(|it| it.has_node_data())
            && user.data.iter().all(is_here)
        {
            new.data_nodes.insert(slot, target);
        }
    }
    for workload in changed.into_values() {
        crate::workloads::decide::store(d, workload);
    }
}
