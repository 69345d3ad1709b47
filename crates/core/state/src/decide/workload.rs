//! Applies, deletes and removes workloads, and drops their unused revisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::WorkloadSpec;
use prism_types::{NodeState, Reason, Rejection, WorkloadId};

use super::draft::ChangeBuilder;
use crate::workload::RevisionKey;
use crate::{Change, INSTANCES_MAX, Reply, State, Subject, WorkloadRecord};

const WORKLOADS_MAX: usize = 10_000;

/// Limits the replicas of all workloads together. Each slot can then hold an instance and its
/// replacement, so the instance limit never has to refuse a controller.
const TOTAL_REPLICAS_MAX: usize = INSTANCES_MAX / 2;

pub(super) fn apply(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
) -> Result<Reply, Rejection> {
    d.state.check_workload_support()?;
    super::token::may_attach(d, &spec.instance.attached)?;
    match d.state.workload_named(&spec.instance.namespace, &spec.name) {
        Some(old) => update(d, old, spec),
        None => create(d, id, spec),
    }
}

fn create(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
) -> Result<Reply, Rejection> {
    if d.state.workloads.contains_key(&id) {
        let message = format!("workload {id} already exists");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    if d.state.workloads.len() >= WORKLOADS_MAX {
        let message =
            format!("the limit of {WORKLOADS_MAX} workloads has been reached; delete some first");
        return Err(Rejection::new(Reason::Overloaded, message));
    }
    admit(d.state, spec, 0)?;
    let revision = 1;
    d.changes
        .push(Change::Revision(id, revision, Arc::clone(&spec.instance)));
    let record = WorkloadRecord {
        id,
        name: spec.name.clone(),
        namespace: spec.instance.namespace.clone(),
        revision,
        replicas: spec.replicas,
        next_instance: 0,
        deleting: false,
        created: d.now,
        updated: d.now,
    };
    Ok(store(d, record, "workload.created"))
}

fn update(
    d: &mut ChangeBuilder<'_>,
    old: &WorkloadRecord,
    spec: &WorkloadSpec,
) -> Result<Reply, Rejection> {
    if old.deleting {
        let message = format!(
            "workload {} is being deleted; try again when its instances have stopped",
            old.name
        );
        return Err(Rejection::retryable(Reason::Conflict, message));
    }
    let (id, mut revision) = (old.id, old.revision);
    let is_revised = d.state.workload_spec(id) != Some(&spec.instance);
    if !is_revised && spec.replicas == old.replicas {
        return Ok(Reply::WorkloadApplied {
            id,
            revision,
            changed: false,
        });
    }
    // Scaling down must remain possible after the quota was lowered.
    if is_revised || spec.replicas > old.replicas {
        admit(d.state, spec, old.replicas)?;
    }
    if is_revised {
        if instance_count(d.state, (id, revision)) == 0 {
            d.changes.push(Change::RevisionRemoved(id, revision));
        }
        revision += 1;
        d.changes
            .push(Change::Revision(id, revision, Arc::clone(&spec.instance)));
    }
    let record = WorkloadRecord {
        revision,
        replicas: spec.replicas,
        updated: d.now,
        ..old.clone()
    };
    Ok(store(d, record, "workload.updated"))
}

fn admit(state: &State, spec: &WorkloadSpec, old_replicas: u32) -> Result<(), Rejection> {
    super::namespace::admit(state, &spec.instance.namespace, &spec.instance.resources, 0)?;
    let total: usize = state.workloads().map(|w| w.replicas as usize).sum();
    if total - old_replicas as usize + spec.replicas as usize > TOTAL_REPLICAS_MAX {
        let message = format!(
            "{} replicas would exceed the cluster's limit of {TOTAL_REPLICAS_MAX} over all workloads; scale down another workload first",
            spec.replicas
        );
        return Err(Rejection::new(Reason::Overloaded, message));
    }
    Ok(())
}

fn store(d: &mut ChangeBuilder<'_>, record: WorkloadRecord, kind: &str) -> Reply {
    let (id, revision) = (record.id, record.revision);
    let message = format!(
        "workload {}: revision {revision}, replicas {}",
        record.name, record.replicas
    );
    d.event_in(&record.namespace, kind, Subject::Workload(id), message);
    d.changes.push(Change::Workload(record));
    Reply::WorkloadApplied {
        id,
        revision,
        changed: true,
    }
}

pub(super) fn delete(d: &mut ChangeBuilder<'_>, id: WorkloadId) -> Result<Reply, Rejection> {
    let workload = known(d.state, id)?;
    if !workload.deleting {
        let message = format!(
            "workload {} is being deleted {}",
            workload.name,
            d.by_whom()
        );
        d.event("workload.deleting", Subject::Workload(id), None, message);
        d.changes.push(Change::Workload(WorkloadRecord {
            deleting: true,
            updated: d.now,
            ..workload.clone()
        }));
    }
    Ok(Reply::Ok)
}

pub(super) fn remove(d: &mut ChangeBuilder<'_>, id: WorkloadId) -> Result<Reply, Rejection> {
    let state = d.state;
    let workload = known(state, id)?;
    if !workload.deleting || state.instances_of(id).any(|i| !i.state.is_final()) {
        let message = format!("workload {} is still active", workload.name);
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let mut is_revision_used = false;
    for instance in state.instances_of(id) {
        let node = instance.node.and_then(|node| state.node(node));
        if instance.is_deleted() && node.is_some_and(|n| n.record.state != NodeState::Healthy) {
            // The record stays until it expires, so that the node removes the files on its return.
            is_revision_used |= instance.parent.revision_key() == Some((id, workload.revision));
        } else {
            super::instance::forget(d, instance);
        }
    }
    if !is_revision_used {
        d.changes
            .push(Change::RevisionRemoved(id, workload.revision));
    }
    d.changes.push(Change::WorkloadRemoved(id));
    let message = format!("workload {} deleted", workload.name);
    d.event("workload.deleted", Subject::Workload(id), None, message);
    Ok(Reply::Ok)
}

pub(super) fn known(state: &State, id: WorkloadId) -> Result<&WorkloadRecord, Rejection> {
    let workload = state.workload(id);
    workload.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no workload {id}")))
}

/// Removes each superseded revision whose last instances are removed by `changes`.
pub(super) fn unused_revisions(state: &State, changes: &[Change]) -> Vec<Change> {
    let mut removed: BTreeMap<RevisionKey, usize> = BTreeMap::new();
    for change in changes {
        if let Change::InstanceRemoved(id) = change
            && let Some(key) = state.instance(*id).and_then(|i| i.parent.revision_key())
        {
            *removed.entry(key).or_default() += 1;
        }
    }
    let mut unused = Vec::new();
    for ((id, revision), count) in removed {
        let is_current = state.workload(id).is_some_and(|w| w.revision == revision);
        if !is_current && count == instance_count(state, (id, revision)) {
            unused.push(Change::RevisionRemoved(id, revision));
        }
    }
    unused
}

fn instance_count(state: &State, revision: RevisionKey) -> usize {
    let ids = state.index.instances.by_revision.get(&revision);
    ids.map_or(0, BTreeSet::len)
}
