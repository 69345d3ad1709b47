//! The effects of applying and deleting a stack.

use prism_spec::{StackSpec, is_image_volume_of};

use super::mounts::{DataMount, MountedData};
use super::{DataEffect, DataImpact, DataKind, kept, removal, successors, update};
use crate::{ServiceAction, ServiceChange, StackRecord, State, WorkloadRecord};

pub(super) fn apply(state: &State, spec: &StackSpec, changes: &[ServiceChange]) -> Vec<DataImpact> {
    let mut entries = kept::apply(state, spec);
    let services = Vec::from_iter(spec.services.iter().map(|service| &service.workload));
    let mounts = Vec::from_iter(services.iter().flat_map(|it| DataMount::all(&it.instance)));
    for change in changes {
        let is_removed = change.action == ServiceAction::Remove;
        let new = services.iter().find(|it| it.name == change.workload);
        if let Some(new) = new.filter(|_| !is_removed) {
            let restarts = change.action == ServiceAction::Restart;
            entries.extend(update::apply(state, new, restarts));
        }
        let old = state.workload_named(&spec.namespace, &change.workload);
        for data in old.into_iter().flat_map(|it| MountedData::all(state, it)) {
            if !is_removed && new.is_none_or(|it| data.mount.is_written_by(&it.instance)) {
                continue;
            }
            let source = data.mount.source;
            let is_mounted = !source.is_per_slot() && mounts.iter().any(|it| it.source == source);
            match successors::loss(state, &data, &services, is_removed) {
                Some((effect, detail)) if data.has_served => {
                    entries.push(data.entry(effect, &detail));
                }
                _ if is_removed && !is_mounted => {
                    entries.push(data.entry(DataEffect::Keep, "its service is removed"));
                }
                _ => {}
            }
        }
    }
    entries
}

pub(super) fn remove(state: &State, stack: &StackRecord, volumes: bool) -> Vec<DataImpact> {
    let members = state.workloads().filter(|w| {
        w.namespace == stack.namespace
            && state
                .origin_stack(w)
                .is_some_and(|it| it.name == stack.name)
    });
    let members = Vec::from_iter(members);
    let mut entries = removal::workloads(state, &members, Some(stack), volumes);
    for entry in &mut entries {
        if (entry.effect, entry.kind) == (DataEffect::Delete, DataKind::Volume) {
            entry.detail = deletion_note(state, stack, &members, &entry.name);
        }
    }
    entries
}

/// Points out the volumes that `docker compose down --volumes` would keep.
fn deletion_note(
    state: &State,
    stack: &StackRecord,
    members: &[&WorkloadRecord],
    volume: &str,
) -> String {
    let mount = stack
        .services
        .values()
        .filter_map(|id| state.workload_spec(*id))
        .flat_map(|spec| &spec.attached.volumes)
        .find(|it| it.name.as_str() == volume);
    match mount {
        Some(mount) if mount.sync.is_some() => {
            format!("it is the copy of the bind at {}", mount.at)
        }
        Some(mount) if mount.no_copy => format!("it has the files at {}", mount.at),
        None if !members
            .iter()
            .any(|it| is_image_volume_of(&it.name, volume)) =>
        {
            "it has left the Compose file".to_owned()
        }
        _ => String::new(),
    }
}
