//! Follows data from the service that gives it up to the services that take that one's place.

use prism_spec::{InstanceSpec, WorkloadSpec};

use super::DataEffect::Abandon;
use super::mounts::{DataMount, MountedData};
use super::remount::{Finding, shifted_for_all};
use crate::State;

/// The loss that `services` cause to data whose own service is removed or no longer mounts it.
pub(super) fn loss(
    state: &State,
    data: &MountedData<'_>,
    services: &[&WorkloadSpec],
    is_removed: bool,
) -> Option<Finding> {
    let old = state.workload_spec(data.workload.id)?;
    let current = |service: &WorkloadSpec| {
        let workload = state.workload_named(&old.namespace, &service.name);
        state.workload_spec(workload.filter(|it| !it.deleting)?.id)
    };
    let mount = &data.mount;
    // A new service with the same image is taken to be the old one, renamed.
    let mut renamed = services.to_vec();
    renamed.retain(|it| is_removed && current(it).is_none() && is_same_image(old, &it.instance));
    if renamed.iter().any(|it| sees_data(&it.instance, mount)) {
        return None;
    }
    let (users, others): (Vec<_>, Vec<_>) = renamed
        .into_iter()
        .partition(|it| mount.is_written_by(&it.instance));
    if !users.is_empty() {
        return shifted_for_all(mount, &users);
    }
    if let Some(new) = others.iter().find(|it| overlaps(&it.instance, mount)) {
        let detail = format!("{} replaces that service and starts without it", new.name);
        return Some((Abandon, detail));
    }
    let mut users = services.to_vec();
    users.retain(|it| {
        mount.is_written_by(&it.instance) && !current(it).is_some_and(|it| mount.is_written_by(it))
    });
    shifted_for_all(mount, &users)
}

/// Whether another workload finds the files at their old paths.
fn sees_data(spec: &InstanceSpec, old: &DataMount<'_>) -> bool {
    let all = DataMount::all(spec);
    let covering = all.iter().filter(|it| it.covers(old.at));
    let innermost = covering.max_by_key(|it| it.at.len());
    let is_in_place = |it: &DataMount<'_>| match it.source == old.source {
        true => it.at == old.at,
        false => it.shows(old),
    };
    !old.source.is_per_slot() && innermost.is_some_and(is_in_place)
}

/// Whether the spec stores data at, above or below the old mount point.
fn overlaps(spec: &InstanceSpec, old: &DataMount<'_>) -> bool {
    let all = DataMount::all(spec);
    all.iter()
        .any(|it| it.is_writable && (it.covers(old.at) || old.covers(it.at)))
}

/// Compares the last part of the images' names, without their tags or digests.
fn is_same_image(old: &InstanceSpec, new: &InstanceSpec) -> bool {
    fn repository(spec: &InstanceSpec) -> Option<&str> {
        let name = spec.written_image()?.rsplit('/').next()?;
        name.split([':', '@']).next()
    }
    repository(old) == repository(new)
}
