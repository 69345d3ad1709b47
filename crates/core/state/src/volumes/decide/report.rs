//! Compares the volumes that a node reports with their records.

use std::collections::BTreeSet;

use prism_spec::{image_volume_slot, is_image_volume_of};
use prism_types::{Id, InstanceId, JobId, NodeId, NodeNo};

use super::{emit, enter, forget, image_volume_users, lose, store};
use crate::decide::draft::ChangeBuilder;
use crate::{Change, ClusterChange, NodeRecord, Registration, State, VolumeRecord, VolumeState};

/// Updates the records, and leaves only the available volumes in the node's offers.
pub(crate) fn node_registered(d: &mut ChangeBuilder<'_>, node: &mut NodeRecord) {
    let state = d.state;
    let mut former_ids = BTreeSet::from([node.id]);
    node.offers.replaced_volumes.clear();
    if state.stores_volumes() && node.pool.is_none() {
        // A node that takes the name of a removed server removes its node in the same decision.
        let leaving = d.changes.iter().find_map(|change| match change {
            Change::Cluster(ClusterChange::NodeRemoved(id)) => Some(*id),
            _ => None,
        });
        record_missing(d, node);
        for (key, size) in std::mem::take(&mut node.offers.managed_volumes) {
            let mut new = VolumeRecord::new(&key, node, size, d.now);
            let old = state.volume_on(&key, node.id);
            match old.filter(|old| old.is_present()) {
                Some(old) => {
                    (new.state, new.since, new.removing) = (old.state, old.since, old.removing)
                }
                None => former_ids.extend(record_arrival(d, &mut new, leaving)),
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
    }
    crate::workloads::decide::lost_slots::node_registered(d, node, &former_ids);
}

fn record_missing(d: &mut ChangeBuilder<'_>, node: &NodeRecord) {
    let state = d.state;
    for volume in state.volumes_on(node.id).filter(|it| it.is_present()) {
        if node.offers.managed_volumes.contains_key(&volume.key) {
            continue;
        }
        if volume.removing || node.offers.volumes_in_cache || has_finished_owner(state, volume) {
            forget(d, volume);
        } else if volume.is_available() {
            lose(d, volume, "the node no longer has its files");
        } else {
            enter(d, volume, VolumeState::Abandoned);
        }
    }
}

/// Nodes delete the volumes of such owners without a request for each.
fn has_finished_owner(state: &State, volume: &VolumeRecord) -> bool {
    let Some(id) = volume.owner().and_then(|id| id.parse::<Id>().ok()) else {
        return false;
    };
    let (job, sandbox) = (state.job(JobId(id)), state.instance(InstanceId(id)));
    job.is_none_or(|job| job.record().state.is_final())
        && sandbox.is_none_or(|it| it.is_deleted() || !it.holds_name())
}

/// Sets the state of a copy that the node did not have before. If it is a lost volume, returns the
/// ID under which a node of this name lost it.
fn record_arrival(
    d: &mut ChangeBuilder<'_>,
    new: &mut VolumeRecord,
    leaving: Option<NodeId>,
) -> Option<NodeId> {
    let state = d.state;
    let copies = state.volumes.copies(&new.key);
    let is_lost =
        |it: &VolumeRecord| it.is_lost() || (it.is_available() && Some(it.node) == leaving);
    // A node that joins again under a new ID usually keeps its name.
    let own = state.volumes.get(&new.key, new.node).or_else(|| {
        let namesakes = copies.iter().filter(|it| it.node_name == new.node_name);
        namesakes.max_by_key(|it| it.since)
    });
    let is_served = copies.iter().any(|it| it.is_available() && !is_lost(it));
    let latest_loss = copies
        .iter()
        .filter(|it| is_lost(it))
        .max_by_key(|it| it.since);
    let recovered = match own {
        Some(own) => is_lost(own).then_some(own),
        None => latest_loss.filter(|_| !is_served),
    };
    if let Some(lost) = recovered {
        if lost.node != new.node {
            forget(d, lost);
        }
        emit(d, new, "volume.recovered", "is available again");
        return own.map(|own| own.node);
    }
    if (is_served || latest_loss.is_some()) && !is_of_moved_slot(state, new, own.is_some()) {
        new.state = VolumeState::Replaced;
        let what = "was replaced while it was away; this old copy is kept but not used";
        emit(d, new, "volume.replaced", what);
    }
    None
}

/// Whether the node has just created this image volume, for a slot that has a copy elsewhere.
fn is_of_moved_slot(state: &State, new: &VolumeRecord, had_copy: bool) -> bool {
    image_volume_slot(new.name()).is_some()
        && state.node(new.node).is_some()
        && (!had_copy || !image_volume_users(state, &new.key, new.node).is_empty())
}

/// The number that a returning node had, if it needs it: the image volumes of a `per_node`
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
