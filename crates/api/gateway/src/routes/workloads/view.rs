//! Converts workload and instance records to API types.

use prism_api::{
    INLINE_ITEMS_MAX, InstanceView, LastExitView, ReplicaState, RolloutFailureView, RolloutView,
    ScaleView, SetAsideView, WorkloadView,
};
use prism_state::{NodeAffinity, RolloutFailure, SetAsideReplica, State, WorkloadRecord};
use prism_types::service_net::DOMAIN;
use prism_types::{NodeId, Reason, RolloutPhase, WorkloadId, WorkloadReason};

use super::status::{WorkloadSummary, summarize};
use super::{count, wait};
use crate::app::App;
use crate::handler::workload_lookup::{SlotInstance, pinned_image};
use crate::routes::jobs;

/// The `reason`, `cause` and `message` of a view.
type Diagnosis = (Option<Reason>, Option<WorkloadReason>, Option<String>);

/// The view without the spec.
pub fn view(state: &State, id: WorkloadId) -> Option<WorkloadView> {
    view_with(state, id, INLINE_ITEMS_MAX)
}

/// The view without the spec, and with at most `limit` instances.
pub(super) fn view_with(state: &State, id: WorkloadId, limit: usize) -> Option<WorkloadView> {
    let (record, spec) = (state.workload(id)?, state.workload_spec(id)?);
    let (summary, rollout) = (summarize(state, record), &record.rollout);
    let (reason, cause, message) = diagnose_workload(state, record, &summary);
    let address = record.address.filter(|_| spec.is_service_member());
    let member = spec.service.stack.as_ref();
    let mut guests = summary.instances.iter().flat_map(|i| i.record.guest());
    let emulated = guests.any(|guest| guest.emulated);
    Some(WorkloadView {
        id,
        name: record.name.to_string(),
        namespace: record.namespace.to_string(),
        cluster: None,
        unknown_since: None,
        required_rights: prism_state::AccessNeeds::of_instance(spec)
            .with_policy(&record.policy)
            .ungranted(state),
        owner: state.owner(id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(id.0).map(|by| by.token),
        kind: spec.kind.name().to_owned(),
        emulated: emulated.then_some(true),
        image: spec.shown_image().map(str::to_owned),
        pinned_image: pinned_image(spec),
        status: summary.state,
        stopped: record.stopped,
        revision: record.revision,
        revision_id: record.revision_id.clone(),
        stable_revision: record.stable_revision,
        version: record.version,
        change_token: wait::change_token(state, record),
        rollout: RolloutView {
            phase: rollout.phase,
            started: rollout.started,
            progressed: rollout.progressed,
            failure: rollout.failure.as_ref().map(failure_view),
        },
        replicas: summary.replicas,
        per_node: record.policy.per_node,
        scale: record.policy.scale.as_ref().map(|scale| ScaleView {
            min: scale.min,
            max: scale.max,
        }),
        ready: summary.ready,
        up_to_date: summary.up_to_date,
        resources: spec.resources,
        address: address.map(|address| address.to_string()),
        dns_name: address.map(|_| format!("{}.{}.{DOMAIN}", record.name, record.namespace)),
        published: record.published.iter().map(Into::into).collect(),
        routes: record.policy.routes.iter().map(Into::into).collect(),
        asleep: state.is_asleep(record),
        waiting: waiting(state, record),
        stack: member.map(|member| member.stack.to_string()),
        service: member.map(|member| member.service.clone()),
        stale_secrets: state.stale_secrets(id),
        labels: spec.labels.clone(),
        created: record.created,
        updated: record.updated,
        reason,
        cause,
        message,
        spec: None,
        instances_total: count(summary.instances.len()),
        instances: first_views(state, summary.instances, limit, |i| {
            (urgency(record, i), i.slot, i.record.id)
        }),
        set_aside: set_aside_views(state.set_aside_by(record)),
    })
}

/// `None` if there are no such replicas. Those with a database come first, because the list is cut.
pub(crate) fn set_aside_views(mut replicas: Vec<SetAsideReplica>) -> Option<Vec<SetAsideView>> {
    replicas.sort_by_key(|it| it.finding.is_none());
    replicas.truncate(INLINE_ITEMS_MAX);
    let views = Vec::from_iter(replicas.into_iter().map(|it| SetAsideView {
        instance: it.id,
        workload: it.workload.to_string(),
        finding: it.finding,
    }));
    (!views.is_empty()).then_some(views)
}

pub(super) fn diagnose_workload(
    state: &State,
    record: &WorkloadRecord,
    summary: &WorkloadSummary<'_>,
) -> Diagnosis {
    if let Some(lost) = super::status::awaited_data(state, record) {
        let cause = Some(WorkloadReason::WaitingForNode);
        return (Some(Reason::Lost), cause, Some(lost.to_string()));
    }
    let (reason, cause, message) = match &summary.problem {
        Some(instance) => diagnose(state, instance),
        None if record.removal_error.is_some() => {
            (Some(Reason::WrongState), None, record.removal_error.clone())
        }
        None => diagnose_rollout(state, record).unwrap_or_default(),
    };
    let outage = summary
        .instances
        .iter()
        .find_map(|i| i.driver_outage(state));
    let message = join_messages(message, outage);
    (reason, cause, message.or_else(|| waiting(state, record)))
}

fn waiting(state: &State, record: &WorkloadRecord) -> Option<String> {
    let own = match record.deleting {
        true => state.migration_wait(record),
        false => record.rollout.waiting.clone().filter(|_| !record.stopped),
    };
    own.or_else(|| state.stop_wait(record))
}

/// Like [`view_with`], with the state of listeners and certificates.
pub fn live_view(app: &App, state: &State, id: WorkloadId, limit: usize) -> Option<WorkloadView> {
    let mut view = view_with(state, id, limit)?;
    super::network::add_status(&app.control, state, &mut view);
    Some(view)
}

/// Lower values are listed first.
fn urgency(workload: &WorkloadRecord, instance: &SlotInstance<'_>) -> u8 {
    let failed = workload
        .rollout
        .failure
        .as_ref()
        .and_then(|failure| failure.instance);
    match instance.state() {
        _ if failed == Some(instance.record.id) => 0,
        _ if instance.is_failing() => 1,
        ReplicaState::Pending => 2,
        ReplicaState::Starting | ReplicaState::Running if !instance.record.is_ready() => 3,
        _ if instance.is_replica() => 4,
        _ => 5,
    }
}

/// The views of the `limit` instances with the lowest keys, in order.
pub(super) fn first_views<'a, K: Ord>(
    state: &State,
    mut instances: Vec<SlotInstance<'a>>,
    limit: usize,
    key: impl Fn(&SlotInstance<'a>) -> K,
) -> Vec<InstanceView> {
    if instances.len() > limit {
        instances.select_nth_unstable_by_key(limit, &key);
        instances.truncate(limit);
    }
    instances.sort_unstable_by_key(key);
    instances.iter().map(|i| instance_view(state, i)).collect()
}

pub(super) fn instance_view(state: &State, instance: &SlotInstance<'_>) -> InstanceView {
    let record = instance.record;
    let (reason, cause, message) = diagnose(state, instance);
    let message = join_messages(message, instance.driver_outage(state));
    InstanceView {
        id: record.id,
        role: record.role,
        slot: instance.slot,
        revision: instance.revision,
        status: instance.state(),
        ready: record.is_ready(),
        health: record.health,
        silent_ports: Some(Vec::from_iter(state.silent_ports(record)))
            .filter(|ports| !ports.is_empty()),
        blocked: Some(record.blocked.clone()).filter(|all| !all.is_empty()),
        node_id: record.node,
        node: record
            .node
            .and_then(|id| Some(state.node(id)?.record().name.to_string())),
        placement: jobs::non_empty(&record.placement_note),
        restarts: record.restarts,
        next_restart: record.next_restart,
        created: record.created,
        started: record.started,
        finished: record.finished.filter(|_| record.state.is_final()),
        reason,
        cause,
        message,
        guest: record.guest().map(Into::into),
        last_exit: record.last_exit.as_ref().map(|exit| LastExitView {
            reason: exit.reason,
            message: exit.message.clone(),
        }),
    }
}

fn join_messages(first: Option<String>, second: Option<String>) -> Option<String> {
    first
        .into_iter()
        .chain(second)
        .reduce(|first, second| format!("{first}; {second}"))
}

fn diagnose(state: &State, instance: &SlotInstance<'_>) -> Diagnosis {
    let record = instance.record;
    let waiting_for = |node: NodeId| {
        let data = if record.spec.has_node_data() {
            ", which has its data"
        } else {
            ""
        };
        format!("waiting for node {}{data}", node_name(state, node))
    };
    let (reason, cause, message) = match (instance.state(), record.node, record.affinity) {
        (ReplicaState::Disconnected, Some(node), _) => {
            let message = match record.spec.has_node_data() {
                true => format!("{} and is offline", waiting_for(node)),
                false => format!("node {} is offline", node_name(state, node)),
            };
            (Reason::Lost, WorkloadReason::NodeOffline, Some(message))
        }
        (ReplicaState::Pending, _, Some(NodeAffinity::Required(node))) => (
            Reason::NoPlacement,
            WorkloadReason::WaitingForNode,
            Some(waiting_for(node)),
        ),
        (ReplicaState::Pending, ..) => (Reason::NoPlacement, WorkloadReason::NoCapacity, None),
        _ => {
            return (
                record.reason,
                record.cause,
                jobs::non_empty(&record.message),
            );
        }
    };
    (Some(reason), Some(cause), message)
}

/// The failure of a rollout that was not rolled back.
fn diagnose_rollout(state: &State, workload: &WorkloadRecord) -> Option<Diagnosis> {
    let is_shown =
        workload.rollout.phase == RolloutPhase::Failed && !workload.stopped && !workload.deleting;
    let failure = workload.rollout.failure.as_ref().filter(|_| is_shown)?;
    let reason = failure
        .instance
        .and_then(|id| state.instance(id)?.last_exit.as_ref()?.reason);
    Some((reason, Some(failure.reason), Some(failure.message.clone())))
}

pub(super) fn failure_view(failure: &RolloutFailure) -> RolloutFailureView {
    RolloutFailureView {
        revision: failure.revision,
        reason: failure.reason,
        message: failure.message.clone(),
        instance: failure.instance,
    }
}

/// The name of a node, or its ID if it was removed.
pub(super) fn node_name(state: &State, id: NodeId) -> String {
    state
        .node(id)
        .map_or_else(|| id.to_string(), |node| node.record().name.to_string())
}
