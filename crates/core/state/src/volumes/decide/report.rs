//! Reconciles the managed volumes that a node reports at registration with the stored records, to
//! detect lost, recovered, rolled-back and outdated copies.

use std::collections::BTreeSet;

use prism_spec::{image_volume_slot, is_image_volume_of};
use prism_types::{Id, InstanceId, JobId, NodeId, NodeNo};

use super::rollback::hold_if_older;
use super::{delete_record, emit, image_volume_users, mark_lost, set_state, store};
use crate::decide::draft::ChangeBuilder;
use crate::transfers::forgotten;
use crate::{
    Change, ClusterChange, DataSubject, NodeRecord, Registration, State, VolumeRecord, VolumeState,
};

/// Updates the volume records, and leaves only usable volumes in `node.offers.managed_volumes`.
pub(crate) fn node_registered(d: &mut ChangeBuilder<'_>, node: &mut NodeRecord) {
    let state = d.state;
    let mut former_ids = BTreeSet::from([node.id]);
    node.offers.replaced_volumes.clear();
    if state.stores_volumes() && node.pool.is_none() {
        // If this node reuses the name of a removed server, the same command also removes that
        // server's old node record.
        let removed_node = d.changes.iter().find_map(|change| match change {
            Change::Cluster(ClusterChange::NodeRemoved(id)) => Some(*id),
            _ => None,
        });
        record_missing(d, node);
        let mut moved_here = Vec::new();
        for (key, size) in std::mem::take(&mut node.offers.managed_volumes) {
            let mut new = VolumeRecord::new(&key, node, size, d.now);
            let old = state.volume_on(&key, node.id);
            match old.filter(|old| old.is_present()) {
                _ if state.is_from_forgotten_transfer(&new) => {
                    let description = "is newer than the cluster's records, and is used again";
                    emit(d, &new, "volume.recovered", description);
                    moved_here.push(DataSubject::Volume(key.clone()));
                }
                Some(old) => record_known_copy(d, &mut new, old),
                None => former_ids.extend(record_new_copy(d, &mut new, removed_node)),
            }
            if new.is_available() {
                node.offers.managed_volumes.insert(key, size);
            } else {
                node.offers.replaced_volumes.insert(key);
            }
            if old != Some(&new) {
                store(d, new);
            }
        }
        if !moved_here.is_empty() {
            forgotten::complete(d, &moved_here, node.id);
        }
    }
    crate::workloads::decide::lost_slots::node_registered(d, node, &former_ids);
}

fn record_known_copy(d: &mut ChangeBuilder<'_>, new: &mut VolumeRecord, old: &VolumeRecord) {
    (new.state, new.since, new.removing) = (old.state, old.since, old.removing);
    // A volume that was being removed may have been created again since the last report.
    if old.is_available() && !old.removing {
        hold_if_older(d, new, old);
    } else if old.is_rolled_back() && !hold_if_older(d, new, old) {
        (new.state, new.since) = (VolumeState::Available, d.now);
        emit(d, new, "volume.recovered", "is available again");
    }
}

fn record_missing(d: &mut ChangeBuilder<'_>, node: &NodeRecord) {
    let state = d.state;
    for volume in state.volumes_on(node.id).filter(|it| it.is_present()) {
        if node.offers.managed_volumes.contains_key(&volume.key) {
            continue;
        }
        if volume.removing || node.offers.volumes_in_cache || has_finished_owner(state, volume) {
            delete_record(d, volume);
        } else if volume.state != VolumeState::Replaced {
            mark_lost(d, volume, "the node no longer has its files");
        } else {
            set_state(d, volume, VolumeState::Abandoned);
        }
    }
}

/// Whether the volume belongs to a finished job or sandbox. Nodes delete such volumes on their own,
/// so their absence is not a loss.
fn has_finished_owner(state: &State, volume: &VolumeRecord) -> bool {
    let Some(id) = volume.owner().and_then(|id| id.parse::<Id>().ok()) else {
        return false;
    };
    let (job, sandbox) = (state.job(JobId(id)), state.instance(InstanceId(id)));
    job.is_none_or(|job| job.record().state.is_final())
        && sandbox.is_none_or(|it| it.is_deleted() || !it.holds_name())
}

/// Sets the state of a newly reported copy. If it recovers a volume that a node of the same name
/// lost, returns that node's ID.
fn record_new_copy(
    d: &mut ChangeBuilder<'_>,
    new: &mut VolumeRecord,
    removed_node: Option<NodeId>,
) -> Option<NodeId> {
    let state = d.state;
    let copies = state.volumes.copies(&new.key);
    let is_lost = |it: &VolumeRecord| match it.state {
        VolumeState::Lost => true,
        VolumeState::Available | VolumeState::RolledBack => Some(it.node) == removed_node,
        VolumeState::Replaced | VolumeState::Abandoned => false,
    };
    // A node that joins again under a new ID usually keeps its name.
    let previous = state.volumes.get(&new.key, new.node).or_else(|| {
        let same_node_name = copies.iter().filter(|it| it.node_name == new.node_name);
        same_node_name.max_by_key(|it| it.since)
    });
    let has_available_copy = copies
        .iter()
        .any(|it| (it.is_available() || it.is_rolled_back()) && !is_lost(it));
    let latest_loss = copies
        .iter()
        .filter(|it| is_lost(it))
        .max_by_key(|it| it.since);
    let recovered = match previous {
        Some(previous) => is_lost(previous).then_some(previous),
        None => latest_loss.filter(|_| !has_available_copy),
    };
    if let Some(lost) =
        recovered.filter(|it| it.node == new.node || it.generation <= new.generation)
    {
        if lost.node != new.node {
            delete_record(d, lost);
        }
        if !hold_if_older(d, new, lost) {
            emit(d, new, "volume.recovered", "is available again");
        }
        return previous.map(|previous| previous.node);
    }
    if (has_available_copy || latest_loss.is_some())
        && !belongs_to_moved_slot(state, new, previous.is_some())
    {
        new.state = VolumeState::Replaced;
        let description = "was replaced while it was away; this old copy is kept but not used";
        if !state.is_installing(new) {
            emit(d, new, "volume.replaced", description);
        }
    }
    None
}

/// Whether the node has just created this image volume, for a replica slot that has moved here and
/// left a copy on another node.
fn belongs_to_moved_slot(state: &State, new: &VolumeRecord, had_copy: bool) -> bool {
    image_volume_slot(new.name()).is_some()
        && new.generation == 0
        && state.node(new.node).is_some()
        && (!had_copy || !image_volume_users(state, &new.key, new.node).is_empty())
}

/// The previous number of a rejoining node, if it must be reused: the image volumes of a `per_node`
/// workload are named after the node's number.
pub(crate) fn former_number(state: &State, node: &Registration) -> Option<NodeNo> {
    let copies = node
        .offers
        .managed_volumes
        .keys()
        .flat_map(|key| state.volume_copies(key));
    copies.filter(|copy| copy.is_lost()).find_map(|copy| {
        let no = NodeNo(image_volume_slot(copy.name())?);
        let is_free = no.0 < state.meta.next_node && state.node_id(no).is_none();
        let mut per_node = state
            .workloads()
            .filter(|it| it.policy.per_node && it.namespace.as_str() == copy.namespace());
        (is_free && per_node.any(|it| is_image_volume_of(&it.name, copy.name()))).then_some(no)
    })
}
