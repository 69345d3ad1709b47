//! Lists, reads, cancels and removes runs.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{Page, PipelineView};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, list, response, watch};
use prism_state::{PipelineCommand, Reply, State};
use prism_types::PipelineId;

use crate::view;

const CURSOR_TAG: &str = "runs";
/// The jobs that a list reads from disk before it frees them.
const DECODED_JOBS_MAX: usize = 100;

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (limit, visibility) = (list::limit(request)?, request.visibility());
    let (name, last) = (
        request.query.text("name"),
        list::cursor(request, CURSOR_TAG)?,
    );
    let search = list::Search::from_request(request);
    let select = |s: &State| {
        let runs = s.pipeline_runs().filter(|run| {
            last.is_none_or(|last: PipelineId| run.id < last)
                && visibility.searches(&run.namespace)
                && name.is_none_or(|name| run.name.as_str() == name)
                && search.matches(run.name.as_str(), run.id.0)
                && request.query.matches_state(run.state.as_str())
        });
        Vec::from_iter(runs.take(limit + 1).cloned())
    };
    let runs = app.control.read(select).await;
    let page = list::page(runs, limit, CURSOR_TAG, |run| run.id.to_string());
    let (mut items, mut jobs) = (Vec::new(), 0);
    for run in &page.items {
        items.push(app.control.read(|s| view::of_run(s, run)).await);
        jobs += run.stages.len();
        if jobs >= DECODED_JOBS_MAX {
            app.control.release_cold().await;
            jobs = 0;
        }
    }
    response::json(&Page {
        items,
        next: page.next,
    })
}

async fn find(app: &App, request: &ApiRequest) -> ApiResult<PipelineId> {
    let (text, visibility) = (request.param("id")?, request.visibility());
    let find = |s: &State| s.find_pipeline_run(text, &visibility).map(|run| run.id);
    Ok(app.control.read(find).await?)
}

pub(crate) async fn view_of(app: &App, id: PipelineId) -> ApiResult<PipelineView> {
    let read = |s: &State| s.pipeline_run(id).map(|run| view::of_run(s, run));
    let removed = || ApiError::not_found(format!("pipeline run {id} was removed"));
    app.control.read(read).await.ok_or_else(removed)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?;
    if let Some(limit) = request.query.duration("wait") {
        let has_finished = |s: &State| s.pipeline_run(id).is_none_or(|run| !run.is_active());
        watch::until(app, request, (id.0, limit), has_finished).await?;
    }
    response::json(&view_of(app, id).await?)
}

/// The stored reply to a repeated request.
pub(crate) async fn first_reply(app: &App, request: &ApiRequest) -> ApiResult<Option<Reply>> {
    let Some(key) = &request.key else {
        return Ok(None);
    };
    let stored = |s: &State| prism_state::stored_reply(s, key, app.control.now());
    Ok(app.control.read(stored).await?)
}

pub(crate) async fn cancel(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    request.no_body()?;
    let id = find(app, request).await?;
    let command = PipelineCommand::Cancel(id);
    app.propose(request, command.into()).await?;
    response::json(&view_of(app, id).await?)
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    request.no_body()?;
    if first_reply(app, request).await?.is_none() {
        let command = PipelineCommand::Remove(find(app, request).await?);
        app.propose(request, command.into()).await?;
    }
    Ok(response::no_content())
}
