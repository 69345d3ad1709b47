//! Converts workload and instance records to API types.

use prism_api::{InstanceView, LastExitView, WorkloadView};
use prism_spec::WorkloadSpec;
use prism_state::State;
use prism_types::WorkloadId;

use super::status::{SlotInstance, summarize};
use crate::jobs;

/// The view without the spec.
pub(crate) fn view(state: &State, id: WorkloadId) -> Option<WorkloadView> {
    let (record, spec) = (state.workload(id)?, state.workload_spec(id)?);
    let summary = summarize(state, record);
    Some(WorkloadView {
        id,
        name: record.name.to_string(),
        namespace: record.namespace.to_string(),
        owner: state.owner(id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(id.0).map(|by| by.token),
        kind: spec.kind.name().to_owned(),
        status: summary.state,
        revision: record.revision,
        replicas: record.replicas,
        ready: summary.ready,
        up_to_date: summary.up_to_date,
        resources: spec.resources,
        labels: spec.labels.clone(),
        created: record.created,
        updated: record.updated,
        reason: summary.failing.and_then(|i| i.reason),
        message: summary.failing.and_then(|i| jobs::some(&i.message)),
        spec: None,
        instances: summary
            .instances
            .iter()
            .map(|i| instance_view(state, i))
            .collect(),
    })
}

/// The current spec as a request body.
pub(super) fn spec(state: &State, id: WorkloadId) -> Option<serde_json::Value> {
    let record = state.workload(id)?;
    let spec = WorkloadSpec {
        name: record.name.clone(),
        replicas: record.replicas,
        instance: state.workload_spec(id)?.clone(),
    };
    Some(spec.to_request())
}

pub(super) fn instance_view(state: &State, instance: &SlotInstance<'_>) -> InstanceView {
    let record = instance.record;
    InstanceView {
        id: record.id,
        slot: instance.slot,
        revision: instance.revision,
        status: instance.state(),
        ready: record.is_ready(),
        health: record.health,
        node_id: record.node,
        node: record
            .node
            .and_then(|id| Some(state.node(id)?.record().name.to_string())),
        restarts: record.restarts,
        next_restart: record.next_restart,
        created: record.created,
        started: record.started,
        finished: record.finished.filter(|_| record.state.is_final()),
        reason: record.reason,
        message: jobs::some(&record.message),
        last_exit: record.last_exit.as_ref().map(|exit| LastExitView {
            reason: exit.reason,
            message: exit.message.clone(),
        }),
    }
}
