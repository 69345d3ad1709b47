//! Checks a workload's disks against those that it already has, and against the quota.

use prism_spec::InstanceSpec;
use prism_types::{Bytes, FailureCause, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::volumes::storage::WorkloadSlot;
use crate::{DataFormat, State, WorkloadRecord};

pub(super) fn check(
    state: &State,
    workload: &WorkloadRecord,
    target: &InstanceSpec,
) -> Result<(), Rejection> {
    if !target.has_pool_disks() {
        return Ok(());
    }
    match destructive_change(state, workload, target)
        .or_else(|| quota_excess(state, workload, target))
    {
        Some(problem) => Err(Rejection::new(Reason::Invalid, format!("disks: {problem}"))),
        None => Ok(()),
    }
}

/// Records a slot's number of snapshots or, without `count`, reserves quota for one more.
pub(crate) fn count_snapshots(
    d: &mut ChangeBuilder<'_>,
    (id, slot): WorkloadSlot,
    count: Option<u32>,
) -> Result<(), Rejection> {
    let state = d.state;
    let found = state.workload(id).zip(state.workload_spec(id));
    let Some((old, spec)) = found.filter(|_| state.data_format() >= DataFormat::Volumes) else {
        return Ok(());
    };
    let mut new = old.clone();
    let stored = new.disk_snapshots.entry(slot).or_default();
    *stored = count.unwrap_or(stored.saturating_add(1));
    new.disk_snapshots.retain(|_, count| *count > 0);
    if count.is_none()
        && let Some(excess) = quota_excess(state, &new, spec)
    {
        let message = format!("a snapshot counts at the full size of its disks: {excess}");
        return Err(
            Rejection::new(Reason::Conflict, message).with_cause(FailureCause::QuotaExceeded)
        );
    }
    if new != *old {
        super::store(d, new);
    }
    Ok(())
}

fn destructive_change(
    state: &State,
    workload: &WorkloadRecord,
    target: &InstanceSpec,
) -> Option<String> {
    let current = state.workload_spec(workload.id)?;
    state.stored_disks(workload.id).find_map(|old| {
        let (name, new) = (&old.name, target.pool_disks().find(|disk| *disk.name == old.name)?);
        // After an automatic rollback, the current revision can be smaller than its disk.
        if current.pool_disks().any(|disk| disk == new) {
            return None;
        }
        if *new.pool != old.pool {
            return Some(format!("the disk {name} cannot move from the pool {} to {}; keep its pool, or remove the workload with its disks", old.pool, new.pool));
        }
        let wanted = new.format.origin(new.image);
        if let Some(origin) = old.origin.as_ref().filter(|origin| **origin != wanted) {
            return Some(format!("the disk {name} was created as {origin} and cannot become {wanted}; keep those settings, or remove the workload with its disks"));
        }
        (new.size < old.size).then(|| format!("the disk {name} cannot shrink from {0} to {1}; set its size to at least {0}", old.size, new.size))
    })
}

/// Disks share the quota with managed volumes, because both last while nothing runs.
fn quota_excess(state: &State, workload: &WorkloadRecord, target: &InstanceSpec) -> Option<String> {
    let namespace = &workload.namespace;
    let quota = state.namespace(namespace)?.quota.disk?;
    let old = state
        .workload(workload.id)
        .zip(state.workload_spec(workload.id));
    let before = old.map_or(0, |(old, spec)| state.disk_bytes_of(old, spec));
    let added = state.disk_bytes_of(workload, target).saturating_sub(before);
    let used = state
        .volumes_in(namespace)
        .filter(|volume| volume.is_present())
        .map(|volume| volume.size.0)
        .fold(state.vm_disk_bytes(namespace), u64::saturating_add);
    (added > quota.0.saturating_sub(used)).then(|| format!(
        "{} more would exceed the disk quota of namespace {namespace}, whose VMs and volumes use {} of {quota}; request less, or raise the quota", Bytes(added), Bytes(used)
    ))
}
