//! Creates and revokes tokens for one agent, and confines them to it.

use axum::body::Body;
use axum::http::Response;
use prism_agents::AgentRecord;
use prism_api::agent::{AgentTokenBody, AgentTokenKind, parse_body};
use prism_api::{Role, TokenCreated};
use prism_state::{
    AgentStateCommand, BrowserGrant, CallerGrant, Command, DataFormat, NewAgentToken, Reply, State,
};
use prism_types::{AgentId, Millis, Reason, TokenId};

use super::{check_owner, find, missing};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult, unexpected_reply};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::to_list;
use crate::handler::response;
use crate::middleware::auth;

const BROWSER_LIFETIME: Millis = Millis(3_600_000);

pub(crate) async fn create(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: AgentTokenBody = parse_body(&request.body)?;
    let (kind, browser) = (body.kind, browser_grant(&body)?);
    if kind == AgentTokenKind::Caller {
        let message = "a caller token is for a type; use POST /api/v1/agent-types/{name}/tokens";
        return Err(ApiError::invalid(message).detail("field", "kind"));
    }
    if kind != AgentTokenKind::Program {
        super::recipient::open(app, request).await?;
    }
    let agent = find(app, request).await?;
    check_owner(app, request, &agent, true).await?;
    let lifetime = body.expires_in.map(|span| span.0);
    let (prefix, role, lifetime) = if kind == AgentTokenKind::Client {
        ("client", Role::Viewer, lifetime.or(Some(Millis::DAY)))
    } else if kind == AgentTokenKind::Browser {
        ("browser", Role::Viewer, lifetime.or(Some(BROWSER_LIFETIME)))
    } else if agent.external {
        ("agent", Role::Submitter, lifetime)
    } else {
        let message = format!(
            "agent {} is not external, so its program uses the socket and needs no token",
            agent.name
        );
        return Err(ApiError::invalid(message).detail("field", "kind"));
    };
    let order = TokenOrder {
        subject: agent.id,
        name: format!("{prefix}:{}", agent.name),
        role,
        browser,
        caller: None,
        lifetime,
    };
    issue(app, request, order).await
}

/// A token to create for one agent, or for a caller of one type.
pub(super) struct TokenOrder {
    pub subject: AgentId,
    pub name: String,
    pub role: Role,
    pub browser: Option<BrowserGrant>,
    pub caller: Option<CallerGrant>,
    pub lifetime: Option<Millis>,
}

pub(super) async fn issue(
    app: &App,
    request: &ApiRequest,
    order: TokenOrder,
) -> ApiResult<Response<Body>> {
    let (role, lifetime) = (order.role, order.lifetime);
    if lifetime == Some(Millis(0)) {
        return Err(
            ApiError::invalid("expires_in must be greater than zero").detail("field", "expires_in")
        );
    }
    let (ms, entropy) = app.control.new_id_parts();
    let minted = TokenId::new(ms, entropy);
    let secret = auth::random_token(minted)?;
    let command = AgentStateCommand::CreateToken(Box::new(NewAgentToken {
        id: minted,
        agent: order.subject,
        name: order.name,
        role: auth::state_role(role),
        browser: order.browser,
        caller: order.caller,
        hash: secret.hash,
        expires: lifetime.map(|lifetime| app.control.now().after(lifetime)),
    }));
    let id = match app.propose(request, Command::Agent(command)).await? {
        Reply::TokenCreated { id } => id,
        other => return Err(unexpected_reply(&other)),
    };
    let stored = app.control.read(|s| s.token(id).cloned()).await;
    let stored = stored.ok_or_else(|| missing("token", &id.to_string()))?;
    response::json(&TokenCreated {
        id,
        // A retried request cannot recover the secret.
        token: (id == minted).then_some(secret.text),
        renews: Some(stored.renews()),
        name: stored.name,
        role,
        namespaces: to_list(stored.scope.namespaces.as_ref()),
        resources: to_list(stored.scope.nouns.as_ref()),
        verbs: to_list(stored.scope.verbs.as_ref()),
        expires: stored.expires,
    })
}

fn browser_grant(body: &AgentTokenBody) -> ApiResult<Option<BrowserGrant>> {
    let approves = body.approve.unwrap_or(false);
    if approves && body.kind != AgentTokenKind::Browser {
        let message = format!(
            "a {} token cannot answer approvals; create a browser token",
            body.kind
        );
        return Err(ApiError::invalid(message).detail("field", "approve"));
    }
    Ok((body.kind == AgentTokenKind::Browser).then_some(BrowserGrant { approves }))
}

pub(crate) async fn revoke(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let agent = find(app, request).await?;
    check_owner(app, request, &agent, true).await?;
    let command = AgentStateCommand::RevokeTokens(agent.id, selected_id(request)?);
    app.propose(request, Command::Agent(command)).await?;
    Ok(response::no_content())
}

/// The token that the query selects.
pub(super) fn selected_id(request: &ApiRequest) -> ApiResult<Option<TokenId>> {
    let id = request
        .query
        .text("id")
        .map(str::parse::<TokenId>)
        .transpose();
    id.map_err(|_| ApiError::invalid("id must be a token's ID").detail("field", "id"))
}

/// Whether the caller's token covers this agent. A program's token also covers sub-agents.
pub(super) fn covers(state: &State, request: &ApiRequest, agent: &AgentRecord) -> bool {
    request.caller.as_ref().is_none_or(|caller| {
        caller.agent.is_none_or(|own| {
            own == agent.id
                || (AgentTokenKind::of_role(caller.role) == AgentTokenKind::Program
                    && state.agent_lineage(agent).any(|member| member.id == own))
        })
    })
}

/// Admits a program's call. Returns the token that bounds its jobs, besides the owner's: the
/// caller's or, for a program token, its creator's.
pub(super) async fn admit_program(
    app: &App,
    request: &ApiRequest,
    agent: &AgentRecord,
) -> ApiResult<Option<TokenId>> {
    let Some(caller) = &request.caller else {
        return Ok(None);
    };
    let token = app.control.read(|s| s.principal(caller.token)).await;
    if caller.agent.is_some() {
        let creator = app
            .control
            .read(|s| s.owner(token.0).map(|by| by.token))
            .await;
        return creator
            .map(Some)
            .ok_or_else(|| ApiError::new(Reason::Unauthenticated, "the token was revoked"));
    }
    // A hosted agent's sub-agents run any command with the owner's rights.
    check_owner(app, request, agent, agent.external).await?;
    let is_new =
        |s: &State| s.data_format() >= DataFormat::Volumes && !s.is_agent_runner(agent, token);
    if agent.external && app.control.read(is_new).await {
        let command = AgentStateCommand::AddRunner(agent.id, token);
        app.control.propose(Command::Agent(command), None).await?;
    }
    Ok(Some(token))
}
