//! Creates, updates and removes namespaces, and checks new work against their quotas.

use prism_spec::{InstanceSpec, JobSpec};
use prism_types::{Name, Reason, Rejection, Resources};

use super::isolation;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::remove;
use crate::{Change, NamespaceRecord, Quota, Reply, State, Subject, TokenRecord, Visibility};

/// Maximum number of namespaces.
const NAMESPACES_MAX: usize = 1_000;

pub(crate) fn put(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    quota: &Quota,
    new: Option<bool>,
    require_microvm: Option<bool>,
) -> Result<Reply, Rejection> {
    let existing = d.state.namespace(name);
    match (existing, new) {
        (Some(_), Some(true)) => {
            return Err(Rejection::new(
                Reason::Conflict,
                format!("namespace {name} already exists; change it with prismctl namespace set"),
            ));
        }
        (None, Some(false)) => {
            d.state
                .find_namespace(name.as_str(), &Visibility::everything())?;
        }
        _ => {}
    }
    let was_required = existing.is_some_and(|existing| existing.require_microvm);
    let require_microvm = require_microvm.unwrap_or(was_required);
    let requirement = match (was_required, require_microvm) {
        (false, true) => {
            isolation::may_require(d.state, name)?;
            "; microVMs are required"
        }
        (true, false) => "; microVMs are no longer required",
        _ => "",
    };
    if require_microvm == was_required && existing.is_some_and(|existing| existing.quota == *quota)
    {
        return Ok(Reply::Ok);
    }
    if existing.is_none() && d.state.namespaces.0.len() >= NAMESPACES_MAX {
        return Err(Rejection::new(
            Reason::Conflict,
            format!("the limit of {NAMESPACES_MAX} namespaces has been reached; remove one first"),
        ));
    }
    let (kind, description) = match existing {
        None => ("namespace.created", format!("created: {quota}")),
        Some(existing) if existing.quota == *quota => ("namespace.changed", "changed".to_owned()),
        Some(existing) => (
            "namespace.changed",
            format!("has a new quota: {quota}; previously: {}", existing.quota),
        ),
    };
    let fresh = || NamespaceRecord {
        created: d.now,
        events_from: d.meta.events_next,
        ..NamespaceRecord::unconfigured(name.clone())
    };
    let record = existing.cloned().unwrap_or_else(fresh);
    d.changes.push(Change::Namespace(NamespaceRecord {
        quota: *quota,
        require_microvm,
        snapshots: quota.disk.map_or(0, |_| record.snapshots),
        ..record
    }));
    let message = format!("namespace {name} {description}{requirement}");
    d.event(kind, Subject::Namespace(name.clone()), None, message);
    Ok(Reply::Ok)
}

pub(crate) fn set_snapshot_bytes(d: &mut ChangeBuilder<'_>, name: &Name, bytes: u64) -> Reply {
    let limited = d.state.namespace(name).filter(|n| n.quota.disk.is_some());
    if let Some(record) = limited.filter(|record| record.snapshots != bytes) {
        d.changes.push(Change::Namespace(NamespaceRecord {
            snapshots: bytes,
            ..record.clone()
        }));
    }
    Reply::Ok
}

fn is_scoped_to(token: &TokenRecord, name: &Name) -> bool {
    let namespaces = token.scope.namespaces.as_ref();
    namespaces.is_some_and(|namespaces| namespaces.contains(name))
}

/// Checks that the namespace has no active work, retained sandbox files or valid tokens.
fn check_removable(d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
    d.state
        .find_namespace(name.as_str(), &Visibility::everything())?;
    if *name == crate::access::namespace::default_name() {
        return Err(Rejection::new(
            Reason::WrongState,
            "the default namespace cannot be removed",
        ));
    }
    check_no_definitions(d, name)?;
    crate::agents::decide::removal::check_finished(d.state, name)?;
    let used = d.state.usage(name);
    if used.jobs > 0 || used.sandboxes > 0 {
        return Err(Rejection::retryable(
            Reason::WrongState,
            format!(
                "namespace {name} has {} jobs and {} sandboxes that are still active; stop them or wait for them to finish",
                used.jobs, used.sandboxes
            ),
        ));
    }
    let scoped = d.state.tokens().filter(|t| is_scoped_to(t, name));
    let tokens = scoped
        .filter(|t| t.expires.is_none_or(|at| at > d.now))
        .count();
    if tokens > 0 {
        // The tokens would grant access to a future namespace with the same name.
        return Err(Rejection::new(
            Reason::WrongState,
            format!(
                "namespace {name} is used by {tokens} tokens; revoke them first (see prismctl token ls)"
            ),
        ));
    }
    if let Some(kept) = d
        .state
        .sandboxes()
        .find(|s| s.is_kept() && s.spec.namespace == *name)
    {
        // A future namespace with the same name would inherit these files.
        return Err(Rejection::new(
            Reason::WrongState,
            format!(
                "namespace {name} still holds the files of sandbox {}; remove the sandbox first",
                kept.id
            ),
        ));
    }
    Ok(())
}

/// Refuses while a stack, workload, schedule or pool depends on the namespace.
fn check_no_definitions(d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
    if let Some(stack) = d.state.stacks().find(|s| s.namespace == *name) {
        let message = format!(
            "namespace {name} still has the stack {0}; run `prismctl stack down {0}` first",
            stack.name
        );
        return Err(Rejection::retryable(Reason::WrongState, message));
    }
    if let Some(workload) = d.state.workloads().find(|w| w.namespace == *name) {
        let message = format!(
            "namespace {name} still has the workload {}; delete the workload first",
            workload.name
        );
        return Err(Rejection::retryable(Reason::WrongState, message));
    }
    if let Some(schedule) = d.state.schedules().find(|s| s.namespace == *name) {
        let message = format!(
            "namespace {name} still has the schedule {}; remove the schedule first",
            schedule.name
        );
        return Err(Rejection::new(Reason::WrongState, message));
    }
    if let Some(pool) = d.state.pool_using_secret(name, |_| true) {
        let message = format!(
            "namespace {name} holds the secrets of pool {}; change or remove the pool first",
            pool.spec.name
        );
        return Err(Rejection::new(Reason::WrongState, message));
    }
    Ok(())
}

/// Removes as many of the namespace's jobs as fit in one decision, and returns the number remaining.
fn remove_jobs(d: &mut ChangeBuilder<'_>, name: &Name) -> usize {
    let state = d.state;
    let Some(footprint) = state.index.footprints.of.get(name) else {
        return 0;
    };
    let (mut remaining, mut keys) = (footprint.finished.len(), 0);
    for job in footprint
        .finished
        .iter()
        .filter_map(|(_, id)| state.job(*id))
    {
        if keys >= remove::KEYS_AT_ONCE {
            break;
        }
        keys += remove::untold(d, job);
        remaining -= 1;
    }
    remaining
}

pub(crate) fn empty(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<Reply, Rejection> {
    check_removable(d, name)?;
    check_no_volumes(d, name)?;
    // Agents go first, because their steps may still refer to jobs.
    match d.state.agents.namespace_bytes(name) {
        0 => _ = remove_jobs(d, name),
        _ => crate::agents::decide::removal::empty_namespace(d, name),
    }
    Ok(Reply::Ok)
}

/// Removes a namespace with its retained data, so that a new one with the same name starts empty.
/// Its events stay visible to tokens for all namespaces.
pub(crate) fn remove(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<Reply, Rejection> {
    check_removable(d, name)?;
    check_no_volumes(d, name)?;
    if d.state.agents.namespace_bytes(name) > 0 {
        let why = format!(
            "namespace {name} has finished agents or shared keys that must be removed first"
        );
        return Err(Rejection::retryable(Reason::Overloaded, why));
    }
    if let remaining @ 1.. = remove_jobs(d, name) {
        let why = format!("namespace {name} has {remaining} more jobs than can be removed at once");
        return Err(Rejection::retryable(Reason::Overloaded, why));
    }
    let state = d.state;
    let instances = state.instances().filter(|i| i.spec.namespace == *name);
    instances.for_each(|i| crate::instances::decide::instance::forget(d, i));
    for volume in state.volumes.within(name).filter(|it| !it.is_present()) {
        crate::volumes::decide::forget(d, volume);
    }
    let templates = state.templates(name);
    d.changes
        .extend(templates.map(|it| Change::TemplateRemoved(name.clone(), it.name.clone())));
    let hooks = state.webhooks().filter(|hook| hook.namespace == *name);
    d.changes
        .extend(hooks.map(|hook| Change::WebhookRemoved(name.clone(), hook.name.clone())));
    let secrets = state.secrets().filter(|secret| secret.namespace == *name);
    d.changes
        .extend(secrets.map(|secret| Change::SecretRemoved(name.clone(), secret.name.clone())));
    let expired = state.tokens().filter(|t| is_scoped_to(t, name));
    d.changes
        .extend(expired.map(|t| Change::TokenRemoved(t.id)));
    let removed = state.index.removed.get(name).into_iter().flatten();
    d.changes
        .extend(removed.map(|(_, id)| Change::RemovedForgotten(*id)));
    let mut history = state.history.clone();
    if history.removed.remove(&Some(name.clone())).is_some() {
        d.changes.push(Change::History(history));
    }
    let message = format!("namespace {name} removed, with its finished jobs and snapshots");
    d.event(
        "namespace.removed",
        Subject::Namespace(name.clone()),
        None,
        message,
    );
    for (_, stack) in d.state.removed_stacks.keys().filter(|key| key.0 == *name) {
        d.changes
            .push(Change::StackRemoved(name.clone(), stack.clone()));
    }
    d.changes.push(Change::NamespaceRemoved(name.clone()));
    Ok(Reply::Ok)
}

/// Returns the namespace, if it exists and its total quota could accommodate the request.
fn admit<'a>(
    state: &'a State,
    name: &Name,
    need: &Resources,
    tasks: u32,
) -> Result<&'a NamespaceRecord, Rejection> {
    let namespace = state.find_namespace(name.as_str(), &Visibility::everything())?;
    match namespace.quota.infeasible_reason(need, tasks) {
        None => Ok(namespace),
        Some(why) => Err(Rejection::new(
            Reason::Invalid,
            format!(
                "the request exceeds the quota of namespace {name} and would never run: it needs {why}"
            ),
        )),
    }
}

/// Checks an instance against its namespace's quota and required isolation.
pub(crate) fn admit_instance<'a>(
    state: &'a State,
    spec: &InstanceSpec,
) -> Result<&'a NamespaceRecord, Rejection> {
    isolation::admit_instance(state, spec)?;
    admit(state, &spec.namespace, &spec.charged(), 0)
}

/// Checks a job's tasks against the namespace's quota and required isolation. A sweep's aggregate
/// may need more than its beams.
pub(crate) fn admit_job(state: &State, spec: &JobSpec) -> Result<(), Rejection> {
    isolation::admit_job(state, spec)?;
    admit(state, &spec.namespace, &spec.reserves(), 1)?;
    let Some(need) = &spec.aggregate_reserves() else {
        return Ok(());
    };
    admit(state, &spec.namespace, need, 1).map_err(|why| Rejection {
        message: format!("aggregate: {}", why.message),
        ..why
    })?;
    Ok(())
}

/// Rejects removal while persistent volumes exist, because a future namespace with the same name
/// would inherit their files.
fn check_no_volumes(d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
    let persistent = d.state.volumes_in(name).find(|it| it.owner().is_none());
    match persistent.map(crate::VolumeRecord::name) {
        Some(volume) => Err(Rejection::new(
            Reason::Conflict,
            format!(
                "namespace {name} still has the volume {volume}; remove it first: prismctl volume rm {volume} --namespace {name}"
            ),
        )),
        None => Ok(()),
    }
}
