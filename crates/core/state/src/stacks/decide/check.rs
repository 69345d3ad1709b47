//! The dry run of a stack's apply.

use prism_types::{Rejection, RevisionCause, TimeMs};

use crate::decide::draft::ChangeBuilder;
use crate::workloads::decide::WorkloadOverlay;
use crate::{ServiceAction, ServiceChange, StackRequest, State, WorkloadRecord};

/// The effect that a request would have on each service. The caller's rights are not checked.
///
/// # Errors
/// The rejection that the request would get.
pub fn check_stack(
    state: &State,
    request: &StackRequest,
    now: TimeMs,
) -> Result<Vec<ServiceChange>, Rejection> {
    let mut draft = ChangeBuilder::new(state, now);
    super::apply(&mut draft, request)?;
    let (after, spec) = (WorkloadOverlay::of(&draft), &request.spec);
    let applied = spec.services.iter().filter_map(|service| {
        Some((
            &service.name,
            after.named(&spec.namespace, &service.workload.name)?,
        ))
    });
    let old = state.stack(&spec.namespace, &spec.name);
    let removed = old
        .into_iter()
        .flat_map(|old| &old.services)
        .filter_map(|(name, id)| {
            Some((
                name,
                after.get(*id).filter(|w| w.deleting && !w.policy.one_off)?,
            ))
        });
    let changes = applied.chain(removed).map(|(service, new)| ServiceChange {
        service: service.clone(),
        workload: new.name.clone(),
        action: action(&after, new),
        discarded: state.discarded_instances(new),
        publish: if new.deleting {
            Vec::new()
        } else {
            new.published.clone()
        },
    });
    Ok(changes.collect())
}

fn action(after: &WorkloadOverlay<'_>, new: &WorkloadRecord) -> ServiceAction {
    let Some(old) = after.state.workload(new.id) else {
        return ServiceAction::Create;
    };
    let is_restart = match new.revision > old.last_revision {
        true => after
            .target(new)
            .is_some_and(|target| target.cause == RevisionCause::Restart),
        false => {
            let is_resumed = new.rollout.started != old.rollout.started;
            (is_resumed || (old.stopped && !new.stopped)) && new.revision == old.revision
        }
    };
    if new.deleting {
        ServiceAction::Remove
    } else if new.policy != old.policy || new.replicas != old.replicas {
        ServiceAction::Update
    } else if is_restart {
        ServiceAction::Restart
    } else if new.revision != old.revision {
        ServiceAction::Update
    } else {
        ServiceAction::Unchanged
    }
}
