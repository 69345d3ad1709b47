//! Handles the commands on stacks.

pub(crate) mod apply;
mod check;
mod edit;

use prism_types::{Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::impact::KeptMount;
use crate::{DataFormat, Reply, StackChange, StackRecord, State, Subject, WorkloadRecord};

pub(crate) use apply::apply;
pub use check::check_stack;
pub(crate) use edit::edit_service;

/// Maximum number of characters kept of a redeploy's error.
const ERROR_MAX: usize = 4_000;

pub(crate) fn delete(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &Name,
    volumes: bool,
) -> Result<Reply, Rejection> {
    let old = known(d.state, namespace, name)?;
    if !old.deleting {
        let with = if volumes { ", with its volumes" } else { "" };
        let message = format!("is being deleted {}{with}", d.by_caller());
        emit(d, old, "stack.deleting", &message);
        let mut record = StackRecord {
            deleting: true,
            edits: Default::default(),
            files: match volumes {
                true => prism_spec::StackFiles::default(),
                false => old.files.clone(),
            },
            updated: d.now,
            ..old.clone()
        };
        if volumes {
            record.volumes.kept.clear();
        } else if d.state.data_format() >= DataFormat::Volumes {
            record.volumes.kept = KeptMount::all(d.state, old);
        }
        store_or_remove(d, record);
    }
    // This includes services that have left the file and are still stopping.
    let state = d.state;
    for member in state.workloads().filter(|w| w.namespace == *namespace) {
        if state
            .origin_stack(member)
            .is_some_and(|stack| stack.name == *name)
        {
            if member.policy.one_off && member.deleting && !old.deleting && !volumes {
                // From now on, the flag would extend to the stack's volumes.
                let record = WorkloadRecord {
                    remove_volumes: false,
                    removal_error: None,
                    ..member.clone()
                };
                crate::workloads::decide::store(d, record);
            } else {
                crate::workloads::decide::begin_delete(d, member.id, volumes)?;
            }
        }
    }
    Ok(Reply::Ok)
}

/// Deletes the temporary service of a `stack run`, with its anonymous volumes.
pub(crate) fn delete_one_off(
    d: &mut ChangeBuilder<'_>,
    workload: &WorkloadRecord,
) -> Result<Reply, Rejection> {
    if workload.deleting {
        return Ok(Reply::Ok);
    }
    // `down --volumes` deletes a stack's volumes through its services, so one must remain.
    if let Some(stack) = d.state.stack_of(workload)
        && stack.services.len() == 1
    {
        let message = format!(
            "workload {} is the last service of its stack; run `prismctl stack down {}`",
            workload.name, stack.name
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    workload_removed(d, workload);
    crate::workloads::decide::begin_delete(d, workload.id, true)
}

pub(crate) fn record_error(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &Name,
    message: &str,
) -> Result<Reply, Rejection> {
    let mut record = known(d.state, namespace, name)?.clone();
    let message: String = message.chars().take(ERROR_MAX).collect();
    emit(
        d,
        &record,
        "stack.failed",
        &format!("was not redeployed: {message}"),
    );
    record.last_error = Some(message);
    store_or_remove(d, record);
    Ok(Reply::Ok)
}

/// Refuses to apply or delete a stack's workload directly.
pub(crate) fn check_standalone(state: &State, workload: &WorkloadRecord) -> Result<(), Rejection> {
    let Some(stack) = state.stack_of(workload).filter(|stack| !stack.deleting) else {
        return Ok(());
    };
    let message = format!(
        "workload {} belongs to stack {}; edit its Compose file and run `prismctl stack up`",
        workload.name, stack.name
    );
    Err(Rejection::new(Reason::Conflict, message))
}

pub(crate) fn workload_removed(d: &mut ChangeBuilder<'_>, workload: &WorkloadRecord) {
    if let Some(mut stack) = d.state.stack_of(workload).cloned() {
        stack.services.retain(|_, id| *id != workload.id);
        store_or_remove(d, stack);
    }
}

fn store_or_remove(d: &mut ChangeBuilder<'_>, stack: StackRecord) {
    if stack.deleting && stack.services.is_empty() {
        for secret in &stack.secrets {
            release_secret(d, &stack.namespace, secret);
        }
        emit(d, &stack, "stack.deleted", "deleted");
        if stack.files.has_host_data()
            || !stack.volumes.kept.is_empty()
            || (stack.files.origin.is_some() && d.state.stack_has_volumes(&stack))
        {
            return remember(d, stack);
        }
        d.push(StackChange::Removed(stack.namespace, stack.name));
    } else {
        d.push(StackChange::Put(Box::new(stack)));
    }
}

/// Keeps the location of a deleted stack's data, so that an apply from another directory finds it.
fn remember(d: &mut ChangeBuilder<'_>, mut stack: StackRecord) {
    let removed = &d.state.removed_stacks;
    if removed.len() >= apply::STACKS_MAX
        && let Some(oldest) = removed.values().min_by_key(|it| it.updated)
    {
        d.push(StackChange::Removed(
            oldest.namespace.clone(),
            oldest.name.clone(),
        ));
    }
    stack.removed = true;
    d.push(StackChange::Put(Box::new(stack)));
}

/// Removes a secret unless a route, an agent or a retained revision uses it. Returns whether it is gone.
fn release_secret(d: &mut ChangeBuilder<'_>, namespace: &Name, name: &str) -> bool {
    let is_used = d.state.retained_revisions().any(|(workload, revision)| {
        workload.namespace == *namespace
            && !workload.deleting
            && revision.spec.resolved.secret_versions.contains_key(name)
    });
    let uses = |spec: &prism_spec::InstanceSpec| {
        spec.namespace == *namespace && spec.attached.secrets.iter().any(|used| used.name == name)
    };
    let agent = d.state.agent_using(uses);
    d.state.secret(namespace, name).is_none()
        || (!is_used
            && agent.is_none()
            && d.state.agent_type_using(true, uses).is_none()
            && crate::access::decide::secret::remove(d, namespace, name).is_ok())
}

fn known<'a>(
    state: &'a State,
    namespace: &Name,
    name: &Name,
) -> Result<&'a StackRecord, Rejection> {
    state.stack(namespace, name).ok_or_else(|| {
        let message = format!("there is no stack {name} in namespace {namespace}");
        Rejection::new(Reason::NotFound, message)
    })
}

fn emit(d: &mut ChangeBuilder<'_>, stack: &StackRecord, kind: &str, message: &str) {
    let subject = Subject::Namespace(stack.namespace.clone());
    d.event(
        kind,
        subject,
        None,
        format!("stack {} {message}", stack.name),
    );
    d.set_event_resource("stack", stack.name.as_str());
}
