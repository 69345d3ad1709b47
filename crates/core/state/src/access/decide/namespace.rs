//! Creates, updates and removes namespaces, and checks new work against their quotas.

use prism_spec::{InstanceSpec, JobSpec};
use prism_types::{Name, Reason, Rejection, Resources};

use super::isolation;
use crate::area::{NAMESPACE_CHECK_ORDER, NAMESPACE_REMOVAL_ORDER, areas};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::area::remove_jobs;
use crate::{AccessChange, NamespaceRecord, Quota, Reply, State, Subject, Visibility};

/// Maximum number of namespaces.
const NAMESPACES_MAX: usize = 1_000;

pub(crate) fn put(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    quota: &Quota,
    new: Option<bool>,
    require_microvm: Option<bool>,
) -> Result<Reply, Rejection> {
    if quota.agents.is_some() {
        d.state.require_format_4("quotas on agents")?;
    }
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
    d.push(AccessChange::Namespace(NamespaceRecord {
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
        d.push(AccessChange::Namespace(NamespaceRecord {
            snapshots: bytes,
            ..record.clone()
        }));
    }
    Reply::Ok
}

pub(crate) fn empty(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<Reply, Rejection> {
    check_removable(d, name)?;
    // Agents go first, because their steps may still refer to jobs.
    match d.state.agents.uses_namespace(name) {
        false => _ = remove_jobs(d, name),
        true => crate::agents::decide::removal::empty_namespace(d, name),
    }
    Ok(Reply::Ok)
}

/// Returns the namespace, if it exists and its total quota could accommodate the request.
pub(crate) fn admit<'a>(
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
    areas(NAMESPACE_CHECK_ORDER).try_for_each(|area| area.check_namespace_unused(d, name))
}

/// Removes a namespace with its retained data, so that a new one with the same name starts empty.
/// Its events stay visible to tokens for all namespaces.
pub(crate) fn remove(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<Reply, Rejection> {
    check_removable(d, name)?;
    areas(NAMESPACE_REMOVAL_ORDER).try_for_each(|area| area.remove_namespace(d, name))?;
    let message = format!("namespace {name} removed, with its finished jobs and snapshots");
    d.event(
        "namespace.removed",
        Subject::Namespace(name.clone()),
        None,
        message,
    );
    d.push(AccessChange::NamespaceRemoved(name.clone()));
    Ok(Reply::Ok)
}
