//! Handles the commands that change a workload's record.

mod addresses;
mod admission;
pub(crate) mod apply;
pub(crate) mod change;
mod conflicts;
pub(crate) mod data;
pub(crate) mod databases;
mod dependencies;
mod discarded_files;
pub(crate) mod disks;
mod logins;
pub(crate) mod lost_slots;
mod offload;
mod overlay;
mod ports;
mod refusal;
pub(crate) mod replica;
mod revision;
mod rollout;

use prism_spec::InstanceSpec;
use prism_types::{InstanceState, Name, NodeState, Reason, Rejection, WorkloadId};

use crate::decide::draft::ChangeBuilder;
use crate::{Reply, RevisionRecord, State, Subject, WorkloadRecord, WorkloadRecordChange};

pub(crate) use addresses::assign_missing_addresses;
pub(crate) use apply::{apply, apply_process, apply_service, edit_service};
pub(crate) use change::{autoscale, change};
pub(crate) use overlay::WorkloadOverlay;
pub(crate) use refusal::WorkloadRefusal;
pub(crate) use revision::{record_open_ports, unused_revisions};
pub(crate) use rollout::advance_rollout;

/// Admits and stores a user's change, if there is one. `target` is the spec of `new.revision`.
fn commit(
    d: &mut ChangeBuilder<'_>,
    old: &WorkloadRecord,
    mut new: WorkloadRecord,
    target: &InstanceSpec,
) -> Result<Reply, WorkloadRefusal> {
    let (id, revision, changed) = (new.id, new.revision, new != *old);
    if changed {
        // A sleeping workload wakes, so that the rollout tests the revision.
        if revision != old.revision && crate::wakes_on_request(&new.policy, target) {
            new.replicas = new.replicas.max(1);
        }
        admission::check_change(d, old, &new, target)?;
        new.version += 1;
        new.updated = d.now;
        if new.replicas != old.replicas {
            new.scaled = d.now;
        }
        if new.rollout.is_active() {
            new.rollout.progressed = d.now;
        }
        store(d, new);
    }
    Ok(Reply::WorkloadApplied {
        id,
        revision,
        changed,
    })
}

/// Applies the rules between workloads, once a request has made all of its changes.
pub(crate) fn settle_relations(d: &mut ChangeBuilder<'_>) -> Result<(), WorkloadRefusal> {
    settle_relations_within(d, &|_| true)
}

/// Like [`settle_relations`], but restarts only the dependents that `may_restart` accepts.
pub(crate) fn settle_relations_within(
    d: &mut ChangeBuilder<'_>,
    may_restart: &dyn Fn(&Name) -> bool,
) -> Result<(), WorkloadRefusal> {
    ports::allocate(d)?;
    let after = WorkloadOverlay::of(d);
    for workload in after.changed.values() {
        conflicts::check(&after, workload)?;
    }
    dependencies::check_cycles(&after)?;
    Ok(dependencies::restart_dependents(d, may_restart)?)
}

pub(crate) fn store(d: &mut ChangeBuilder<'_>, mut record: WorkloadRecord) {
    crate::allowances::services::release_slots(&mut record);
    d.push(WorkloadRecordChange::Put(Box::new(record)));
}

fn emit(d: &mut ChangeBuilder<'_>, workload: &WorkloadRecord, kind: &str, message: &str) {
    let message = format!("workload {}: {message}", workload.name);
    d.event_in(
        &workload.namespace,
        kind,
        Subject::Workload(workload.id),
        message,
    );
}

pub(crate) fn delete(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    volumes: bool,
) -> Result<Reply, Rejection> {
    let workload = known(d.state, id)?;
    if workload.policy.one_off {
        return crate::stacks::decide::delete_one_off(d, workload);
    }
    crate::stacks::decide::check_standalone(d.state, workload)?;
    let state = d.state;
    for member in state.deleted_with(workload) {
        delete_alone(d, member, Removal::Requested { volumes })?;
    }
    crate::apps::follow::deleted(d, workload)?;
    Ok(Reply::Ok)
}

/// Why a workload is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    /// A user asked for it, and possibly for the deletion of its volumes.
    Requested { volumes: bool },
    /// Its app no longer has this process or server.
    Dropped,
}

impl Removal {
    fn includes_volumes(self) -> bool {
        self == Self::Requested { volumes: true }
    }
}

/// Deletes one workload that is in no stack, and remembers where its data is.
pub(crate) fn delete_alone(
    d: &mut ChangeBuilder<'_>,
    workload: &WorkloadRecord,
    removal: Removal,
) -> Result<Reply, Rejection> {
    d.changes.extend(
        d.state
            .keep_mounts(workload, removal.includes_volumes(), d.now),
    );
    mark_deleting(d, workload.id, removal)
}

pub(crate) fn begin_delete(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    volumes: bool,
) -> Result<Reply, Rejection> {
    mark_deleting(d, id, Removal::Requested { volumes })
}

fn mark_deleting(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    removal: Removal,
) -> Result<Reply, Rejection> {
    let volumes = removal.includes_volumes();
    let state = d.state;
    let workload = known(state, id)?;
    let is_repeat = workload.is_removed_by_user() && (workload.remove_volumes || !volumes);
    // After an error, a new request either tries again or keeps the remaining volumes.
    if is_repeat && workload.removal_error.is_none() {
        return Ok(Reply::Ok);
    }
    let with = if volumes { ", with its volumes" } else { "" };
    let message = format!(
        "workload {} is being deleted {}{with}",
        workload.name,
        d.by_caller()
    );
    d.event("workload.deleting", Subject::Workload(id), None, message);
    let record = WorkloadRecord {
        deleting: true,
        remove_volumes: volumes,
        is_dropped: removal == Removal::Dropped,
        server_volumes: state.server_volumes(workload).clone(),
        removal_error: None,
        version: workload.version + 1,
        updated: d.now,
        ..workload.clone()
    };
    store(d, record);
    for instance in state
        .instances_of(id)
        .filter(|i| i.disconnected && i.state == InstanceState::Stopping)
    {
        crate::instances::decide::instance::abandon(d, instance, "its node is offline".to_owned());
    }
    Ok(Reply::Ok)
}

pub(crate) fn record_removal_error(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    message: &str,
) -> Result<Reply, Rejection> {
    let workload = known(d.state, id)?;
    let removes_disks = workload.deleting && d.state.has_stored_disks(id);
    if (workload.remove_volumes || removes_disks) && workload.removal_error.is_none() {
        let record = WorkloadRecord {
            removal_error: Some(message.to_owned()),
            ..workload.clone()
        };
        store(d, record);
    }
    Ok(Reply::Ok)
}

pub(crate) fn remove(d: &mut ChangeBuilder<'_>, id: WorkloadId) -> Result<Reply, Rejection> {
    let state = d.state;
    let workload = known(state, id)?;
    if !workload.deleting || !state.can_forget_instances(id) {
        let message = format!("workload {} is still active", workload.name);
        return Err(Rejection::new(Reason::WrongState, message));
    }
    for instance in state.instances_of(id) {
        let node = instance.node.and_then(|node| state.node(node));
        // On an unreachable node the record stays, so that the node removes the files on its return.
        if !instance.is_deleted() || node.is_none_or(|n| n.record.state == NodeState::Healthy) {
            crate::instances::decide::instance::forget(d, instance);
        }
    }
    d.push(WorkloadRecordChange::Removed(id));
    let message = format!("workload {} deleted", workload.name);
    d.event("workload.deleted", Subject::Workload(id), None, message);
    crate::stacks::decide::workload_removed(d, workload);
    Ok(Reply::Ok)
}

pub(crate) fn known(state: &State, id: WorkloadId) -> Result<&WorkloadRecord, Rejection> {
    let workload = state.workload(id);
    workload.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no workload {id}")))
}

pub(crate) fn target<'a>(
    state: &'a State,
    workload: &WorkloadRecord,
) -> Result<&'a RevisionRecord, Rejection> {
    state
        .revision(workload.id, workload.revision)
        .ok_or_else(|| {
            let message = format!(
                "revision {} of workload {} is missing",
                workload.revision, workload.name
            );
            Rejection::new(Reason::Internal, message)
        })
}
