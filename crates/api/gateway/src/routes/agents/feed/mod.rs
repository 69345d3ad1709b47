//! Serves one agent's state, text, step outcomes and approvals as resumable server-sent events.
//!
//! The feed stores nothing. Outcomes come from the journal in the order of their sequence numbers,
//! and text comes from the node's step streams. Whatever neither can supply causes a `reset`.

mod cursor;
mod follower;
mod source;
pub(crate) mod task;
mod text;
mod writer;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_agents::AgentRecord;
use prism_control::StepTap;
use prism_state::{DataFormat, State};
use prism_types::Reason;

use self::cursor::FeedCursor;
use self::follower::{FeedFollower, FeedOptions};
use self::writer::{EndReason, FeedWriter};
use super::find;
use crate::app::App;
use crate::handler::accept::EVENTS;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::stream::{self, Sink, StreamAbort};
use crate::handler::{response, sse, watch};
use crate::middleware::auth::Caller;

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let agent = find(app, request).await?;
    let resumed = match request.last_event_id() {
        Some(text) => Some(FeedCursor::parse(&text).ok_or_else(sse::invalid_event_id)?),
        None => None,
    };
    if resumed.as_ref().is_some_and(|at| is_at_end(at, &agent)) {
        return Ok(response::no_content());
    }
    let caller = request.caller.clone();
    let read = |s: &State| {
        let browser = caller.as_ref().and_then(|it| s.token(it.token)?.browser);
        (s.data_format(), browser)
    };
    let (format, browser) = app.control.read(read).await;
    // An older leader would not record what its stashes drop.
    if format < DataFormat::Volumes {
        let why = "feeds need a newer data format than this cluster uses; upgrade all servers and try again";
        return Err(ApiError::new(Reason::WrongState, why).retryable());
    }
    let tap = tap(app, &agent)?;
    let options = FeedOptions {
        follows: request.query.optional_flag("follow").unwrap_or(true),
        shows_details: browser.is_none_or(|grant| grant.approves),
    };
    let held = app.clone();
    Ok(stream::response(app, EVENTS, move |sink| async move {
        let writer = FeedWriter::new(sink.clone(), &agent, resumed);
        let follower = FeedFollower::new(held.clone(), writer, tap, options);
        tokio::select! {
            () = sink.closed() => {}
            () = held.stop.cancelled() => {}
            () = serve(&held, follower, caller, &sink) => {}
        }
    }))
}

fn tap(app: &App, agent: &AgentRecord) -> ApiResult<StepTap> {
    app.control.tap_steps(agent.id).ok_or_else(|| {
        let (name, limit) = (&agent.name, StepTap::PER_AGENT_MAX);
        let why = format!("agent {name} already has {limit} open feeds; close one");
        ApiError::new(Reason::Overloaded, why).retryable()
    })
}

/// Whether the reader has had everything. Status 204 stops an `EventSource` from reconnecting.
fn is_at_end(cursor: &FeedCursor, agent: &AgentRecord) -> bool {
    cursor.has_ended
        && agent.is_finished()
        && (cursor.agent, cursor.sequence) == (agent.id, agent.sequence)
}

async fn serve(app: &Arc<App>, follower: FeedFollower, caller: Option<Caller>, sink: &Sink) {
    let token_ends = async {
        watch::token_invalidated(app.clone(), caller?).await;
        Some(())
    };
    let outcome = tokio::select! {
        outcome = Box::pin(follower.run()) => outcome,
        Some(()) = token_ends => {
            // Without an ID, the reader's position stays valid for a new token.
            let end = EndReason::Unauthenticated.event("");
            sink.send(end).await.map_err(StreamAbort::from)
        }
    };
    if let Err(StreamAbort::Failed(error)) = outcome {
        sink.abort(&error.rejection.message).await;
    }
}
