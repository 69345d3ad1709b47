//! State transitions of managed volumes (volumes that Prism stores on a node): loss with the node,
//! abandonment by a user, and removal.

mod report;
pub(crate) mod rollback;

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
        VolumeCommand::HoldOutdated(node) => rollback::hold_behind_records(d, *node),
        VolumeCommand::Advance(id, step) => crate::transfers::decide::advance(d, *id, *step)?,
        VolumeCommand::DrainAndMove { id, limit, moves } => {
            crate::transfers::decide::drain_and_move(d, *id, *limit, moves)?
        }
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

fn abandon(d: &mut ChangeBuilder<'_>, losses: &[LostData]) -> Result<(), Rejection> {
    let state = d.state;
    let mut slots: BTreeMap<WorkloadId, Vec<u32>> = BTreeMap::new();
    let (mut instances, mut held) = (BTreeSet::new(), Vec::new());
    for lost in losses {
        match &lost.source {
            LostSource::Replica { workload, slot } => {
                slots.entry(*workload).or_default().push(*slot)
            }
            LostSource::Volume(key) => {
                let volume = state.volume_on(key, lost.node).filter(|it| it.is_lost());
                if let Some(volume) = volume.filter(|it| it.is_rolled_back()) {
                    held.push(volume);
                } else if let Some(volume) = volume {
                    let description = format!("was abandoned {}", d.by_caller());
                    emit(d, volume, "volume.abandoned", &description);
                    set_state(d, volume, VolumeState::Abandoned);
                    instances.extend(image_volume_users(state, key, lost.node));
                }
            }
        }
    }
    rollback::accept(d, &held);
    // Replace these instances, because a worker never recreates an image volume for an instance that already had it.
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

/// The active and stopped instances on a node that use `key` as an image volume (one that their image declares).
fn image_volume_users(state: &State, key: &str, node: NodeId) -> Vec<InstanceId> {
    let uses = |instance: &InstanceRecord| {
        let replica = state.workload_of(instance).zip(instance.workload_slot());
        replica.is_some_and(|(workload, (_, slot))| {
            image_volume_keys(&workload.name, &instance.spec, slot)
                .iter()
                .any(|volume_key| volume_key == key)
        })
    };
    let active = state.node(node).into_iter().flat_map(|it| it.instances());
    active
        .copied()
        .chain(state.instances_kept(node))
        .filter(|id| state.instance(*id).is_some_and(uses))
        .collect()
}

/// Marks the volumes of a removed node as lost. Records of volumes that belong to one job or
/// sandbox are deleted instead, because the owner ends with the node.
pub(crate) fn node_removed(d: &mut ChangeBuilder<'_>, node: NodeId) {
    let state = d.state;
    if !state.stores_volumes() {
        return;
    }
    for volume in state.volumes_on(node) {
        match volume.state {
            _ if volume.owner().is_some() => delete_record(d, volume),
            VolumeState::Available | VolumeState::RolledBack => {
                mark_lost(d, volume, "the node was removed")
            }
            VolumeState::Replaced => set_state(d, volume, VolumeState::Abandoned),
            VolumeState::Lost | VolumeState::Abandoned => {}
        }
    }
}

/// Returns changes that delete the records of lost volumes whose job or sandbox is removed by `changes`.
pub(crate) fn orphan_removals(state: &State, changes: &[Change]) -> Vec<Change> {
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

fn mark_lost(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, cause: &str) {
    emit(d, volume, "volume.lost", &format!("is lost: {cause}"));
    set_state(d, volume, VolumeState::Lost);
}

pub(crate) fn set_state(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, state: VolumeState) {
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

pub(crate) fn delete_record(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord) {
    d.push(VolumeChange::Removed(volume.key.clone(), volume.node));
}

fn emit(d: &mut ChangeBuilder<'_>, volume: &VolumeRecord, kind: &str, description: &str) {
    let subject = volume
        .namespace()
        .parse()
        .map_or(Subject::Cluster, Subject::Namespace);
    let message = format!(
        "volume {} on node {} {description}",
        volume.name(),
        volume.node_name
    );
    d.event(kind, subject, None, message);
    d.set_event_resource("volume", volume.name());
}
