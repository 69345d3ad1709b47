//! Creates and revokes the tokens of a type's callers.

use axum::body::Body;
use axum::http::Response;
use prism_api::Role;
use prism_api::agent::{CallerTokenBody, parse_body};
use prism_state::{AgentStateCommand, CallerGrant, Command};
use prism_types::{Name, Reason};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::agents::tokens::{self, TokenOrder};
use crate::routes::agents::types;

fn caller_name(text: &str) -> ApiResult<Name> {
    let name = text.parse::<Name>();
    name.map_err(|why| ApiError::invalid(format!("caller: {why}")).detail("field", "caller"))
}

pub(crate) async fn create(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let of = types::find(app, request).await?;
    types::check_owner(app, request, &of).await?;
    let body: CallerTokenBody = parse_body(&request.body)?;
    if of.listing.a2a.is_none() {
        let message = format!(
            "agent type {} is not served over A2A, so a caller token could do nothing; deploy it with --a2a",
            of.name
        );
        return Err(ApiError::new(Reason::WrongState, message));
    }
    let grant = CallerGrant {
        name: caller_name(&body.caller)?,
        approves: body.approve.unwrap_or(false),
    };
    let order = TokenOrder {
        subject: of.id,
        name: format!("caller:{}/{}", of.name, grant.name),
        role: Role::Viewer,
        browser: None,
        caller: Some(grant),
        lifetime: body.expires_in.map(|span| span.0),
    };
    tokens::issue(app, request, order).await
}

pub(crate) async fn revoke(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let of = types::find(app, request).await?;
    types::check_owner(app, request, &of).await?;
    let name = request.query.text("caller").map(caller_name).transpose()?;
    let command = AgentStateCommand::RevokeCallers(of.id, name, tokens::selected_id(request)?);
    app.propose(request, Command::Agent(command)).await?;
    Ok(response::no_content())
}
