//! Repeats the edits of a stack's services on its Compose file.
//!
//! An edit counts only while the service's current revision has its result. A rollback therefore
//! takes an edit back, and brings an earlier one into effect again.

use std::collections::{BTreeMap, BTreeSet};

use prism_gateway::resources::workloads;
use prism_gateway::service::{ApiError, ApiResult};
use prism_spec::{SettingEdit, StackSpec, WorkloadSpec};
use prism_state::{StackRecord, State};
use prism_types::WorkloadId;

use crate::error::about_service;

/// The edits that a stack keeps, by service.
pub(super) type StackEdits = BTreeMap<String, Vec<SettingEdit>>;

fn stored(stack: &StackRecord, id: WorkloadId) -> impl Iterator<Item = &SettingEdit> {
    let service = stack.services.iter().find(|it| *it.1 == id);
    let edits = service.and_then(|(name, _)| stack.edits.get(name));
    edits.into_iter().flatten()
}

/// The edits that the next deploy repeats.
pub(crate) fn in_effect<'a>(
    state: &State,
    stack: &'a StackRecord,
    id: WorkloadId,
) -> Vec<&'a SettingEdit> {
    let current = workloads::current_spec(state, id);
    let holds = |edit: &&SettingEdit| current.as_ref().is_some_and(|it| edit.holds_in(it));
    stored(stack, id).filter(holds).collect()
}

/// The edits that are in effect, or that a rollback could bring into effect.
fn retained(state: &State, stack: &StackRecord, id: WorkloadId) -> Vec<SettingEdit> {
    let Some(current) = workloads::current_spec(state, id) else {
        return Vec::new();
    };
    let specs = Vec::from_iter(state.revisions_of(id).map(|revision| WorkloadSpec {
        instance: revision.spec.clone(),
        ..current.clone()
    }));
    let edits = stored(stack, id).filter(|edit| specs.iter().any(|it| edit.holds_in(it)));
    edits.cloned().collect()
}

/// The edits that the stack keeps for a service after `new`.
pub(crate) fn with_new(
    state: &State,
    stack: &StackRecord,
    id: WorkloadId,
    new: Vec<SettingEdit>,
) -> Vec<SettingEdit> {
    let mut all = retained(state, stack, id);
    all.retain(|old| !new.contains(old));
    all.extend(new);
    all
}

/// Edits the selected services of `spec`, and returns the edits to keep. An edit that the file
/// has caught up with is dropped, so that the file decides from then on.
pub(super) fn repeat(
    state: &State,
    spec: &mut StackSpec,
    selected: &BTreeSet<String>,
    warnings: &mut Vec<String>,
) -> ApiResult<StackEdits> {
    let Some(stack) = state.stack(&spec.namespace, &spec.name) else {
        return Ok(StackEdits::new());
    };
    let mut kept = stack.edits.clone();
    for service in &mut spec.services {
        let name = &service.name;
        let is_edited = selected.contains(name) && kept.contains_key(name);
        let Some(&id) = stack.services.get(name).filter(|_| is_edited) else {
            continue;
        };
        let differs = |edit: &SettingEdit| !edit.holds_in(&service.workload);
        let (mut all, mut edits) = (retained(state, stack, id), in_effect(state, stack, id));
        all.retain(differs);
        edits.retain(|it| differs(it));
        kept.insert(name.clone(), all);
        if edits.is_empty() {
            continue;
        }
        let fields = Vec::from_iter(edits.iter().map(|it| it.field())).join(", ");
        let note = format!(
            "edits override the Compose file for {fields}. Copy them into the file, or forget them on the service's page in the dashboard"
        );
        let edited = service
            .workload
            .edited(&Vec::from_iter(edits.into_iter().cloned()));
        service.workload = edited.map_err(|why| {
            let message = format!("{}: {}; {note}", why.field, why.message);
            about_service(name, &[], ApiError::invalid(message))
        })?;
        warnings.push(format!("{name}: {note}."));
    }
    Ok(kept)
}
