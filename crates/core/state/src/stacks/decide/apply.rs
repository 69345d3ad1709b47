//! Creates or updates a stack and its workloads in one decision.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::StackSpec;
use prism_types::{Name, Reason, Rejection, WorkloadId};

use crate::decide::draft::ChangeBuilder;
use crate::workloads::decide::WorkloadRefusal;
use crate::workloads::decide::replica::derived_id;
use crate::{Reply, StackRecord, StackRequest, StackVolumes, State, Visibility};

pub(super) const STACKS_MAX: usize = 10_000;

pub(crate) fn apply(d: &mut ChangeBuilder<'_>, request: &StackRequest) -> Result<Reply, Rejection> {
    let (state, spec) = (d.state, &*request.spec);
    let old = state.stack(&spec.namespace, &spec.name);
    admit(state, request, old)?;
    check_services(state, spec)?;
    if let Some(old) = old.filter(|old| has_applied(state, old, spec)) {
        return Ok(Reply::StackApplied {
            version: old.version,
            changed: false,
        });
    }
    require_unchanged(state, request)?;
    let services = apply_services(d, request, old)?;
    let workloads_changed = !d.changes.is_empty();
    let mut secrets: BTreeSet<String> = spec.secrets.iter().cloned().collect();
    for name in old.iter().flat_map(|old| &old.secrets) {
        if !secrets.contains(name)
            && (spec.partial || !super::release_secret(d, &spec.namespace, name))
        {
            secrets.insert(name.clone());
        }
    }
    let mut edits = request.edits.clone();
    edits.retain(|service, all| services.contains_key(service) && !all.is_empty());
    let mut new = StackRecord {
        edits,
        name: spec.name.clone(),
        namespace: spec.namespace.clone(),
        engine: spec.engine,
        volumes: StackVolumes::after_apply(state, old, spec, &services),
        services,
        source: spec.source.clone(),
        revision_id: spec.revision_id.clone(),
        secrets: secrets.into_iter().collect(),
        version: old.map_or(0, |old| old.version),
        author: old.and_then(|old| old.author.clone()),
        files: spec.files.clone(),
        removed: false,
        deleting: false,
        last_error: None,
        created: old.map_or(d.now, |old| old.created),
        updated: old.map_or(d.now, |old| old.updated),
    };
    let changed = workloads_changed
        || old.is_none_or(|old| {
            (&old.services, &old.source, &old.revision_id)
                != (&new.services, &new.source, &new.revision_id)
        });
    if changed {
        new.version += 1;
        new.updated = d.now;
        new.author.clone_from(&d.caller_name);
        let kind = old.map_or("stack.created", |_| "stack.updated");
        let message = format!("was applied as version {} {}", new.version, d.by_caller());
        super::emit(d, &new, kind, &message);
    }
    let version = new.version;
    if old != Some(&new) {
        super::store_or_remove(d, new);
    }
    Ok(Reply::StackApplied { version, changed })
}

fn require_unchanged(state: &State, request: &StackRequest) -> Result<(), Rejection> {
    for (id, checked) in &request.checked_services {
        if let Some(changed) = state.workload(*id).filter(|it| !checked.matches(it)) {
            let message = format!(
                "workload {} changed during the deployment; try again",
                changed.name
            );
            let mut rejection = Rejection::new(Reason::Conflict, message);
            rejection.retryable = true;
            return Err(rejection);
        }
    }
    Ok(())
}

fn apply_services(
    d: &mut ChangeBuilder<'_>,
    request: &StackRequest,
    old: Option<&StackRecord>,
) -> Result<BTreeMap<String, WorkloadId>, Rejection> {
    let (state, spec) = (d.state, &*request.spec);
    let mut services = BTreeMap::new();
    for (position, service) in (0..).zip(&spec.services) {
        let existing = state.workload_named(&spec.namespace, &service.workload.name);
        let id = existing.map_or_else(|| WorkloadId(derived_id(request.seed, position)), |w| w.id);
        services.insert(service.name.clone(), id);
    }
    for (name, id) in old.iter().flat_map(|old| &old.services) {
        if services.values().any(|kept| kept == id) {
            continue;
        }
        let one_off = state.workload(*id).filter(|it| it.policy.one_off);
        let stays = match one_off {
            Some(workload) => !workload.stopped,
            None => spec.partial || spec.inactive.contains(name),
        };
        if stays && !services.contains_key(name) {
            services.insert(name.clone(), *id);
        } else {
            crate::workloads::decide::begin_delete(d, *id, one_off.is_some())?;
        }
    }
    let affected = with_dependents(spec, &request.emptied);
    for service in &spec.services {
        let (id, workload) = (services[&service.name], &service.workload);
        crate::workloads::decide::apply_service(d, id, workload, affected.contains(&workload.name))
            .map_err(|refusal| about_service(request, &service.name, refusal))?;
    }
    let may_restart =
        |name: &Name| !spec.partial || spec.services.iter().any(|it| it.workload.name == *name);
    crate::workloads::decide::settle_relations_within(d, &may_restart).map_err(|refusal| {
        let workload = refusal.origin.map(|(id, _)| id);
        match services.iter().find(|(_, id)| Some(**id) == workload) {
            Some((name, _)) => about_service(request, name, refusal),
            None => refusal.rejection,
        }
    })?;
    Ok(services)
}

/// The given workloads, and those that depend on them directly or indirectly.
fn with_dependents<'a>(spec: &'a StackSpec, workloads: &'a [Name]) -> BTreeSet<&'a Name> {
    let mut dependents = BTreeMap::<&Name, Vec<&Name>>::new();
    for service in &spec.services {
        for dependency in &service.workload.instance.service.depends_on {
            dependents
                .entry(&dependency.workload)
                .or_default()
                .push(&service.workload.name);
        }
    }
    let (mut found, mut pending) = (BTreeSet::new(), Vec::from_iter(workloads));
    while let Some(name) = pending.pop() {
        found.insert(name);
        pending.extend(dependents.remove(name).unwrap_or_default());
    }
    found
}

/// Names the service of a refusal, and its Compose keys if they are known.
fn about_service(request: &StackRequest, service: &str, refusal: WorkloadRefusal) -> Rejection {
    let keys = refusal
        .origin
        .and_then(|(_, field)| request.compose_keys.get(service)?.get(field));
    let subject = match keys {
        Some(keys) => format!("service {service} ({}): ", keys.join(", ")),
        None => format!("service {service}: "),
    };
    let mut rejection = refusal.rejection;
    rejection.message.insert_str(0, &subject);
    rejection
}

/// A repeated `revision_id` is skipped, unless there is a failure to retry.
fn has_applied(state: &State, old: &StackRecord, spec: &StackSpec) -> bool {
    let mut workloads = old.services.values().filter_map(|id| state.workload(*id));
    spec.revision_id.is_some()
        && spec.revision_id == old.revision_id
        && old.last_error.is_none()
        && workloads.all(|w| w.rollout.failure.is_none())
}

fn admit(
    state: &State,
    request: &StackRequest,
    old: Option<&StackRecord>,
) -> Result<(), Rejection> {
    let name = &request.spec.name;
    state.require_named_format("stacks")?;
    if request
        .spec
        .services
        .iter()
        .any(|it| it.workload.policy.one_off)
    {
        state.require_format_4("one-off containers")?;
    }
    state.find_namespace(request.spec.namespace.as_str(), &Visibility::everything())?;
    if old.is_some_and(|old| old.deleting) {
        let message =
            format!("stack {name} is being deleted; try again when its services have stopped");
        return Err(Rejection::retryable(Reason::Conflict, message));
    }
    let version = old.map_or(0, |old| old.version);
    if let Some(expected) = request
        .expected_version
        .filter(|expected| *expected != version)
    {
        let message = format!(
            "stack {name} is at version {version}, but the request expects version {expected}; get the stack again and retry"
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    if old.is_none() && state.stacks.len() >= STACKS_MAX {
        let message =
            format!("the limit of {STACKS_MAX} stacks has been reached; delete some first");
        return Err(Rejection::new(Reason::Overloaded, message));
    }
    Ok(())
}

/// Checks that each service has a workload of its own.
fn check_services(state: &State, spec: &StackSpec) -> Result<(), Rejection> {
    let (mut names, mut workloads) = (BTreeSet::new(), BTreeSet::new());
    for service in &spec.services {
        let (name, workload, instance) = (
            &service.name,
            &service.workload.name,
            &service.workload.instance,
        );
        let member = instance.service.stack.as_ref();
        if instance.namespace != spec.namespace
            || member.is_none_or(|member| member.stack != spec.name)
        {
            let message = format!("service {name} is not a member of stack {}", spec.name);
            return Err(Rejection::new(Reason::Invalid, message));
        }
        let is_foreign = state
            .workload_named(&spec.namespace, workload)
            .is_some_and(|w| {
                !w.deleting
                    && state
                        .stack_of(w)
                        .is_none_or(|stack| stack.name != spec.name)
            });
        if is_foreign || !names.insert(name) || !workloads.insert(workload) {
            let message = format!(
                "service {name} needs the workload name {workload}, which is taken; rename the service or the stack"
            );
            return Err(Rejection::new(Reason::Conflict, message));
        }
    }
    Ok(())
}
