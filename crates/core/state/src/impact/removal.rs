//! The effects of commands that delete something.

use std::ops::Bound;

use prism_types::{AgentId, Id, InstanceId, JobId, Name, NodeId};

use super::DataEffect::{Delete, Keep};
use super::entry::counted;
use super::mounts::{MountSource, MountedData, disk_name, of_workload};
use super::{DataImpact, DataKind, KnownSnapshot};
use crate::{StackRecord, State, WorkloadRecord};

pub(super) fn workloads(
    state: &State,
    members: &[&WorkloadRecord],
    stack: Option<&StackRecord>,
    volumes: bool,
) -> Vec<DataImpact> {
    let mut entries = Vec::new();
    for (volume, is_shared) in state.owned_volumes(members, stack) {
        entries.push(match (volumes, is_shared) {
            (true, false) => DataImpact::of_volume(Delete, volume),
            _ if !volume.is_present() => continue,
            (true, true) => DataImpact::of_volume(Keep, volume).because("other work uses it"),
            (false, _) => DataImpact::of_volume(Keep, volume),
        });
    }
    for node in state.nodes().map(|node| node.record()) {
        for disk in &node.offers.storage.disks {
            if let Some(owner) = members.iter().find(|it| it.id == disk.workload) {
                let entry = DataImpact::new(
                    Delete,
                    DataKind::Disk,
                    disk_name(disk.name.as_str(), disk.slot),
                    "",
                );
                entries.push(of_workload(entry, owner).on(Some(node.id)));
            }
        }
    }
    for data in members.iter().flat_map(|it| MountedData::all(state, it)) {
        if volumes && matches!(data.mount.source, MountSource::HostPath(_)) {
            entries.push(data.entry(Keep, ""));
        }
    }
    entries
}

pub(super) fn volume(state: &State, key: &str, node: Option<NodeId>) -> Vec<DataImpact> {
    let found = match node {
        Some(node) => state.volume_on(key, node),
        None => state.volume(key),
    };
    Vec::from_iter(found.map(|volume| DataImpact::of_volume(Delete, volume)))
}

fn scratch_volumes(state: &State, namespace: &Name, owner: Id) -> Vec<DataImpact> {
    let owner = owner.to_string();
    state
        .volumes_in(namespace)
        .filter(|volume| volume.owner() == Some(owner.as_str()))
        .map(|volume| DataImpact::of_volume(Delete, volume))
        .collect()
}

pub(super) fn sandbox(state: &State, id: InstanceId) -> Vec<DataImpact> {
    let Some(sandbox) = state.sandbox(id) else {
        return Vec::new();
    };
    let mut entries = scratch_volumes(state, &sandbox.spec.namespace, id.0);
    entries.extend(DataImpact::of_sandbox(Delete, sandbox));
    entries
}

pub(super) fn job(state: &State, id: JobId) -> Vec<DataImpact> {
    let Some(spec) = state.job(id).map(|job| job.spec()) else {
        return Vec::new();
    };
    let mut entries = scratch_volumes(state, &spec.namespace, id.0);
    entries
        .push(DataImpact::new(Delete, DataKind::Results, &spec.name, "").within(&spec.namespace));
    entries
}

pub(super) fn agent(state: &State, id: AgentId) -> Vec<DataImpact> {
    let Some(agent) = state.agents().agent(id) else {
        return Vec::new();
    };
    let (mut pending, mut descendants) = (vec![id], 0);
    while let Some(parent) = pending.pop() {
        descendants += usize::from(parent != id);
        pending.extend((state.agents()).child_ids(parent, (Bound::Unbounded, Bound::Unbounded)));
    }
    let name = match descendants {
        0 => format!("agent {}", agent.name),
        _ => format!(
            "agent {} and {}",
            agent.name,
            counted(descendants, "sub-agent")
        ),
    };
    let mut entries = scratch_volumes(state, &agent.namespace, id.0);
    entries.push(DataImpact::new(Delete, DataKind::AgentState, name, "").within(&agent.namespace));
    entries
}

pub(super) fn agent_type(state: &State, id: AgentId) -> Vec<DataImpact> {
    let count = state.agents().member_count(id);
    let of = state.agents().type_by_id(id).filter(|_| count > 0);
    Vec::from_iter(of.map(|of| {
        let name = format!("{} of type {}", counted(count, "agent"), of.name);
        DataImpact::new(Delete, DataKind::AgentState, name, "").within(&of.namespace)
    }))
}

pub(super) fn namespace(
    state: &State,
    name: &Name,
    snapshots: &[KnownSnapshot],
) -> Vec<DataImpact> {
    let (mut entries, agents) = (Vec::new(), state.agents());
    let active = state
        .active_jobs()
        .filter(|job| job.spec().namespace == *name);
    let jobs = active.count() + state.finished_job_count(name);
    for (kind, count, noun) in [
        (DataKind::Results, jobs, "job"),
        (DataKind::AgentState, agents.count_in(name), "agent"),
        (
            DataKind::AgentState,
            agents.keys(name, "").count(),
            "shared key",
        ),
    ] {
        if count > 0 {
            entries.push(DataImpact::new(Delete, kind, counted(count, noun), "").within(name));
        }
    }
    for secret in state.secrets().filter(|it| it.namespace == *name) {
        entries.push(DataImpact::new(Delete, DataKind::Secret, &secret.name, "").within(name));
    }
    for image in state.images_in(name).flat_map(|it| it.names.keys()) {
        entries.push(DataImpact::new(Delete, DataKind::Image, image, "").within(name));
    }
    let scratch = state.volumes_in(name).filter(|it| it.owner().is_some());
    entries.extend(scratch.map(|it| DataImpact::of_volume(Delete, it)));
    let sandboxes = state.sandboxes().filter(|it| it.spec.namespace == *name);
    entries.extend(sandboxes.filter_map(|it| DataImpact::of_sandbox(Delete, it)));
    let snapshots = snapshots
        .iter()
        .filter(|it| it.namespace.as_ref() == Some(name));
    entries.extend(snapshots.map(|it| DataImpact::of_snapshot(Delete, it)));
    entries
}
