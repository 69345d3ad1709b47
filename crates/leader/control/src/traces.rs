//! Links work to the trace of the request that caused it, and passes the trace on to workers.

use prism_protocol::ToWorker;
use prism_state::{
    AgentStateChange, Change, InstanceChange, JobChange, State, WorkloadRecordChange,
};
use prism_telemetry::trace::{self, Span, TraceOrigin};
use prism_types::{Id, InstanceId, InstanceState, JobId, NodeId, TraceContext};

use crate::Control;
use crate::agent_spans::AgentSpans;

const TRACED_NODES_MAX: usize = 16;
const TRACED_INSTANCES_MAX: usize = 32;
/// Limit on traced image fetches. A rollout fetches first, and must not use up the workload's limit
/// before its replicas start.
const TRACED_FETCHES_MAX: usize = 8;

/// The ID of the job, workload or sandbox that `change` may start. Call before applying the change to `state`.
pub(crate) fn requested_work(state: &State, change: &Change) -> Option<Id> {
    match change {
        Change::Job(JobChange::Added(job, _)) => Some(job.id.0),
        Change::Job(JobChange::Put(job)) => {
            let old = state.job(job.id)?.record();
            (old.paused || old.state.is_final()).then_some(job.id.0)
        }
        Change::Workload(WorkloadRecordChange::Put(workload)) => Some(workload.id.0),
        Change::Instance(InstanceChange::Put(new)) if new.is_sandbox() => {
            let old = state.instance(new.id);
            old.is_none_or(|old| old.state.is_final())
                .then_some(new.id.0)
        }
        _ => None,
    }
}

impl Control {
    /// Collects the spans of the turns and steps that `changes` finish. Call before applying them to `state`.
    pub(crate) fn trace_agents(&self, state: &State, changes: &[Change], spans: &mut AgentSpans) {
        if trace::is_enabled() {
            let changes = changes.iter().filter_map(|change| match change {
                Change::Agent(AgentStateChange::Table(change)) => Some(change),
                _ => None,
            });
            spans.note(state.agents(), changes, &self.shared.traces, state.time());
        }
    }

    /// Sends the job's trace context to `node`. Call before sending the task assignment.
    pub(crate) fn trace_assignment(&self, node: NodeId, job: JobId) {
        let origin = self.shared.traces.claim(job.0, node.0.0, TRACED_NODES_MAX);
        if let Some(link) =
            origin.and_then(|origin| schedule_span(origin, node, "prism.job.id", job.0))
        {
            self.send_to_worker(node, ToWorker::Traces(vec![link]));
        }
    }

    /// Sends the trace contexts of starting instances to `node`. Call before requesting their start.
    pub(crate) async fn trace_instance_starts(&self, node: NodeId, ids: &[InstanceId]) {
        if !trace::is_enabled() {
            return;
        }
        let links: Vec<_> = self
            .read(|state| {
                ids.iter()
                    .filter_map(|id| self.trace_start(state, node, *id))
                    .collect()
            })
            .await;
        if !links.is_empty() {
            self.send_to_worker(node, ToWorker::Traces(links));
        }
    }

    fn trace_start(
        &self,
        state: &State,
        node: NodeId,
        id: InstanceId,
    ) -> Option<(Id, TraceContext)> {
        let instance = state
            .instance(id)
            .filter(|instance| instance.state == InstanceState::Starting)?;
        let owner = instance
            .parent
            .workload()
            .map_or(id.0, |workload| workload.0);
        let limit = match instance.spec.fetch_only {
            true => TRACED_FETCHES_MAX,
            false => TRACED_INSTANCES_MAX,
        };
        let origin = self.shared.traces.claim(owner, id.0.0, limit)?;
        schedule_span(origin, node, "prism.instance.id", id.0)
    }
}

/// Records a span for the time spent waiting to be scheduled. Returns its context, the parent of the node's spans.
fn schedule_span(
    origin: TraceOrigin,
    node: NodeId,
    key: &str,
    id: Id,
) -> Option<(Id, TraceContext)> {
    let mut span = Span::since("schedule", origin);
    span.text(key, id);
    span.text("prism.node.id", node);
    Some((id, span.context()?))
}
