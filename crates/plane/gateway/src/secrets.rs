//! Handlers for `/secrets`. Values are write-only in the API and are delivered only to nodes.

use axum::body::Body;
use axum::http::Response;
use prism_api::SecretView;
use prism_spec::{SecretUse, limits};
use prism_state::{Command, SecretRecord};
use prism_types::Name;

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{answer, list};

fn view(secret: &SecretRecord) -> SecretView {
    SecretView {
        name: secret.name.clone(),
        namespace: secret.namespace.to_string(),
        updated: secret.updated,
    }
}

async fn named(app: &App, request: &ApiRequest) -> ApiResult<(Name, String)> {
    let name = request.param("name")?;
    SecretUse::check_name(name).map_err(ApiError::invalid)?;
    Ok((app.namespace(request).await?, name.to_owned()))
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let is_meant = |secret: &&SecretRecord| {
        request.sees(&secret.namespace)
            && request
                .query
                .text("namespace")
                .is_none_or(|only| only == secret.namespace.as_str())
    };
    let mut all: Vec<_> = app
        .control
        .read(|s| s.secrets().filter(is_meant).map(view).collect())
        .await;
    let key = |secret: &SecretView| format!("{}.{}", secret.namespace, secret.name);
    all.sort_by_key(key);
    answer::json(&list::slice(request, all, "x", key)?)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = named(app, request).await?;
    let found = app
        .control
        .read(|s| s.secret(&namespace, &name).map(view))
        .await;
    answer::json(&found.ok_or_else(|| {
        ApiError::not_found(format!(
            "there is no secret {name} in namespace {namespace}"
        ))
    })?)
}

pub(crate) async fn set(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = named(app, request).await?;
    if !(1..=limits::SECRET_MAX).contains(&request.body.len()) {
        return Err(ApiError::invalid(format!(
            "a secret must be 1 to {} bytes long",
            limits::SECRET_MAX
        )));
    }
    let secret = SecretRecord {
        sealed: app.control.seal(&namespace, &name, &request.body).await?,
        updated: app.control.now(),
        namespace,
        name,
    };
    let view = view(&secret);
    // Without the request's key: that is stored with a digest of the body, against which a value could be guessed.
    request.effect.record(
        app.control
            .propose_for(Command::SetSecret(secret), None, request.origin())
            .await,
    )?;
    answer::json(&view)
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = named(app, request).await?;
    app.propose(request, Command::RemoveSecret(namespace, name))
        .await?;
    Ok(answer::nothing())
}
