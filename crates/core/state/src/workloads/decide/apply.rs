//! Creates a workload from a spec, or updates it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::WorkloadSpec;
use prism_types::{DesiredState, Reason, Rejection, RevisionCause, RolloutPhase, WorkloadId};

use super::{WorkloadRefusal, admission, change, ports, revision};
use crate::access::decide::token::caller_rights;
use crate::decide::draft::ChangeBuilder;
use crate::{AccessNeeds, ExpectedVersion, Reply, RevisionRecord, Rollout, State, WorkloadRecord};

const WORKLOADS_MAX: usize = 10_000;

pub(crate) fn apply(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
    expected: Option<ExpectedVersion>,
    stopped: Option<bool>,
) -> Result<Reply, Rejection> {
    d.state.check_workload_support()?;
    let state = d.state;
    if spec.instance.file_mounts().next().is_some() {
        state.require_format(crate::DataFormat::Turns, "volumes for one file")?;
    }
    let old = state.workload_named(&spec.instance.namespace, &spec.name);
    if let Some(old) = old {
        crate::stacks::decide::check_standalone(state, old)?;
    }
    let reply = create_or_update(d, id, spec, expected, stopped, false)?;
    super::settle_relations(d)?;
    if let Some(old) = old {
        crate::apps::follow::applied(d, old, spec)?;
    }
    Ok(reply)
}

/// Applies one workload of an app. A stopped one stays stopped.
pub(crate) fn apply_process(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
) -> Result<Reply, WorkloadRefusal> {
    create_or_update(d, id, spec, None, None, false)
}

/// Applies one service of a stack, and starts it if it is stopped, has failed or has exited.
/// With `has_lost_data`, a completed one-shot also runs again.
pub(crate) fn apply_service(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
    has_lost_data: bool,
) -> Result<Reply, WorkloadRefusal> {
    create_or_update(d, id, spec, None, Some(false), has_lost_data)
}

/// Applies an edit of a stack's service. A service that does not run is not started.
pub(crate) fn edit_service(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
    expected: ExpectedVersion,
) -> Result<Reply, WorkloadRefusal> {
    create_or_update(d, id, spec, Some(expected), None, false)
}

fn create_or_update(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
    expected: Option<ExpectedVersion>,
    stopped: Option<bool>,
    has_lost_data: bool,
) -> Result<Reply, WorkloadRefusal> {
    AccessNeeds::of_workload(spec)
        .check_fields(d.state, caller_rights(d, &spec.instance.namespace))
        .map_err(|(field, why)| WorkloadRefusal::new(id, field, why))?;
    d.state.check_model_support(&spec.instance.attached)?;
    super::offload::check(d.state, spec)
        .map_err(|(field, why)| WorkloadRefusal::new(id, field, why))?;
    super::logins::check(d.state, spec).map_err(|why| WorkloadRefusal::new(id, "routes", why))?;
    let Some(old) = d.state.workload_named(&spec.instance.namespace, &spec.name) else {
        if let Some(expected) = expected {
            let message = format!(
                "workload {} does not exist, but the request expects revision {}; apply it without a precondition",
                spec.name, expected.revision
            );
            return Err(Rejection::new(Reason::Conflict, message).into());
        }
        return create(d, id, spec, stopped.unwrap_or(false));
    };
    admission::check_changeable(old, expected)?;
    let mut new = old.clone();
    let mut target = &super::target(d.state, old)?.spec;
    if !old.has_applied(spec) {
        target = &spec.instance;
        update(d, &mut new, spec);
    }
    if new != *old {
        announce(d, &new, "workload.updated");
    }
    let starts_service = spec.instance.service.stack.is_some() && stopped == Some(false);
    if starts_service && new.revision == old.revision {
        if has_lost_data && new.policy.one_shot && old.rollout.phase == RolloutPhase::Complete {
            change::start_again(d, &mut new, "because data that it depends on was lost")?;
        } else {
            retry(d, &mut new)?;
        }
    }
    change::set_stopped(d, &mut new, stopped.unwrap_or(old.stopped));
    super::commit(d, old, new, target)
}

/// Restarts an unchanged service that has failed, or that has exited and is not a one-shot.
fn retry(d: &mut ChangeBuilder<'_>, workload: &mut WorkloadRecord) -> Result<(), Rejection> {
    // A restart would interrupt an import or a recovery that is merely slow.
    let is_busy = workload.rollout.resumes
        || d.state
            .target_replicas(workload)
            .any(|i| i.is_initialising());
    let has_exited = d.state.target_replicas(workload).any(|i| {
        i.state.is_final() && !i.is_evicted() && !(workload.policy.one_shot && i.has_succeeded())
    });
    if !is_busy && (has_exited || workload.rollout.phase == RolloutPhase::Failed) {
        if can_resume(d.state, workload, super::target(d.state, workload)?) {
            return resume(d, workload);
        }
        return change::start_again(d, workload, "because it had failed or exited");
    }
    // The file matches the restored revision, so the failure no longer applies.
    workload.rollout.phase = match workload.rollout.phase {
        RolloutPhase::RolledBack => RolloutPhase::Complete,
        RolloutPhase::RollingBack => RolloutPhase::Rolling,
        _ => return Ok(()),
    };
    workload.rollout.failure = None;
    Ok(())
}

/// Whether the exited replicas of a one-shot, or of a service that has worked, can run again as they are.
fn can_resume(state: &State, workload: &WorkloadRecord, target: &RevisionRecord) -> bool {
    let has_current_secrets = target
        .spec
        .resolved
        .secret_versions
        .iter()
        .all(|(name, version)| {
            state
                .secret(&workload.namespace, name)
                .is_none_or(|secret| secret.updated == *version)
        });
    let is_repeatable = match workload.policy.one_shot {
        true => state.target_replicas(workload).all(|i| i.is_kept()),
        false => target.completed,
    };
    is_repeatable
        && has_current_secrets
        && workload.rollout.hook_done
        && state.target_replicas(workload).any(|i| i.is_kept())
}

/// Marks the exited replicas as stopped, so that the controller starts them with their files.
fn resume(d: &mut ChangeBuilder<'_>, workload: &mut WorkloadRecord) -> Result<(), Rejection> {
    let state = d.state;
    for replica in state.target_replicas(workload) {
        if replica.state.is_final() && !replica.is_evicted() {
            super::replica::set_desired(d, replica.id, DesiredState::Stopped)?;
        }
    }
    let phase = match workload.policy.one_shot {
        // This phase waits for other migrations.
        true => RolloutPhase::Fetching,
        false => RolloutPhase::Rolling,
    };
    workload.rollout = Rollout::begin(phase, true, d.now);
    if !super::target(state, workload)?
        .spec
        .service
        .depends_on
        .is_empty()
    {
        workload.rollout.phase = RolloutPhase::Fetching;
        workload.rollout.awaits_dependencies = true;
    }
    super::emit(
        d,
        workload,
        "workload.started",
        "started because it had exited",
    );
    Ok(())
}

fn create(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    spec: &WorkloadSpec,
    stopped: bool,
) -> Result<Reply, WorkloadRefusal> {
    if d.state.revisions_of(id).next().is_some() {
        let message = format!("workload {id} already exists");
        return Err(Rejection::new(Reason::Conflict, message).into());
    }
    if super::WorkloadOverlay::of(d).all().count() >= WORKLOADS_MAX {
        let message =
            format!("the limit of {WORKLOADS_MAX} workloads has been reached; delete some first");
        return Err(Rejection::new(Reason::Overloaded, message).into());
    }
    let awaits_dependencies = !spec.instance.service.depends_on.is_empty();
    let rollout = match spec.policy.update.before {
        Some(_) => Rollout::begin(RolloutPhase::Fetching, false, d.now),
        None if awaits_dependencies || spec.policy.one_shot => {
            Rollout::begin(RolloutPhase::Fetching, true, d.now)
        }
        None => Rollout::begin(RolloutPhase::Rolling, true, d.now),
    };
    let record = WorkloadRecord {
        id,
        name: spec.name.clone(),
        namespace: spec.instance.namespace.clone(),
        revision: 1,
        replicas: crate::replicas_after_apply(None, spec),
        next_instance: 0,
        deleting: false,
        created: d.now,
        updated: d.now,
        policy: spec.policy.clone(),
        stopped,
        version: 1,
        last_revision: 1,
        revision_id: spec.revision_id.clone(),
        stable_revision: None,
        scaled: d.now,
        data_nodes: d.state.kept_data_nodes(spec),
        lost_slots: BTreeMap::new(),
        admitted_slots: Default::default(),
        disk_snapshots: BTreeMap::new(),
        remove_volumes: false,
        is_dropped: false,
        server_volumes: BTreeSet::new(),
        removal_error: None,
        rollout: Rollout {
            awaits_dependencies,
            ..rollout
        },
        address: Some(d.meta.next_addresses.next_workload(d.state)?),
        published: spec.policy.publish.clone(),
        only_node: crate::workloads::exposure::pinned_node(&spec.instance),
    };
    admission::check_limits(d, &record, &spec.instance)?;
    let first = applied_revision(d, 1, spec);
    revision::store(d, id, first);
    d.changes
        .extend(d.state.forget_mounts(&record.namespace, &record.name));
    announce(d, &record, "workload.created");
    super::store(d, record);
    Ok(Reply::WorkloadApplied {
        id,
        revision: 1,
        changed: true,
    })
}

fn update(d: &mut ChangeBuilder<'_>, workload: &mut WorkloadRecord, spec: &WorkloadSpec) {
    match d.state.matching_revision(workload, spec) {
        Some(same) if same.number == workload.revision => {}
        Some(stable) => revision::return_to(d, workload, stable),
        None => {
            let next = applied_revision(d, workload.last_revision + 1, spec);
            revision::advance_to(d, workload, next);
        }
    }
    workload.replicas = crate::replicas_after_apply(Some(workload.replicas), spec);
    workload.published = ports::reuse_allocated(workload, &spec.policy.publish);
    workload.policy.clone_from(&spec.policy);
    workload.revision_id.clone_from(&spec.revision_id);
}

fn applied_revision(d: &ChangeBuilder<'_>, number: u64, spec: &WorkloadSpec) -> RevisionRecord {
    RevisionRecord {
        before: spec.policy.update.before.clone(),
        revision_id: spec.revision_id.clone(),
        ..revision::new(d, number, Arc::clone(&spec.instance), RevisionCause::Apply)
    }
}

fn announce(d: &mut ChangeBuilder<'_>, workload: &WorkloadRecord, kind: &str) {
    let replicas = match workload.policy.per_node {
        true => "per_node".to_owned(),
        false => workload.replicas.to_string(),
    };
    // A deploy that a Git push starts has no response to carry the warning.
    let note = super::logins::offline_note(d.state, workload);
    let message = format!("revision {}, replicas {replicas}{note}", workload.revision);
    super::emit(d, workload, kind, &message);
}
