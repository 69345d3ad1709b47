//! Starts, reads, answers and cancels the tasks of a type's callers.

pub(crate) mod access;
pub(crate) mod address;
pub(crate) mod card;
pub(crate) mod list;
pub(crate) mod tokens;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::{TaskDetail, views};
use prism_agents::{
    AgentCommand, AgentName, AgentRecord, ApprovalAnswer, ApprovalOutcome, NewMessage, TaskCommand,
    TaskStage, Text,
};
use prism_api::agent::{AgentTaskAnswer, AgentTaskBody, Json, parse_body};
use prism_state::State;
use prism_types::Id;

use self::access::TaskCaller;
use self::address::{ContextId, TaskAddress, key_digest, parse_context};
use super::{missing, propose};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::{response, watch};

/// How long a cancellation waits for the process to stop. It covers the default grace period.
const STOP_WAIT: Duration = Duration::from_secs(40);

async fn respond(app: &App, caller: &TaskCaller, task: &TaskAddress) -> ApiResult<Response<Body>> {
    let snapshot = caller.require(app, task).await?;
    response::json(&caller.view(app, task, &snapshot, TaskDetail::Whole).await?)
}

pub(crate) async fn create(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = TaskCaller::of(app, request).await?;
    let new: AgentTaskBody = parse_body(&request.body)?;
    let task = TaskAddress {
        key: key_digest("task", &new.key)?,
        context: match &new.context {
            Some(text) => parse_context(text)?,
            None => ContextId::derived(&new.key),
        },
    };
    // A repeat must succeed even if the methods have changed since. The command checks again.
    if app.control.read(|s| caller.read(s, &task)).await.is_none() {
        let (to, body) = (
            caller.prefix.agent(&task.context)?,
            new.body.unwrap_or_default(),
        );
        check_message(app, &caller, &to, new.method.as_deref(), &body).await?;
        let store = app.agents().payloads(caller.namespace());
        let command = TaskCommand::Send {
            namespace: caller.namespace().clone(),
            message: NewMessage {
                to,
                subject: new.method.map(Text::from),
                body: store.store_field(&body).await?,
            },
            key: task.key,
            note: new.note.map(Text::from),
        };
        propose(app, request, AgentCommand::Task(Box::new(command))).await?;
    }
    respond(app, &caller, &task).await
}

/// Refuses a message before its body is stored.
async fn check_message(
    app: &App,
    caller: &TaskCaller,
    to: &AgentName,
    method: Option<&str>,
    body: &Json,
) -> ApiResult<()> {
    let recipient = |s: &State| s.agent_recipient(caller.namespace(), to, app.control.now());
    let agent = app.control.read(recipient).await?;
    let Some(method) = method else {
        return Ok(());
    };
    let mut agent = AgentRecord::clone(&agent);
    // An agent that has yet to start has declared nothing.
    if agent.methods.is_none() {
        agent.methods = caller.of.serving().methods().cloned().map(Box::new);
    }
    Ok(app.agents().check_call(&agent, method, body).await?)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = TaskCaller::of(app, request).await?;
    let (task, snapshot) = caller.find(app, request).await?;
    if let Some(limit) = request.query.duration("wait") {
        let until_blocked = request.query.flag("until_blocked");
        let has_settled = |s: &State| {
            caller.read(s, &task).is_none_or(|now| {
                let is_blocked = now.behind.is_some() || views::blocked(&now.agent).is_some();
                !matches!(now.task.stage, TaskStage::Queued | TaskStage::Working)
                    || (until_blocked && is_blocked)
            })
        };
        watch::until(app, request, (snapshot.agent.id.0, limit), has_settled).await?;
    }
    respond(app, &caller, &task).await
}

pub(crate) async fn cancel(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = TaskCaller::of(app, request).await?;
    let (task, snapshot) = caller.find(app, request).await?;
    let command = TaskCommand::Cancel(snapshot.agent.id, task.key);
    propose(app, request, AgentCommand::Task(Box::new(command))).await?;
    let has_stopped = |s: &State| {
        let now = caller.read(s, &task);
        now.is_none_or(|it| it.task.stage.is_finished())
    };
    watch::until(app, request, (snapshot.agent.id.0, STOP_WAIT), has_stopped).await?;
    respond(app, &caller, &task).await
}

pub(crate) async fn answer(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = TaskCaller::of(app, request).await?;
    let (task, snapshot) = caller.find(app, request).await?;
    let given: AgentTaskAnswer = parse_body(&request.body)?;
    let parse = |text: &str| text.parse::<Id>().map_err(|_| missing("approval", text));
    let command = TaskCommand::Answer {
        agent: snapshot.agent.id,
        key: task.key,
        request: key_digest(&format!("answer {}", task.key), &given.key)?,
        approval: given.approval.as_deref().map(parse).transpose()?,
        answer: ApprovalAnswer {
            id: Id(0),
            outcome: match given.approve {
                true => ApprovalOutcome::Approved,
                false => ApprovalOutcome::Denied,
            },
            by: request.caller.as_ref().map(|it| it.name.as_str().into()),
            comment: given.comment.map(Text::from),
        },
    };
    propose(app, request, AgentCommand::Task(Box::new(command))).await?;
    respond(app, &caller, &task).await
}
