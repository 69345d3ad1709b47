//! Handlers for `/caller`, `/login-links` and `/sessions`.

use axum::body::Body;
use axum::http::Response;
use prism_api::{CallerView, LOGIN_PATH, LoginLink, SessionCreated};
use prism_state::{AccessCommand, Command, LoginKind, LoginRecord};
use prism_types::{Reason, TimeMs};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::to_list;
use crate::handler::response;
use crate::middleware::auth::Caller;
use crate::middleware::login_credential::LoginSecret;

pub(crate) async fn get_caller(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = caller(request)?;
    let read = |s: &prism_state::State| {
        s.token(caller.token)
            .map(|it| (request.rights(s), it.user, it.from_login))
    };
    let (rights, user, login) = app.control.read(read).await.unwrap_or_default();
    let groups = |s: &prism_state::State| -> Option<Vec<_>> {
        let user = s.user(user.filter(|_| caller.groups.is_some())?)?;
        let all = s.identity_provider()?.groups.iter();
        let own = all.filter(|(name, _)| user.groups.contains(name)).cloned();
        Some(own.map(super::users::settings::mapping_view).collect())
    };
    let groups = app.control.read(groups).await;
    let caller_name =
        |s: &prism_state::State| Some(s.token(caller.token)?.caller.as_ref()?.name.to_string());
    response::json(&CallerView {
        groups,
        caller: app.control.read(caller_name).await,
        token: caller.token,
        name: caller.name.clone(),
        role: caller.role,
        namespaces: to_list(caller.scope.namespaces.as_ref()),
        resources: to_list(caller.scope.nouns.as_ref()),
        verbs: to_list(caller.scope.verbs.as_ref()),
        expires: caller.expires,
        allow: Some(rights.iter().collect()),
        user: user.map(|id| prism_types::TokenId(id.0)),
        from_login: Some(login.is_some()),
    })
}

pub(crate) async fn create_link(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (secret, expires) = create(app, request, LoginKind::Link).await?;
    let path = format!("{LOGIN_PATH}?code={secret}");
    let public_url = app
        .config
        .frontends
        .iter()
        .find_map(|frontend| frontend.public_url());
    let url = public_url.map(|base| format!("{base}{path}"));
    response::json(&LoginLink { path, url, expires })
}

pub(crate) async fn create_session(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (secret, _) = create(app, request, LoginKind::Session).await?;
    let max_age = LoginKind::Session.lifetime().0 / 1000;
    response::json(&SessionCreated { secret, max_age })
}

/// A session ends itself, and a token ends all of its sessions.
pub(crate) async fn end_sessions(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = caller(request)?;
    let command = Command::Access(AccessCommand::EndLogins {
        token: caller.token,
        only: caller.login,
    });
    app.propose(request, command).await?;
    Ok(response::no_content())
}

async fn create(app: &App, request: &ApiRequest, kind: LoginKind) -> ApiResult<(String, TimeMs)> {
    let caller = caller(request)?;
    let secret = LoginSecret::generate(caller.token, kind)?;
    let expires = app.control.now().after(kind.lifetime());
    let command = Command::Access(AccessCommand::CreateLogin {
        token: caller.token,
        login: Box::new(LoginRecord {
            kind,
            hash: secret.hash,
            expires,
            certificate: caller.client.as_ref().map(ToString::to_string),
        }),
        link: caller.login,
    });
    // Secrets are not stored, so a retry needs a new one despite its idempotency key.
    app.propose_step(request, command).await?;
    Ok((secret.text, expires))
}

pub(crate) fn caller(request: &ApiRequest) -> ApiResult<&Caller> {
    let missing = || ApiError::new(Reason::Unauthenticated, "this request needs a token");
    request.caller.as_ref().ok_or_else(missing)
}
