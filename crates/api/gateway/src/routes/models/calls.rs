//! Handlers for `/model-calls`.

use std::fmt;
use std::str::FromStr;

use axum::body::Body;
use axum::http::Response;
use prism_api::{LIMIT_MAX, ModelCallPage};
use prism_state::State;
use prism_types::TimeMs;
use prism_types::model::{CallQuery, ModelCall};

use super::call_view::view;
use super::node_calls::{CallPosition, NodeCalls, position};
use super::work::{MeteredWork, reads_all_kinds};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

const CURSOR_TAG: &str = "mc";

/// The last call that a page covers. New calls do not move it.
struct CallCursor(CallPosition);

impl fmt::Display for CallCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (started, id) = self.0;
        write!(f, "{CURSOR_TAG}.{}.{id}", started.0)
    }
}

impl FromStr for CallCursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (started, id) = text.split_once('.').ok_or(())?;
        let started = TimeMs(started.parse().map_err(drop)?);
        Ok(Self((started, id.parse().map_err(drop)?)))
    }
}

/// Returns the requested work, and a query for it or else for the visible namespaces.
fn selection(state: &State, request: &ApiRequest) -> ApiResult<(Vec<MeteredWork>, CallQuery)> {
    let ids = request.query.values("work");
    let works: Vec<MeteredWork> = ids
        .map(|id| MeteredWork::find(state, request, id))
        .collect::<ApiResult<_>>()?;
    let visibility = request.visibility();
    let namespaces = match &visibility.within {
        _ if !works.is_empty() => Some(works.iter().map(|it| it.namespace.clone()).collect()),
        Some(name) => Some(vec![
            state
                .find_namespace(name.as_str(), &visibility)?
                .name
                .clone(),
        ]),
        None => list::to_list(visibility.allowed.as_ref()),
    };
    let query = CallQuery {
        namespaces,
        work: works.first().filter(|_| works.len() == 1).map(|it| it.id),
        id: None,
        turn: request.query.number("turn"),
        model: request.query.text("model").map(str::to_owned),
        since: request.query.number("since").map(TimeMs),
        before: list::cursor::<CallCursor>(request, CURSOR_TAG)?.map(|it| it.0),
        limit: LIMIT_MAX,
    };
    Ok((works, query))
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (limit, task) = (list::limit(request)?, request.query.number("task"));
    let (works, mut query) = app.control.read(|s| selection(s, request)).await?;
    // The nodes cannot filter by task, by kind or by several IDs, so those pages need spare calls.
    if task.is_none() && (query.work.is_some() || works.is_empty() && reads_all_kinds(request)) {
        query.limit = query.limit.min(limit as u32 + 1);
    }
    let is_selected = |call: &ModelCall| {
        let index = call.run.as_task().map(|it| u64::from(it.index));
        let namespaces = query.namespaces.as_ref();
        (task.is_none() || index == task)
            && namespaces.is_none_or(|all| all.contains(&call.namespace))
            && (works.is_empty() || works.iter().any(|it| it.id == call.work))
    };
    let found = NodeCalls::fetch(app, &works, &query).await;
    let (unavailable, notice, horizon) = (found.unavailable(), found.notice(), found.horizon);
    let deleted_until = found.deleted_until;
    let visible = |s: &State| {
        let calls = found.calls.into_iter().filter(|(_, it)| is_selected(it));
        let views = calls.filter_map(|(node, mut call)| {
            call.bodies = None;
            Some((position(&call), view(s, request, &node, call)?))
        });
        Vec::from_iter(views.take(limit + 1))
    };
    let mut items = app.control.read(visible).await;
    let has_more = items.len() > limit;
    items.truncate(limit);
    let end = items.last().filter(|_| has_more).map(|it| it.0).or(horizon);
    response::json(&ModelCallPage {
        items: items.into_iter().map(|(_, view)| view).collect(),
        next: end.map(|end| CallCursor(end).to_string()),
        unavailable,
        notice,
        deleted_until,
    })
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let missing = || ApiError::not_found(format!("there is no model call {text:?}"));
    let id = text.parse().map_err(|_| missing())?;
    let query = CallQuery {
        namespaces: list::to_list(request.visibility().allowed.as_ref()),
        id: Some(id),
        limit: 1,
        ..CallQuery::default()
    };
    let mut found = NodeCalls::fetch(app, &[], &query).await;
    let call = found.calls.pop().filter(|(_, call)| call.id == id);
    let visible = |s: &State| call.and_then(|(node, call)| view(s, request, &node, call));
    match (app.control.read(visible).await, found.unavailable()) {
        (Some(view), _) => response::json(&view),
        (None, None) => Err(missing()),
        (None, Some(why)) => {
            let message = format!("model call {text} was not found, but {why}");
            Err(ApiError::not_found(message).retryable())
        }
    }
}
