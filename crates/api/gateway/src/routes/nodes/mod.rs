//! Handlers for `/nodes`.

pub(crate) mod drained_files;
pub(crate) mod gossip_keys;
mod guests;
pub(crate) mod handlers;
pub(crate) mod join_tokens;
mod listing;
pub(crate) mod peers;
pub(crate) mod pools;
mod work;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{
    DrainBody, DrainView, DriverView, LabelsBody, NodeFactsView, NodeHealth, NodeReadings,
    NodeResources, NodeView, Op,
};
use prism_control::Control;
use prism_protocol::{NodeFacts, Readings};
use prism_state::{ClusterCommand, Command, DrainStage, IdempotencyKey, Node, State, stored_reply};
use prism_types::{Millis, NodeOffers, NodeState, Reason, parse_duration};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::workloads::view::set_aside_views;

pub(crate) use listing::list_nodes;
pub(crate) use work::list_work;

pub(crate) const FAILING_MESSAGE: &str =
    "tasks of several jobs failed here and completed on other nodes";

fn facts(facts: NodeFacts) -> NodeFactsView {
    NodeFactsView {
        os: facts.os,
        kernel: facts.kernel,
        arch: facts.arch,
        cpus: facts.cpus,
        memory_bytes: facts.memory.0,
        disk_bytes: facts.disk.0,
        version: facts.version,
        hostname: facts.hostname,
        sandbox: facts.sandbox,
        allow_plain: facts.allow_plain,
    }
}

fn readings(r: &Readings) -> NodeReadings {
    NodeReadings {
        cpu: r.cpu,
        load: r.load,
        memory_used: r.memory_used,
        memory_total: r.memory_total,
        disk_used: r.disk_used,
        disk_total: r.disk_total,
        running: r.running,
        waiting: r.waiting,
        sandboxes: r.sandboxes,
        pressure: r.pressure,
    }
}

fn drain_view(state: &State, node: &Node) -> Option<DrainView> {
    let drain = node.record().drain?;
    let phase = match drain.phase {
        DrainStage::Waiting => "waiting",
        DrainStage::Stopping => "stopping",
        DrainStage::Done => "done",
    };
    let sandboxes = state.sandbox_count_on(node);
    let instances = node.instances().len() - sandboxes;
    Some(DrainView {
        phase: phase.to_owned(),
        since: drain.since,
        deadline: drain.deadline,
        tasks: node.tasks(),
        sandboxes: u32::try_from(sandboxes).unwrap_or(u32::MAX),
        instances: u32::try_from(instances).ok().filter(|n| *n > 0),
        set_aside: set_aside_views(state.set_aside_on(node.record().id)),
    })
}

fn drivers(offers: &NodeOffers) -> Vec<DriverView> {
    let kinds: BTreeSet<&String> = offers.kinds.iter().chain(offers.drivers.keys()).collect();
    let views = kinds.into_iter().map(|kind| {
        let status = offers.drivers.get(kind);
        let error = status.and_then(|status| status.error.clone());
        DriverView {
            kind: kind.clone(),
            available: offers.kinds.contains(kind) && error.is_none(),
            version: status.and_then(|status| status.version.clone()),
            error,
            privileged: status.is_some_and(|status| status.privileged),
            emulated: status.is_some_and(|status| status.emulated),
            monitors: status
                .into_iter()
                .flat_map(|status| status.monitors.keys().cloned())
                .collect(),
        }
    });
    views.collect()
}

fn view(control: &Control, state: &State, node: &Node) -> NodeView {
    let record = node.record();
    let live = control.readings(record.id);
    let task_record = control.task_record(record.id);
    NodeView {
        id: record.id,
        name: record.name.to_string(),
        state: record.state,
        cordoned: record.cordoned,
        allow: Some(record.rights().iter().collect()),
        failing: node.is_failing().then(|| FAILING_MESSAGE.to_owned()),
        pool: record.pool.clone(),
        drain: drain_view(state, node),
        labels: record.offers.public_labels(&record.labels),
        gpus: Some(&record.offers.gpu_devices)
            .filter(|devices| !devices.is_empty())
            .map(|devices| devices.iter().map(Into::into).collect()),
        capacity: record.capacity,
        allocated: node.reserved(),
        readings: live.as_ref().map(|l| readings(&l.readings)),
        rtt_ms: live
            .as_ref()
            .and_then(|l| Some(l.round_trip?.as_secs_f64() * 1000.0)),
        last_heartbeat: control
            .last_seen(record.id)
            .or_else(|| (record.state == NodeState::Offline).then_some(record.since)),
        connected: live.as_ref().map(|l| l.since),
        tasks: Some(node.tasks()),
        tasks_handled: Some(task_record.handled),
        reliability: Some(task_record.reliability),
        instances: u32::try_from(node.instances().len()).ok(),
        drivers: Some(drivers(&record.offers)),
        storage_pools: guests::storage_pools(&record.offers),
        facts: live.map(|l| facts(l.facts)),
    }
}

pub(crate) fn resources_view(control: &Control, node: &Node) -> NodeResources {
    NodeResources {
        id: node.record().id,
        name: node.record().name.to_string(),
        capacity: node.record().capacity,
        allocated: node.reserved(),
        free: node.free(),
        readings: control
            .readings(node.record().id)
            .map(|l| readings(&l.readings)),
    }
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = request.param("id")?;
    let found = app
        .control
        .read(|s| s.find_node(id).map(|n| view(&app.control, s, n)))
        .await?;
    response::json(&found)
}

pub(crate) async fn resources(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = request.param("id")?;
    let found = app
        .control
        .read(|s| s.find_node(id).map(|n| resources_view(&app.control, n)))
        .await?;
    response::json(&found)
}

pub(crate) async fn health(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = request.param("id")?;
    let found = app
        .control
        .read(|s| s.find_node(id).map(|n| health_view(&app.control, s, n)))
        .await?;
    response::json(&found)
}

pub(crate) fn health_view(control: &Control, state: &State, node: &Node) -> NodeHealth {
    let record = node.record();
    let live = control.readings(record.id);
    let mut reasons = Vec::new();
    match record.state {
        NodeState::Healthy => {}
        NodeState::Suspect => reasons.push("the node's heartbeat is late".to_owned()),
        NodeState::Offline => {
            reasons.push("the node's lease expired without a heartbeat".to_owned());
        }
    }
    if let Some(drain) = drain_view(state, node) {
        let instances = drain
            .instances
            .map_or(String::new(), |n| format!(", {n} workload instances"));
        reasons.push(format!(
            "the node is being drained ({}: {} tasks{instances} and {} sandboxes are left); to resume scheduling, run prismctl node uncordon {}",
            drain.phase, drain.tasks, drain.sandboxes, record.name
        ));
    } else if record.cordoned {
        reasons.push(format!(
            "the node is cordoned; to resume scheduling, run prismctl node uncordon {}",
            record.name
        ));
    }
    match &live {
        None => reasons.push("the node is not connected to this server".to_owned()),
        Some(live) if live.readings.pressure => {
            reasons.push("the node's memory or disk is under pressure".to_owned());
        }
        Some(_) => {}
    }
    NodeHealth {
        id: record.id,
        name: record.name.to_string(),
        state: record.state,
        ready: reasons.is_empty(),
        reasons,
        last_heartbeat: live.map(|l| l.last_heartbeat),
    }
}

pub(crate) async fn cordon(
    app: &Arc<App>,
    op: Op,
    request: ApiRequest,
) -> ApiResult<Response<Body>> {
    let on = op == Op::NodeCordon;
    let text = request.param("id")?;
    let id = app
        .control
        .read(|s| s.find_node(text).map(|n| n.record().id))
        .await?;
    let command = Command::Cluster(ClusterCommand::Cordon { id, on });
    app.propose(&request, command).await?;
    get(app, &request).await
}

pub(crate) async fn label(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: LabelsBody = request.json()?;
    let text = request.param("id")?;
    let id = app
        .control
        .read(|s| s.find_node(text).map(|n| n.record().id))
        .await?;
    let (set, remove) = (
        body.set.unwrap_or_default(),
        body.remove.unwrap_or_default(),
    );
    app.propose(
        &request,
        Command::Cluster(ClusterCommand::LabelNode { id, set, remove }),
    )
    .await?;
    get(app, &request).await
}

/// Default time that work may keep running on a draining node. Nomad has the same default.
const DEFAULT_DRAIN_TIMEOUT: Millis = Millis(3_600_000);

pub(crate) async fn drain(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let limit = drain_limit(&request, Some(DEFAULT_DRAIN_TIMEOUT))?;
    let text = request.param("id")?;
    let id = app
        .control
        .read(|s| s.find_node(text).map(|n| n.record().id))
        .await?;
    let warnings = drained_files::check(app, &request, id).await?;
    let command = Command::Cluster(ClusterCommand::Drain { id, limit });
    app.propose(&request, command).await?;
    warnings.iter().for_each(|it| request.effect.warn(it));
    get(app, &request).await
}

/// Parses the deadline in a drain request's body.
pub fn drain_limit(request: &ApiRequest, default: Option<Millis>) -> ApiResult<Option<Millis>> {
    let body: DrainBody = request.json()?;
    let limit = match body.deadline.as_deref() {
        None => default,
        Some("none") => None,
        Some(text) => {
            let limit = parse_duration(text).map_err(|why| {
                ApiError::invalid(format!(
                    "deadline: {why}; use none to wait until the work finishes"
                ))
            });
            Some(limit.map_err(|why| why.detail("field", "deadline"))?)
        }
    };
    Ok(limit)
}

/// Removes an idle node. A worker that joined the cluster also loses its membership and is blocked.
pub(crate) async fn remove(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let found = |s: &State| {
        let node = s.find_node(text).map(|n| n.record().id);
        let mut members = s.members();
        let named = members.find(|m| m.name.as_str() == text || m.id.to_string() == text);
        match (node, named) {
            (Ok(id), _) => Ok((id, true, s.member(id).map(|m| m.role))),
            // A member that never connected, or whose node record was already removed.
            (Err(_), Some(m)) => Ok((m.id, false, Some(m.role))),
            (Err(why), None) => Err(why),
        }
    };
    // Each of the two steps has its own idempotency key, so a retry performs only the remaining steps.
    let member_key = request.key.clone().map(|key| IdempotencyKey {
        key: format!("{}#member", key.key).into(),
        ..key
    });
    let found = app.control.read(found).await;
    if found.is_err()
        && (was_applied(app, request.key.as_ref()).await?
            || was_applied(app, member_key.as_ref()).await?)
    {
        return Ok(response::no_content());
    }
    let (id, is_node, role) = found?;
    let is_worker = role == Some(prism_state::MemberRole::Worker);
    if role == Some(prism_state::MemberRole::Server) {
        let has_other_servers = app.control.read(|s| s.servers().count() > 1).await;
        if has_other_servers {
            return Err(ApiError::new(
                Reason::WrongState,
                format!(
                    "{text} is a server of the cluster; remove it with prismctl peer rm {text}"
                ),
            ));
        }
    }
    if !is_worker && app.control.node(id).is_some() {
        return Err(ApiError::new(
            Reason::WrongState,
            format!(
                "node {text} is this server's own node and cannot be removed while the server is running"
            ),
        ));
    }
    if is_node {
        check_repositories(app, &request, id).await?;
        drained_files::check_removal(app, &request, id).await?;
        save_logs(app, &request, id).await?;
        let command = Command::Cluster(ClusterCommand::RemoveNode { id });
        app.propose(&request, command).await?;
    }
    if is_worker {
        let command = Command::Cluster(ClusterCommand::RemoveMember { id });
        let origin = request.origin();
        app.control.propose_for(command, member_key, origin).await?;
    }
    Ok(response::no_content())
}

/// Copies the logs of a node that is about to be removed, or warns that they are lost.
pub(super) async fn save_logs(
    app: &App,
    request: &ApiRequest,
    id: prism_types::NodeId,
) -> ApiResult<()> {
    const RECONNECT_POLLS: u32 = 30;
    const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);
    // The node may be restarting, or looking for a new leader.
    let may_reconnect = |s: &State| {
        s.node(id)
            .is_some_and(|it| it.is_idle() && it.record().state != NodeState::Offline)
    };
    for _ in 0..RECONNECT_POLLS {
        if app.control.node(id).is_some() || !app.control.read(may_reconnect).await {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let was_reachable = app.control.hand_over_logs(id).await.map_err(|error| {
        let message = format!("cannot copy the node's logs to another node: {}; try again, or stop the node to remove it without them", error.message);
        ApiError::new(Reason::WrongState, message)
    })?;
    if !was_reachable {
        request.effect.warn("the node's workload and agent logs are removed with it, unless it was drained while connected");
    }
    Ok(())
}

/// Refuses to remove a node with backups or the last copy of an image, unless the caller accepts the loss.
pub(super) async fn check_repositories(
    app: &App,
    request: &ApiRequest,
    id: prism_types::NodeId,
) -> ApiResult<()> {
    use crate::routes::workloads::impact;
    let read = |s: &State| {
        let mut entries =
            prism_state::data_impact(s, &prism_state::DataAction::RemoveNode(id, &[]));
        entries.retain(|it| {
            matches!(
                it.kind,
                prism_state::DataKind::Repository | prism_state::DataKind::Image
            )
        });
        impact::views(s, entries)
    };
    let entries = app.control.read(read).await;
    impact::require_consent(request, &entries)
}

/// Whether a request with this idempotency key was already applied.
pub(crate) async fn was_applied(app: &App, key: Option<&IdempotencyKey>) -> ApiResult<bool> {
    let Some(key) = key else { return Ok(false) };
    let now = app.control.now();
    let reply = app.control.read(|s| stored_reply(s, key, now)).await?;
    Ok(reply.is_some())
}
