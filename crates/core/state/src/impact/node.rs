//! The effects of draining and removing nodes.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{BucketState, Name, NodeId};

use super::DataEffect::Abandon;
use super::entry::counted;
use super::mounts::{MountedData, disk_name, of_workload};
use super::{DataEffect, DataImpact, DataKind, KnownSnapshot};
use crate::{NodeRecord, State};

/// A drain moves no data, so it leaves behind exactly what a removal would abandon.
pub(super) fn drain(state: &State, id: NodeId, snapshots: &[KnownSnapshot]) -> Vec<DataImpact> {
    let mut entries = remove(state, &[id].into(), snapshots);
    for entry in &mut entries {
        let (effect, detail) = match entry.kind {
            DataKind::Logs => (
                DataEffect::Keep,
                "before removing the node, save them with `prismctl job logs JOB --out DIR`",
            ),
            DataKind::Outputs => (
                DataEffect::Keep,
                "before removing the node, save them with `prismctl job files JOB -d DIR`",
            ),
            DataKind::Snapshot => (
                DataEffect::Keep,
                "removing the node loses it, unless the bucket has a copy",
            ),
            DataKind::Image => (
                DataEffect::Keep,
                "it is copied once another node is available; removing the node before then loses it",
            ),
            DataKind::Repository => (
                DataEffect::Unavailable,
                "a drain does not move its backups, and removing the node loses them; back up to another repository first",
            ),
            _ => (
                DataEffect::Unavailable,
                "work that needs this data cannot run until the node is uncordoned, and removing the node loses the data",
            ),
        };
        (entry.effect, entry.detail) = (effect, detail.to_owned());
    }
    entries
}

pub(super) fn remove(
    state: &State,
    ids: &BTreeSet<NodeId>,
    snapshots: &[KnownSnapshot],
) -> Vec<DataImpact> {
    let (mut entries, users) = (Vec::new(), state.volume_users());
    for node in ids.iter().filter_map(|id| state.node(*id)) {
        let id = node.record.id;
        for volume in state.volumes_on(id).filter(|it| it.is_present()) {
            let mut entry = DataImpact::of_volume(Abandon, volume);
            if volume.is_available() {
                let users = users.get(&volume.key).into_iter().flatten();
                entry.users = users.map(ToString::to_string).collect();
                let subject = crate::DataSubject::Volume(volume.key.clone());
                entry = entry.because(match state.has_backup_outside(&subject, id) {
                    true => "writes since its latest backup are lost; `prismctl node recover` restores that backup",
                    false => "it is lost unless the node joins again",
                });
            } else {
                entry = entry.because("it is an outdated copy that no work uses");
            }
            entries.push(entry);
        }
        for disk in &node.record.offers.storage.disks {
            let entry = DataImpact::new(
                Abandon,
                DataKind::Disk,
                disk_name(disk.name.as_str(), disk.slot),
                "",
            );
            let owner = state.workload(disk.workload);
            entries.extend(owner.map(|owner| of_workload(entry, owner).on(Some(id))));
        }
        let instances = state
            .instances_kept(id)
            .chain(state.instances_on(node).map(|i| i.id));
        let sandboxes = instances.filter_map(|id| state.sandbox(id));
        entries.extend(sandboxes.filter_map(|it| DataImpact::of_sandbox(Abandon, it)));
        entries.extend(repositories(state, id));
        // A borrowed node has sent its logs and outputs to the servers.
        if node.record.pool.is_none() {
            entries.extend(task_files(state, node.record()));
        }
    }
    entries.extend(last_image_copies(state, ids));
    for data in state.workloads().flat_map(|it| MountedData::all(state, it)) {
        let is_listed = data.mount.managed.is_some() || data.mount.source.is_per_slot();
        if !is_listed && ids.contains(&data.node) {
            entries.push(data.entry(Abandon, ""));
        }
    }
    for snapshot in snapshots
        .iter()
        .filter(|it| it.node.is_some_and(|id| ids.contains(&id)))
    {
        entries.push(
            DataImpact::of_snapshot(Abandon, snapshot)
                .because("it is lost unless the bucket has a copy"),
        );
    }
    entries
}

/// A copy on an offline node does not count, because that node may never return.
pub(crate) fn last_image_copies(state: &State, ids: &BTreeSet<NodeId>) -> Vec<DataImpact> {
    let remains = |id: &NodeId| {
        !ids.contains(id)
            && state
                .node(*id)
                .is_some_and(|it| it.record.state != prism_types::NodeState::Offline)
    };
    state
        .built_images()
        .filter(|it| !it.holders.iter().any(remains))
        .filter_map(|record| {
            let node = *record.holders.intersection(ids).next()?;
            let mut entry = DataImpact::new(
                Abandon,
                DataKind::Image,
                record.shown_name(),
                "no other online node has a copy",
            );
            entry.users.extend(state.image_user(record));
            let is_needed = !record.names.is_empty() || !entry.users.is_empty();
            is_needed.then(|| entry.within(&record.namespace).on(Some(node)))
        })
        .collect()
}

/// Leaves out repositories that are known to be empty.
fn repositories(state: &State, node: NodeId) -> Vec<DataImpact> {
    state
        .repositories()
        .filter(|it| state.repository_node(&it.name) == Some(node))
        .filter(|it| {
            !it.is_listed
                || state
                    .backups()
                    .any(|backup| backup.key.repository == it.name)
        })
        .map(|it| {
            let detail = "its backups can no longer be restored";
            DataImpact::new(Abandon, DataKind::Repository, &it.name, detail).on(Some(node))
        })
        .collect()
}

fn task_files(state: &State, node: &NodeRecord) -> Vec<DataImpact> {
    let resident = state
        .resident_jobs()
        .filter(|job| job.ran_on().contains(&node.no));
    let resident = resident.map(|job| (job.spec.namespace.clone(), job.spec.has_outputs(), 1));
    let cold = [false, true].into_iter().flat_map(|has_outputs| {
        let totals = state.cold_jobs_on(node.no, has_outputs);
        totals.map(move |(namespace, jobs)| (namespace, has_outputs, jobs))
    });
    let mut counts = BTreeMap::<(Name, DataKind), usize>::new();
    for (namespace, has_outputs, jobs) in resident.chain(cold) {
        let jobs = usize::try_from(jobs).unwrap_or(usize::MAX);
        *counts
            .entry((namespace.clone(), DataKind::Logs))
            .or_default() += jobs;
        if has_outputs && node.offers.bucket != Some(BucketState::AllSent) {
            *counts.entry((namespace, DataKind::Outputs)).or_default() += jobs;
        }
    }
    counts
        .into_iter()
        .map(|((namespace, kind), jobs)| {
            DataImpact::new(Abandon, kind, counted(jobs, "job"), "")
                .within(&namespace)
                .on(Some(node.id))
        })
        .collect()
}
