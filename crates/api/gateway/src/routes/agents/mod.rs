//! Handlers for agents, approvals, topics and shared keys. A name refers to the request's namespace.

pub(crate) mod agent_list;
pub(crate) mod apply;
pub(crate) mod approvals;
pub(crate) mod attention;
pub(crate) mod deploy;
pub(crate) mod directory;
pub(crate) mod feed;
pub(crate) mod forks;
pub(crate) mod handlers;
mod jobs;
pub(crate) mod keys;
pub(crate) mod lifecycle;
pub(crate) mod messages;
pub(crate) mod output;
pub(crate) mod program;
pub(crate) mod read;
mod recipient;
pub(crate) mod scan;
pub(crate) mod step_stream;
pub(crate) mod tasks;
pub(crate) mod tokens;
pub(crate) mod turns;
pub(crate) mod types;

use std::sync::Arc;

use prism_agents::{AgentCommand, AgentRecord, CommandReply};
use prism_api::Role;
use prism_state::{AgentStateCommand, Command, Reply, State};
use prism_types::{AgentId, Id, Reason};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult, unexpected_reply};
use crate::handler::api_request::ApiRequest;

/// A path parameter. Names of sub-agents, keys and topics can be longer than [`ApiRequest::param`] allows.
fn path_text<'a>(request: &'a ApiRequest, name: &str) -> &'a str {
    let found = request.params.iter().rfind(|(key, _)| key == name);
    found.map_or("", |(_, text)| text)
}

/// The ID of the call or approval in the path.
fn path_id(request: &ApiRequest, noun: &str) -> ApiResult<Id> {
    let text = path_text(request, "id");
    text.parse().map_err(|_| missing(noun, text))
}

fn required<'a>(request: &'a ApiRequest, name: &str) -> ApiResult<&'a str> {
    request.query.text(name).ok_or_else(|| {
        ApiError::invalid(format!("query parameter {name} is required")).detail("field", name)
    })
}

fn missing(noun: &str, name: &str) -> ApiError {
    ApiError::not_found(format!(
        "there is no {noun} {:?}",
        &name[..name.floor_char_boundary(600)]
    ))
}

/// The agent in the path.
pub(crate) async fn find(app: &App, request: &ApiRequest) -> ApiResult<Arc<AgentRecord>> {
    resolve(app, request, path_text(request, "name")).await
}

async fn resolve(app: &App, request: &ApiRequest, text: &str) -> ApiResult<Arc<AgentRecord>> {
    if let Ok(id) = text.parse::<AgentId>()
        && let Ok(agent) = app.agents().agent(id).await
        && request.can_see(&agent.namespace)
        && app
            .control
            .read(|s| tokens::covers(s, request, &agent))
            .await
    {
        return Ok(agent);
    }
    let namespace = app.namespace(request).await?;
    let named = |s: &State| {
        s.agents()
            .named(&namespace, &text.parse().ok()?)
            .filter(|agent| tokens::covers(s, request, agent))
            .cloned()
    };
    app.control.read(named).await.ok_or_else(|| {
        let mut error = missing("agent", text);
        error.rejection.message += &format!(" in namespace {namespace}");
        error
    })
}

/// Requires the owner's token. With `allow_takeover`, an operator also passes, and so does any
/// token once the owner's is no longer valid.
pub(super) async fn check_owner(
    app: &App,
    request: &ApiRequest,
    agent: &AgentRecord,
    allow_takeover: bool,
) -> ApiResult<()> {
    let now = app.control.now();
    let other_owner = |s: &State| {
        let (caller, owner) = (request.caller.as_ref()?, s.owner(agent.id.0));
        let token = s.agent_owner_token(agent.id, now);
        let is_owner = token == Some(s.principal(caller.token));
        let takes_over = allow_takeover && (token.is_none() || caller.role >= Role::Operator);
        (!is_owner && !takes_over)
            .then(|| owner.map_or_else(String::new, |owner| format!(" ({:?})", owner.name)))
    };
    let Some(name) = app.control.read(other_owner).await else {
        return Ok(());
    };
    let alternative = if allow_takeover {
        " or an operator's"
    } else {
        ""
    };
    let message = format!(
        "agent {} belongs to another token{name}; use that token{alternative}",
        agent.name
    );
    Err(ApiError::new(Reason::Forbidden, message))
}

/// The reply stored under the request's idempotency key, if the request is a retry of one that
/// committed.
async fn stored_reply(app: &App, request: &ApiRequest) -> ApiResult<Option<CommandReply>> {
    let Some(key) = &request.key else {
        return Ok(None);
    };
    let reply = app
        .control
        .read(|s| prism_state::stored_reply(s, key, app.control.now()))
        .await?;
    reply.map(agent_reply).transpose()
}

async fn propose(
    app: &App,
    request: &ApiRequest,
    command: AgentCommand,
) -> ApiResult<CommandReply> {
    agent_reply(
        app.propose(request, Command::Agent(AgentStateCommand::Table(command)))
            .await?,
    )
}

fn agent_reply(reply: Reply) -> ApiResult<CommandReply> {
    match reply {
        Reply::Agent(reply) => Ok(reply),
        other => Err(unexpected_reply(&other)),
    }
}

fn unexpected(reply: CommandReply) -> ApiError {
    unexpected_reply(&Reply::Agent(reply))
}
