//! Handlers for `/workloads`. A name refers to the request's namespace, as for secrets and volumes.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod edit;
pub(crate) mod explain;
pub(crate) mod handlers;
mod host_ports;
pub(crate) mod image;
pub(crate) mod impact;
pub(crate) mod instances;
pub(crate) mod locate;
pub(crate) mod logins;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod network;
pub(crate) mod own_files;
pub(crate) mod plan;
pub(crate) mod preconditions;
pub(crate) mod prepare;
pub(crate) mod revisions;
pub(crate) mod snapshots;
mod status;
pub(crate) mod view;
mod vm_addresses;
pub(crate) mod wait;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{Role, WorkloadState, WorkloadView};
use prism_state::{State, Visibility, WorkloadRecord};
use prism_types::{WorkloadId, nearest};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::{Filter, cursor, limit, page, tag};
use crate::handler::response;
use crate::handler::workload_lookup::with_specs;
use crate::middleware::conditions;

pub(crate) use apply::apply;
pub(crate) use change::{change, delete, deletes_volumes, impact_of_change, removed_databases};
pub(crate) use explain::{explain, explanation, instance_explanation};
pub(crate) use image::SuspendedLookups;
pub(crate) use plan::plan;
pub(crate) use view::{live_view, view};

pub(crate) fn state_of(state: &State, workload: &WorkloadRecord) -> WorkloadState {
    status::summarize(state, workload).state
}

/// The state and a function for the cause, if the workload fails or its last rollout was undone.
pub(crate) fn problem_of<'a>(
    state: &'a State,
    workload: &'a WorkloadRecord,
) -> Option<(&'static str, impl FnOnce() -> String + 'a)> {
    use prism_types::RolloutPhase::{RolledBack, RollingBack};

    let (summary, rollout) = (status::summarize(state, workload), &workload.rollout);
    let is_failing = matches!(
        summary.state,
        WorkloadState::Failed | WorkloadState::Degraded
    );
    let is_undone = matches!(rollout.phase, RollingBack | RolledBack)
        && !workload.stopped
        && !workload.deleting;
    let undone = rollout
        .failure
        .as_ref()
        .filter(|_| is_undone && !is_failing);
    let status = match undone {
        Some(_) => rollout.phase.as_str(),
        None => is_failing.then(|| summary.state.as_str())?,
    };
    let cause = move || match undone {
        Some(failure) => format!("revision {} failed: {}", failure.revision, failure.message),
        None => view::diagnose_workload(state, workload, &summary)
            .2
            .unwrap_or_default(),
    };
    Some((status, cause))
}

fn with_id(state: &State, text: &str, visibility: &Visibility) -> Option<WorkloadId> {
    let record = state.workload(text.parse().ok()?)?;
    visibility
        .can_access(&record.namespace)
        .then_some(record.id)
}

/// The workload in the request's path.
pub async fn id_of(app: &App, request: &ApiRequest) -> ApiResult<WorkloadId> {
    // A wait that outlives its leader is pinned to an `id`.
    let text = request.param("id").or_else(|_| request.param("name"))?;
    let visibility = request.visibility();
    if let Some(id) = app.control.read(|s| with_id(s, text, &visibility)).await {
        return Ok(id);
    }
    let namespace = app.namespace(request).await?;
    let find = |s: &State| {
        let name = text.parse::<prism_types::Name>().ok();
        if let Some(record) = name.and_then(|name| s.workload_named(&namespace, &name)) {
            return Ok(record.id);
        }
        let message = format!("there is no workload {text:?} in namespace {namespace}");
        let mut visible = s
            .workloads()
            .filter(|w| visibility.can_access(&w.namespace));
        if let Some(other) = visible.find(|w| w.name.as_str() == text) {
            let hint = format!("did you mean --namespace {}?", other.namespace);
            return Err(ApiError::not_found(format!("{message}; {hint}")));
        }
        let others = s.workloads().filter(|w| w.namespace == namespace);
        Err(ApiError::not_found(message).nearest(nearest(text, others.map(|w| w.name.as_str()))))
    };
    app.control.read(find).await
}

fn removed(id: WorkloadId) -> ApiError {
    ApiError::not_found(format!("workload {id} no longer exists"))
}

/// A length as the API reports it.
pub fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Specs contain the environment, which viewers must not see.
pub fn may_read_spec(request: &ApiRequest) -> bool {
    let caller = request.caller.as_ref();
    caller.is_some_and(|caller| caller.role.satisfies(Role::Submitter))
}

fn tagged_json(body: &impl serde::Serialize, workload: &WorkloadView) -> ApiResult<Response<Body>> {
    Ok(conditions::with_etag(
        response::json(body)?,
        Some(&workload.tag().to_string()),
    ))
}

/// The view with the spec, if the caller may read it, and the scheduler's reason for a pending instance.
pub async fn detailed_view(
    app: &App,
    request: &ApiRequest,
    id: WorkloadId,
) -> ApiResult<WorkloadView> {
    let read = |s: &State| {
        live_view(app, s, id, prism_api::INLINE_ITEMS_MAX).zip(revisions::current_spec(s, id))
    };
    let (mut found, spec) = app.control.read(read).await.ok_or_else(|| removed(id))?;
    found.spec = may_read_spec(request).then(|| spec.to_request());
    explain_pending(app, &mut found).await;
    Ok(found)
}

/// Adds the scheduler's reason to a workload whose instances are pending.
pub async fn explain_pending(app: &App, found: &mut WorkloadView) {
    if let Some(why) = explain::add_wait_reason(app, &mut found.instances).await
        && found.status == WorkloadState::Pending
    {
        found.message = Some(why.sentence);
    }
}

/// Lists this cluster's workloads, together with those that `elsewhere` returns.
pub async fn list(
    app: &App,
    request: &ApiRequest,
    elsewhere: fn(&State, &Filter) -> Vec<WorkloadView>,
) -> ApiResult<Response<Body>> {
    let (filter, limit) = (Filter::from_request(request)?, limit(request)?);
    let tag = tag(request, "wl", "asc");
    let last: Option<WorkloadId> = cursor(request, &tag)?;
    let name = request.query.text("name");
    let is_ascending = request.query.text("order") == Some("asc");
    let is_next =
        |id: WorkloadId| last.is_none_or(|last| if is_ascending { id > last } else { id < last });
    let read = |s: &State| {
        let mut ids: Vec<WorkloadId> = with_specs(s)
            .filter(|(w, spec)| filter.matches(&spec.labels, &w.namespace))
            .filter(|(w, _)| {
                filter.created.contains(Some(w.created)) && filter.matches_owner(s, w.id.0)
            })
            .filter(|(w, _)| name.is_none_or(|name| name == w.name.as_str()))
            .filter(|(w, _)| filter.search.matches(w.name.as_str(), w.id.0))
            .map(|(w, _)| w.id)
            .filter(|id| is_next(*id))
            .collect();
        if !is_ascending {
            ids.reverse();
        }
        let has_state = |w: &WorkloadView| request.query.matches_state(w.status.as_str());
        let sent = elsewhere(s, &filter)
            .into_iter()
            .filter(|w| filter.search.matches(&w.name, w.id.0))
            .filter(|w| is_next(w.id) && name.is_none_or(|name| name == w.name) && has_state(w));
        ids.into_iter()
            .filter_map(|id| live_view(app, s, id, 0))
            .filter(has_state)
            .take(limit + 1)
            .chain(sent)
            .collect()
    };
    let mut items: Vec<WorkloadView> = app.control.read(read).await;
    items.sort_by_key(|w| w.id);
    if !is_ascending {
        items.reverse();
    }
    response::json(&page(items, limit, &tag, |w| w.id.to_string()))
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = id_of(app, request).await?;
    app.control
        .read(|s| preconditions::check(request, s.workload(id)))
        .await?;
    wait::as_requested(app, request, id).await?;
    let found = detailed_view(app, request, id).await?;
    tagged_json(&found, &found)
}
