//! Handlers for `/model-budgets`. No token for one agent may use these routes.

use axum::body::Body;
use axum::http::Response;
use prism_api::{ModelBudgetUpdate, ModelBudgetView, WorkType};
use prism_state::{Command, ModelCommand, State};
use prism_types::model::NanoUsd;

use super::work::MeteredWork;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::model_limits;
use crate::handler::response;
use crate::middleware::idempotency;

fn view(state: &State, work: MeteredWork) -> ModelBudgetView {
    let (budget, spent) = (state.model_budget(work.id), state.model_spend(work.id));
    ModelBudgetView {
        work: work.id.to_string(),
        work_name: work.name,
        work_kind: work.kind,
        namespace: work.namespace.to_string(),
        has_model_apis: work.has_model_apis,
        monthly: work.kind == WorkType::Workload,
        usd: budget.cost.map(NanoUsd::dollars),
        tokens: budget.tokens,
        calls_per_minute: budget.calls_per_minute,
        used_usd: spent.cost.dollars(),
        used_tokens: spent.tokens(),
        calls: spent.calls,
        unpriced: spent.unpriced,
        unmetered: spent.unmetered,
        unmetered_unaccepted: state.has_unaccepted_unmetered(work.id),
    }
}

/// A fork's limits are those of the agent that holds its family's budget.
fn find_holder(state: &State, request: &ApiRequest, id: &str) -> ApiResult<MeteredWork> {
    let work = MeteredWork::find(state, request, id)?;
    let holder = state.model_budget_holder(work.id);
    let holder = holder.and_then(|id| MeteredWork::of(state, id));
    Ok(holder.unwrap_or(work))
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = request.param("id")?;
    let find = |s: &State| find_holder(s, request, id);
    let work = app.control.read(find).await?;
    app.control.commit_model_usage().await;
    response::json(&app.control.read(|s| view(s, work)).await)
}

pub(super) async fn set(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = request.param("id")?;
    let find = |s: &State| {
        let work = find_holder(s, request, id)?;
        work.check_change(s, request).map(|()| work)
    };
    let work = app.control.read(find).await?;
    let body: ModelBudgetUpdate = request.json()?;
    let fields = [
        ("usd", body.usd.as_deref()),
        ("tokens", body.tokens.as_deref()),
        ("calls_per_minute", body.calls_per_minute.as_deref()),
    ];
    let _turn = app.locks.turn(format!("model budget {}", work.id)).await;
    let old = app.control.read(|s| s.model_budget(work.id)).await;
    let budget = model_limits::updated(old, fields)?;
    let has_limit = fields.iter().any(|(_, text)| text.is_some());
    let accepts = body.accept_unmetered == Some(true);
    let mut commands = Vec::from_iter(accepts.then_some(ModelCommand::AcceptUnmetered(work.id)));
    commands.extend(has_limit.then_some(ModelCommand::SetBudget {
        work: work.id,
        budget,
    }));
    let Some(last) = commands.pop() else {
        return Err(ApiError::invalid(
            "the request changes nothing; give `usd`, `tokens`, `calls_per_minute` or `accept_unmetered`",
        ));
    };
    app.control.commit_model_usage().await;
    // A repeated request must not accept the calls that were unmetered since the first one.
    if let Some(first) = commands.pop()
        && !idempotency::is_repeat(app, request).await?
    {
        app.propose_step(request, Command::Model(first)).await?;
    }
    app.propose(request, Command::Model(last)).await?;
    response::json(&app.control.read(|s| view(s, work)).await)
}
