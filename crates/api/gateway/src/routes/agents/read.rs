//! Shows agents and their steps.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::views;
use prism_agents::{AgentState, StepKind, StepRecord};
use prism_api::Page;
use prism_api::agent::AgentView;
use prism_state::State;
use prism_types::{AgentId, Reason, Rejection};

use super::{attention, find, missing};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response, watch};

/// Approvals in an agent's view. `GET /approvals` lists all.
const APPROVALS_SHOWN: usize = 100;

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?.id;
    if let Some(limit) = request.query.duration("wait") {
        let is_settled = |s: &State| {
            s.agents()
                .agent(id)
                .is_none_or(|agent| views::agent_state(agent).is_settled())
        };
        watch::until(app, request, (id.0, limit), is_settled).await?;
    }
    response::json(&view(app, id).await?)
}

/// An agent with its input, result and pending approvals.
pub(super) async fn view(app: &App, id: AgentId) -> ApiResult<AgentView> {
    let read = |s: &State| {
        let agent = s.agents().agent(id)?;
        let approvals = s
            .agents()
            .open_steps(id)
            .filter(|step| step.kind == StepKind::Approval);
        let unplaced = s
            .agent_placement(agent)
            .filter(|run| run.node.is_none() && agent.state() == AgentState::Pending);
        let view = AgentView {
            forks: super::forks::count_direct(s, agent),
            ..attention::view(app, s, agent)
        };
        Some((
            agent.clone(),
            view,
            Vec::from_iter(approvals.take(APPROVALS_SHOWN).cloned()),
            unplaced.map(|run| run.id),
        ))
    };
    let (agent, mut view, approvals, unplaced) = app
        .control
        .read(read)
        .await
        .ok_or_else(|| missing("agent", &id.to_string()))?;
    if let Some(instance) = unplaced
        && let Ok(placement) = app.control.explain(&instance.to_string()).await
    {
        view.message = Some(placement.sentence);
    }
    let store = app.agents().payloads(&agent.namespace);
    view.result = store.load_optional(agent.result.as_deref()).await?;
    // An agent that is parked for lost data must remain visible.
    view.input = match store.load_optional(agent.input.as_deref()).await {
        Err(Rejection {
            reason: Reason::Lost,
            ..
        }) if agent.state() == AgentState::Parked => None,
        input => input?,
    };
    for step in approvals {
        view.approvals
            .extend(store.approval_view(&agent, &step).await?);
    }
    Ok(view)
}

pub(crate) async fn steps(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let agent = find(app, request).await?;
    let (tag, newest_first) = (
        list::tag(request, "step", "desc"),
        request.query.text("order") == Some("desc"),
    );
    let (after, only): (Option<String>, _) =
        (list::cursor(request, &tag)?, request.query.text("step"));
    let mut steps = app.agents().steps(agent.id).await?;
    steps.retain(|step| only.is_none_or(|name| *step.name == *name));
    if let Some(after) = after {
        steps.retain(|step| {
            if newest_first {
                position(step) < after
            } else {
                position(step) > after
            }
        });
    }
    steps.sort_by_cached_key(|step| position(step));
    if newest_first {
        steps.reverse();
    }
    let page = list::page(steps, list::limit(request)?, &tag, |step| position(step));
    let mut items = Vec::new();
    for step in page.items {
        let is_large = step
            .result
            .as_ref()
            .and_then(|result| result.payload())
            .is_some_and(|payload| payload.is_large());
        items.push(match is_large && only.is_none() {
            true => views::step(&step, None),
            false => {
                app.agents()
                    .payloads(&agent.namespace)
                    .step_view(&step)
                    .await?
            }
        });
    }
    response::json(&Page {
        items,
        next: page.next,
    })
}

/// A step's sort key. Steps that began in the same millisecond sort in the order in which they finished.
fn position(step: &StepRecord) -> String {
    format!(
        "{:016x}{:016x}{}",
        step.started.0,
        step.sequence.unwrap_or(u64::MAX),
        step.effect_key
    )
}
