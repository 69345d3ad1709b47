//! The effects of applying and deleting a stack.

use prism_spec::{InstanceSpec, StackSpec, WorkloadSpec, is_image_volume_of};

use super::mounts::{DataMount, MountedData};
use super::{DataEffect, DataImpact, DataKind, kept, removal, update};
use crate::{ServiceAction, ServiceChange, StackRecord, State, WorkloadRecord};

pub(super) fn apply(state: &State, spec: &StackSpec, changes: &[ServiceChange]) -> Vec<DataImpact> {
    let mut entries = kept::apply(state, spec);
    let (mut created, mut removed) = (Vec::new(), Vec::new());
    let services = || spec.services.iter().map(|service| &service.workload);
    for change in changes {
        if change.action == ServiceAction::Remove {
            removed.extend(state.workload_named(&spec.namespace, &change.workload));
        } else if let Some(new) = services().find(|it| it.name == change.workload) {
            entries.extend(update::apply(
                state,
                new,
                change.action == ServiceAction::Restart,
            ));
            created.extend((change.action == ServiceAction::Create).then_some(new));
        }
    }
    let mounts = Vec::from_iter(services().flat_map(|it| DataMount::all(&it.instance)));
    for data in removed
        .into_iter()
        .flat_map(|old| MountedData::all(state, old))
    {
        let source = data.mount.source;
        if !source.is_per_slot() && mounts.iter().any(|it| it.source == source) {
            continue;
        }
        let renamed = created
            .iter()
            .find(|new| data.has_served && replaces(state, new, &data));
        entries.push(match renamed {
            Some(new) => {
                let detail = format!("{} replaces that service and starts without it", new.name);
                data.entry(DataEffect::Abandon, &detail)
            }
            None => data.entry(DataEffect::Keep, "its service is removed"),
        });
    }
    entries
}

/// A new service with the same image and mount point is taken to be the old one, renamed.
fn replaces(state: &State, new: &WorkloadSpec, data: &MountedData<'_>) -> bool {
    let old = state.workload_spec(data.workload.id);
    old.is_some_and(|old| repository(old) == repository(&new.instance))
        && DataMount::all(&new.instance)
            .iter()
            .any(|it| it.is_writable && it.at == data.mount.at)
}

/// The last part of the image's name, without its tag or digest.
fn repository(spec: &InstanceSpec) -> Option<&str> {
    spec.written_image()?
        .rsplit('/')
        .next()?
        .split([':', '@'])
        .next()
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
