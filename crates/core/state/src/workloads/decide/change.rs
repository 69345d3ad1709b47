//! Scales, stops, starts, restarts and rolls back a workload.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{InstanceSpec, WorkloadSpec};
use prism_types::{Reason, Rejection, RevisionCause, RolloutPhase, TimeMs, WorkloadId};

use super::{admission, emit, known, revision};
use crate::decide::draft::ChangeBuilder;
use crate::{
    ExpectedVersion, PortExposure, Reply, RevisionRecord, Rollout, State, WorkloadChange,
    WorkloadRecord,
};

pub(crate) fn change(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    expected: Option<ExpectedVersion>,
    change: &WorkloadChange,
) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    if old.deleting
        && *change == WorkloadChange::Stop
        && expected.is_none_or(|expected| expected.matches(old))
        && d.state.migration_wait(old).is_some()
    {
        return Ok(stop_removed(d, old));
    }
    admission::check_changeable(old, expected)?;
    let mut target = super::target(d.state, old)?;
    let mut new = old.clone();
    let by = d.by_caller();
    match change {
        WorkloadChange::Scale(replicas) => scale(d, &mut new, *replicas, &by)?,
        WorkloadChange::Stop => set_stopped(d, &mut new, true),
        WorkloadChange::Start => set_stopped(d, &mut new, false),
        WorkloadChange::Restart { secret_versions } => {
            check_update_policy(old, target)?;
            restart(d, &mut new, target, secret_versions, &by);
        }
        WorkloadChange::Rollback { to } => {
            target = rollback_target(d.state, old, *to)?;
            if target.number != old.revision {
                check_update_policy(old, target)?;
                revision::return_to(d, &mut new, target);
                // Ports and routes belong to no revision, so they stay unless a port has moved.
                let exposed = PortExposure::of(old).inside_ports();
                if !exposed.is_empty() && !target.exposure.inside_ports().is_subset(&exposed) {
                    super::ports::restore(d, &mut new, &target.exposure);
                }
                let message = format!(
                    "rolled back from revision {} to {} {by}",
                    old.revision, new.revision
                );
                emit(d, &new, "workload.rolled_back", &message);
            }
        }
    }
    let reply = super::commit(d, old, new, &target.spec)?;
    super::settle_relations(d)?;
    match change {
        WorkloadChange::Scale(replicas) => crate::apps::follow::scaled(d, old, *replicas),
        WorkloadChange::Rollback { .. } if target.number != old.revision => {
            crate::apps::rollback::rolled_back(d, old, target)?
        }
        _ => {}
    }
    Ok(reply)
}

/// Ends the migration that delays the removal of a stack's service.
fn stop_removed(d: &mut ChangeBuilder<'_>, old: &WorkloadRecord) -> Reply {
    let mut new = old.clone();
    set_stopped(d, &mut new, true);
    new.version += 1;
    super::store(d, new);
    Reply::WorkloadApplied {
        id: old.id,
        revision: old.revision,
        changed: true,
    }
}

/// Leaves the version unchanged, so that the autoscaler never fails a user's precondition.
pub(crate) fn autoscale(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    replicas: u32,
    message: &str,
) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    if old.deleting || old.stopped || old.policy.scale.is_none() {
        let message = format!("workload {} is not being autoscaled", old.name);
        return Err(Rejection::new(Reason::WrongState, message));
    }
    if replicas != old.replicas {
        let mut new = old.clone();
        scale(d, &mut new, replicas, &format!("automatically: {message}"))?;
        admission::check_change(d, old, &new, &super::target(d.state, old)?.spec)?;
        new.scaled = d.now;
        super::store(d, new);
    }
    Ok(Reply::Ok)
}

fn scale(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    replicas: u32,
    why: &str,
) -> Result<(), Rejection> {
    let name = &workload.name;
    if workload.policy.per_node {
        let message = format!(
            "workload {name} runs one replica per node; to scale it, apply a spec with a number of `replicas`"
        );
        return Err(Rejection::new(Reason::WrongState, message));
    }
    if let Some(range) = &workload.policy.scale
        && !(range.min..=range.max).contains(&replicas)
    {
        let message = format!(
            "workload {name} scales between {} and {} replicas; to run {replicas}, change `scale` in its spec",
            range.min, range.max
        );
        return Err(Rejection::new(Reason::Invalid, message));
    }
    if replicas != workload.replicas {
        let message = format!(
            "scaled from {} to {replicas} replicas {why}",
            workload.replicas
        );
        emit(d, workload, "workload.scaled", &message);
        workload.replicas = replicas;
    }
    Ok(())
}

pub(super) fn set_stopped(d: &mut ChangeBuilder<'_>, workload: &mut WorkloadRecord, stopped: bool) {
    if workload.stopped != stopped {
        // The rollout resumes later and may still fail, so an earlier fallback stays.
        if stopped && workload.stable_revision.is_none() {
            revision::keep_as_fallback(d.state, workload);
        }
        workload.stopped = stopped;
        let target = d.state.revision(workload.id, workload.revision);
        if !stopped
            && workload.rollout.phase == RolloutPhase::Complete
            && target.is_some_and(|target| !target.spec.service.depends_on.is_empty())
        {
            workload.rollout = Rollout::begin(RolloutPhase::Fetching, true, d.now);
            workload.rollout.awaits_dependencies = true;
        }
        let (kind, verb) = match stopped {
            true => ("workload.stopped", "stopped"),
            false => ("workload.started", "started"),
        };
        let message = format!("{verb} {}", d.by_caller());
        emit(d, workload, kind, &message);
    }
}

/// Restarts a workload whose target revision this decision has not changed.
pub(super) fn start_again(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    why: &str,
) -> Result<(), Rejection> {
    let target = super::target(d.state, workload)?;
    let mut versions = target.spec.resolved.secret_versions.clone();
    for (name, version) in &mut versions {
        if let Some(secret) = d.state.secret(&workload.namespace, name) {
            *version = secret.updated;
        }
    }
    restart(d, workload, target, &versions, why);
    Ok(())
}

fn restart(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    target: &RevisionRecord,
    secret_versions: &BTreeMap<String, TimeMs>,
    why: &str,
) {
    let mut spec = InstanceSpec::clone(&target.spec);
    spec.resolved.secret_versions.clone_from(secret_versions);
    let number = workload.last_revision + 1;
    let next = RevisionRecord {
        // A restart must not bypass a migration that has not succeeded yet.
        before: target
            .before
            .clone()
            .filter(|_| !workload.rollout.hook_done),
        revision_id: target.revision_id.clone(),
        ..revision::new(d, number, Arc::new(spec), RevisionCause::Restart)
    };
    revision::advance_to(d, workload, next);
    let message = format!("restarted as revision {number} {why}");
    emit(d, workload, "workload.updated", &message);
    set_stopped(d, workload, false);
}

fn rollback_target<'a>(
    state: &'a State,
    workload: &WorkloadRecord,
    to: Option<u64>,
) -> Result<&'a RevisionRecord, Rejection> {
    let name = &workload.name;
    let refuse = |reason, what: &str| {
        Rejection::new(
            reason,
            format!("workload {name} has no {what}; see prismctl workload history {name}"),
        )
    };
    match to {
        Some(number) => state
            .revision(workload.id, number)
            .ok_or_else(|| refuse(Reason::NotFound, &format!("revision {number}"))),
        None => state.previous_revision(workload).ok_or_else(|| {
            refuse(
                Reason::WrongState,
                "earlier revision that completed its rollout",
            )
        }),
    }
}

/// The policy was validated with another revision or replica count, so it may not allow this rollout.
fn check_update_policy(
    workload: &WorkloadRecord,
    target: &RevisionRecord,
) -> Result<(), Rejection> {
    let mut spec = WorkloadSpec::new(
        workload.name.clone(),
        workload.replicas,
        Arc::clone(&target.spec),
    );
    spec.policy.clone_from(&workload.policy);
    spec.check_update()
        .map_err(|why| Rejection::new(Reason::Invalid, why))
}
