//! Records the loss, return and removal of managed volumes.

mod report;

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{InstanceId, NodeId, Reason, Rejection, WorkloadId};

use super::image_volume_keys;
use crate::decide::draft::ChangeBuilder;
use crate::{
    Change, InstanceChange, InstanceRecord, JobChange, LostData, LostSource, Reply, State, Subject,
    VolumeChange, VolumeCommand, VolumeRecord, VolumeState,
};

pub(crate) use report::{former_number, node_registered};

pub(crate) fn decide(
    d: &mut ChangeBuilder<'_>,
    command: &VolumeCommand,
) -> Result<Reply, Rejection> {
    let state = d.state;
    match command {
        VolumeCommand::Abandon(lost) => abandon(d, lost)?,
        VolumeCommand::SetRemoving { copies, removing } => {
            for (key, node) in copies {
                if let Some(old) = state.volume_on(key, *node)
                    && state.stores_volumes()
                    && old.is_present()
                    && old.removing != *removing
                {
                    store(
                        d,
                        VolumeRecord {
                            removing: *removing,
                            ..old.clone()
                        },
                    );
                }
            }
        }
    }
    Ok(Reply::Ok)
}

fn abandon(d: &mut ChangeBuilder<'_>, all: &[LostData]) -> Result<(), Rejection> {
    let state = d.state;
    let mut slots: BTreeMap<WorkloadId, Vec<u32>> = BTreeMap::new();
    let mut instances = BTreeSet::new();
    for lost in all {
        match &lost.source {
            LostSource::Replica { workload, slot } => {
                slots.entry(*workload).or_default().push(*slot)
            }
            LostSource::Volume(key) => {
                if let Some(volume) = state.volume_on(key, lost.node).filter(|it| it.is_lost()) {
                    let what = format!("was abandoned {}", d.by_caller());
                    emit(d, volume, "volume.abandoned", &what);
                    enter(d, volume, VolumeState::Abandoned);
                    instances.extend(image_volume_users(state, key, lost.node));
                }
            }
        }
    }
    // A worker creates an image volume only for an instance that has not had it before.
    for id in instances {
        crate::workloads::decide::replica::delete(
            d,
            id,
            Some(Reason::Cancelled),
            "its lost volume was abandoned",
        )?;
    }
    for (id, slots) in slots {
        crate::workloads::decide::lost_slots::abandon(d, id, &slots);
    }
    Ok(())
}

/// The active and stopped instances on a node that have `key` as an image volume.
fn image_volume_users(state: &State, key: &str, node: NodeId) -> Vec<InstanceId> {
    let uses = |instance: &InstanceRecord| {
        let replica = state.workload_of(instance).zip(instance.workload_slot());
        replica.is_some_and(|(workload, (_, slot))| {
            image_volume_keys(&workload.name, &instance.spec, slot)
                .iter()
                .any(|own| own == key)
        })
    };
    let active = state.node(node).into_iter().flat_map(|it| it.instances());
    active
        .copied()
        .chain(state.instances_kept(node))
        .filter(|id| state.instance(*id).is_some_and(uses))
        .collect()
}

/// The volume of a job or sandbox needs no record, because its owner ends with the node.
pub(crate) fn node_removed(d: &mut ChangeBuilder<'_>, node: NodeId) {
    let state = d.state;
    if !state.stores_volumes() {
        return;
    }
    for volume in state.volumes_on(node) {
        match volume.state {
            _ if volume.owner().is_some() => forget(d, volume),
            VolumeState::Available => lose(d, volume, "the node was removed"),
            VolumeState::Replaced => enter(d, volume, VolumeState::Abandoned),
            VolumeState::Lost | VolumeState::Abandoned => {}
        }
    }
}

/// Removes the lost volumes of the jobs and sandboxes that `changes` remove.
pub(crate) fn of_removed_owners(state: &State, changes: &[Change]) -> Vec<Change> {
    let mounts = changes.iter().filter_map(|change| match change {
        Change::Job(JobChange::Removed(job)) => Some(&state.job(job.id)?.spec().attached.volumes),
        Change::Instance(InstanceChange::Removed(id)) => {
            Some(&state.instance(*id)?.spec.attached.volumes)
        }
        _ => None,
    });
    mounts
        .flatten()
        .filter_map(|mount| mount.managed.as_deref())
        .flat_map(|key| state.volumes.copies(key))
        .filter(|volume| volume.owner().is_some() && !volume.is_present())
        .map(|volume| Change::Volume(VolumeChange::Removed(volume.key.clone(), volume.node)))
        .collect()
}

fn lose(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, cause: &str) {
    emit(d, volume, "volume.lost", &format!("is lost: {cause}"));
    enter(d, volume, VolumeState::Lost);
}

fn enter(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, state: VolumeState) {
    let record = VolumeRecord {
        state,
        since: d.now,
        removing: false,
        ..volume.clone()
    };
    store(d, record);
}

fn store(d: &mut ChangeBuilder<'_>, volume: VolumeRecord) {
    d.push(VolumeChange::Put(Box::new(volume)));
}

pub(crate) fn forget(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord) {
    d.push(VolumeChange::Removed(volume.key.clone(), volume.node));
}

fn emit(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, kind: &str, what: &str) {
    let subject = volume
        .namespace()
        .parse()
        .map_or(Subject::Cluster, Subject::Namespace);
    let message = format!(
        "volume {} on node {} {what}",
        volume.name(),
        volume.node_name
    );
    d.event(kind, subject, None, message);
}
