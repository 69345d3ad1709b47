//! Lists an agent's finished turns, waits for one, and cancels one.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::{TurnSelector, views};
use prism_agents::{AgentCommand, CommandReply};
use prism_api::agent::{CancelTurnBody, TurnCancelled, parse_body};
use prism_state::State;
use prism_types::{AgentId, Reason};

use super::{find, propose, unexpected};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response, watch};

/// Turns on a page. Each can have a megabyte of values.
const PAGE_MAX: usize = 100;

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?.id;
    let tag = list::tag(request, "turn", "desc");
    let selector = match (
        request.query.number("number"),
        request.query.number("message"),
    ) {
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid(
                "give at most one of `number` and `message`",
            ));
        }
        (Some(number), None) => TurnSelector::Number(number),
        (None, Some(message)) => TurnSelector::Message(message),
        (None, None) => TurnSelector::Before(list::cursor(request, &tag)?.unwrap_or(u64::MAX)),
    };
    if let Some(limit) = request.query.duration("wait") {
        watch::until(app, request, (id.0, limit), |s| has_ended(s, id, selector)).await?;
    }
    let limit = list::limit(request)?.min(PAGE_MAX);
    let turns = app.agents().turns(id, selector, limit + 1).await?;
    // An empty page would keep the sender waiting.
    if let (TurnSelector::Message(message), true) = (selector, turns.is_empty()) {
        let error = |s: &State| s.agents().turnless_error(id, message).cloned();
        if let Some(error) = app.control.read(error).await {
            let why = format!("message {message} has no turn: {}", error.message);
            return Err(ApiError::new(Reason::WrongState, why));
        }
    }
    response::json(&list::page(turns, limit, &tag, |turn| {
        turn.number.to_string()
    }))
}

pub(crate) async fn cancel(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?.id;
    let body: CancelTurnBody = parse_body(&request.body)?;
    let message = body.message.as_deref().map(str::parse::<u64>).transpose();
    let message = message.map_err(|_| {
        ApiError::invalid("message must be the ID of a message").detail("field", "message")
    })?;
    match propose(app, request, AgentCommand::CancelTurn(id, message)).await? {
        CommandReply::Sent(message) => response::json(&TurnCancelled {
            message: message.to_string(),
        }),
        other => Err(unexpected(other)),
    }
}

/// Whether the selected turn has finished, or cannot without an operator.
fn has_ended(state: &State, id: AgentId, selector: TurnSelector) -> bool {
    let Some(agent) = state.agents().agent(id) else {
        return true;
    };
    views::agent_state(agent).is_settled()
        || match selector {
            TurnSelector::Message(message) => !state.agents().awaits_turn(id, message),
            TurnSelector::Number(number) => {
                agent.turns.as_ref().is_some_and(|it| it.last >= number)
            }
            TurnSelector::Before(_) | TurnSelector::Since(_) | TurnSelector::From(_) => true,
        }
}
