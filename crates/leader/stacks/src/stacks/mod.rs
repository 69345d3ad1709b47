//! Handlers for `/stacks`. An apply first loads the project in a background task, which can take
//! minutes. It then admits each service as a workload, and commits all of them in one command.

mod apply;
mod binds;
mod build;
pub(crate) mod edits;
mod export;
pub(crate) mod images;
mod load;
mod plan;
mod prepare;
mod quota;
mod request;
mod selection;
mod sources;
pub(crate) mod view;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_api::{INLINE_ITEMS_MAX, StackView, WorkloadState};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::workloads;
use prism_gateway::service::{
    ApiError, ApiRequest, ApiResult, App, is_repeat, list, response, watch,
};
use prism_state::{Command, StackCommand, StackRecord, State};

pub(crate) use apply::{apply, deploy, redeploy};
pub(crate) use binds::locate_binds;
pub(crate) use plan::plan;

/// Minimum time between two checks of a long poll.
const POLL_PAUSE: Duration = Duration::from_millis(25);
/// Maximum time between them, because a push can start and end without a commit.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = list::Filter::from_request(request)?;
    let position = |stack: &StackRecord| format!("{}.{}", stack.namespace, stack.name);
    let read = |s: &State| {
        let mut sent = prism_federation::listed_stacks(s, &filter);
        let mut all: Vec<_> = s
            .stacks()
            .filter(|it| filter.search.matches(it.name.as_str(), None))
            .filter(|it| filter.matches(&view::labels(s, it), &it.namespace))
            .map(|it| (position(it), Some(it)))
            .chain(sent.keys().map(|key| (key.clone(), None)))
            .collect();
        all.sort_by(|a, b| a.0.cmp(&b.0));
        let page = list::paginate(request, all, "stack", |it| it.0.clone())?;
        let items = page
            .items
            .into_iter()
            .filter_map(|(key, here)| {
                here.map(|it| view::view(app, s, it, 0))
                    .or_else(|| sent.remove(&key))
            })
            .collect();
        ApiResult::Ok(prism_api::Page {
            items,
            next: page.next,
        })
    };
    response::json(&app.control.read(read).await?)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let key = StackKey::of(app, request).await?;
    app.control
        .read(|s| request::check_conditions(request, Some(key.find(s)?)))
        .await?;
    if let Some(limit) = workloads::requested_timeout(request)? {
        let change = await_change(app, &key, request.query.text("changed_since"));
        watch::bounded(app, request, limit, change).await?;
    }
    let stack = detailed_view(app, &key).await?;
    tagged_json(&stack, stack.version)
}

async fn await_change(app: &App, key: &StackKey, known: Option<&str>) {
    let mut commits = app.control.changed();
    let is_done = |s: &State| {
        key.get(s).is_none_or(|stack| match known {
            Some(known) => view::change_token(app, s, stack) != known,
            None => view::is_settled(app, s, stack),
        })
    };
    while !app.control.read(is_done).await {
        tokio::time::sleep(POLL_PAUSE).await;
        let _check_either_way = tokio::time::timeout(POLL_INTERVAL, commits.changed()).await;
    }
}

pub(crate) async fn delete(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let volumes = workloads::deletes_volumes(request)?;
    let key = StackKey::of(app, request).await?;
    let _lock = key.lock(app).await;
    let mut last = detailed_view(app, &key).await?;
    if !is_repeat(app, request).await? {
        app.control
            .read(|s| request::check_conditions(request, key.get(s)))
            .await?;
    } else if last.status != WorkloadState::Deleting {
        return Err(ApiError::not_found(format!(
            "stack {} was deleted, and a new one has its name",
            key.name
        )));
    }
    // The stack can be gone before the response is built.
    (last.status, last.services_ready, last.message) = (WorkloadState::Deleting, 0, None);
    for service in &mut last.services {
        service.status = WorkloadState::Deleting;
        workloads::keep_last_view(app, &mut service.workload);
    }
    let StackKey { namespace, name } = key.clone();
    app.propose(
        request,
        Command::Stack(StackCommand::Delete {
            namespace,
            name,
            volumes,
        }),
    )
    .await?;
    let last = detailed_view(app, &key).await.unwrap_or(last);
    tagged_json(&last, last.version)
}

/// The view with instances, and with the scheduler's reasons for pending ones.
async fn detailed_view(app: &App, key: &StackKey) -> ApiResult<StackView> {
    let read = |s: &State| {
        key.find(s)
            .map(|it| view::view(app, s, it, INLINE_ITEMS_MAX))
    };
    let mut stack = app.control.read(read).await?;
    for service in &mut stack.services {
        workloads::explain_pending(app, &mut service.workload).await;
    }
    stack.message = view::message(&stack.services);
    Ok(stack)
}

fn tagged_json(body: &impl serde::Serialize, version: u64) -> ApiResult<Response<Body>> {
    Ok(response::with_etag(
        response::json(body)?,
        Some(&request::etag(version)),
    ))
}
