//! Handlers for `/cluster`: a summary of the cluster, its servers and its resources.

pub(crate) mod attention;
pub(crate) mod changes;
pub(crate) mod conditions;
pub(crate) mod explain;
pub(crate) mod handlers;
pub(crate) mod impact_preview;
pub(crate) mod metrics;
pub(crate) mod overview;
mod overview_jobs;
pub(crate) mod warnings;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ClusterInfo, ClusterResources, MemberView, MissingNode, NodeCounts};
use prism_control::Control;
use prism_state::{Counts, State};
use prism_types::{NodeState, Resources};

use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::routes::{agents, jobs, nodes};

/// The total and the allocated capacity of all nodes that are not offline.
fn totals(state: &State) -> (Resources, Resources) {
    state
        .nodes()
        .filter(|n| n.record().state != NodeState::Offline)
        .fold(
            Default::default(),
            |(all, used): (Resources, Resources), n| {
                (
                    all.plus(&n.record().capacity, 1),
                    used.plus(&n.reserved(), 1),
                )
            },
        )
}

pub(crate) fn count(state: &State) -> NodeCounts {
    let count_in = |wanted| {
        let nodes = state.nodes().filter(|n| n.record().state == wanted);
        u32::try_from(nodes.count()).unwrap_or(u32::MAX)
    };
    let cordoned = state.nodes().filter(|n| n.record().cordoned).count();
    NodeCounts {
        total: u32::try_from(state.nodes().count()).unwrap_or(u32::MAX),
        healthy: count_in(NodeState::Healthy),
        suspect: count_in(NodeState::Suspect),
        offline: count_in(NodeState::Offline),
        cordoned: u32::try_from(cordoned).unwrap_or(u32::MAX),
    }
}

/// Lists the unresponsive nodes. Summaries contact no node, so these cause no delay.
fn missing(control: &Control, state: &State) -> Vec<MissingNode> {
    let unhealthy = state
        .nodes()
        .map(|n| n.record())
        .filter(|n| n.state != NodeState::Healthy);
    let mut all: Vec<MissingNode> = unhealthy
        .map(|n| MissingNode {
            id: n.id,
            name: n.name.to_string(),
            state: n.state,
            since: n.since,
            last_heartbeat: control.last_seen(n.id),
        })
        .collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// Returns the cluster summary, counting only the work that the caller can see.
pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let store = app.control.store().status();
    let now = app.control.now();
    // A caller limited to one namespace gets that namespace's retention limits.
    let only_namespace = request
        .visibility()
        .allowed
        .filter(|all| all.len() == 1)
        .and_then(|mut all| all.pop_first());
    let info = app
        .control
        .read(|s| {
            let (capacity, allocated) = totals(s);
            let active = || {
                s.active_jobs()
                    .filter(|j| request.can_see(&j.spec().namespace))
            };
            let visible = prism_state::Visibility {
                within: None,
                ..request.visibility()
            };
            let (jobs_total, _) = overview_jobs::count(s, visible, None);
            let sandboxes = s.sandboxes().filter(|b| !b.state.is_final());
            let sandboxes = sandboxes.filter(|b| request.can_see(&b.spec.namespace));
            let tasks = active()
                .map(|j| j.counts())
                .fold(jobs::no_tasks(), |sum, counts: Counts| {
                    jobs::add(&sum, &jobs::counts(counts))
                });
            ClusterInfo {
                name: app.config.server.clone(),
                version: app.config.version.clone(),
                leader: store.leader.then(|| app.config.server.clone()),
                servers: u32::try_from(s.servers().count().max(1)).unwrap_or(u32::MAX),
                nodes: count(s),
                missing: missing(&app.control, s),
                jobs_active: u32::try_from(active().count()).unwrap_or(u32::MAX),
                jobs_total: u32::try_from(jobs_total).unwrap_or(u32::MAX),
                tasks,
                agents: Some(agents::attention::count(app, s, |name| {
                    request.can_see(name)
                })),
                sandboxes: u32::try_from(sandboxes.count()).unwrap_or(u32::MAX),
                capacity,
                allocated,
                retention: Some(crate::routes::access::namespaces::retention_view(
                    app,
                    s.limits(only_namespace.as_ref(), now),
                )),
                conditions: conditions::views(s, request),
                cautions: request
                    .is_admin_everywhere()
                    .then(|| warnings::collect(s, app.config.tls, now)),
                allow_plain: Some(request.submission_rights(s).is_all()),
                allow: Some(request.submission_rights(s).iter().collect()),
                revision: store.revision.0,
                started: app.started,
                now,
            }
        })
        .await;
    response::json(&info)
}

pub(crate) async fn members(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let member = MemberView {
        name: app.config.server.clone(),
        address: app.address.clone(),
        leader: app.control.store().status().leader,
        version: app.config.version.clone(),
        started: app.started,
    };
    response::json(&list::paginate(request, vec![member], "m", |m| {
        m.name.clone()
    })?)
}

pub(crate) async fn resources(app: &Arc<App>) -> ApiResult<Response<Body>> {
    let resources = app
        .control
        .read(|s| {
            let (capacity, allocated) = totals(s);
            ClusterResources {
                free: capacity.minus(&allocated, 1),
                capacity,
                allocated,
                nodes: s
                    .nodes()
                    .map(|n| nodes::resources_view(&app.control, n))
                    .collect(),
                missing: missing(&app.control, s),
            }
        })
        .await;
    response::json(&resources)
}
