//! Handlers for `/secrets`. Values are write-only in the API and are delivered only to nodes.

pub(crate) mod handlers;
pub(crate) mod vault_secrets;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::Response;
use prism_api::{SecretView, WorkType};
use prism_spec::{Attachments, SecretUse, limits};
use prism_state::{AccessCommand, Command, PoolRecord, SecretRecord, State};
use prism_types::{Name, Reason, TimeMs};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::middleware::idempotency;
use crate::routes::in_use::{secret_user, secret_users};

fn view(secret: &SecretRecord) -> SecretView {
    SecretView {
        name: secret
            .pool_and_name()
            .map_or(secret.name.as_str(), |(_, name)| name)
            .to_owned(),
        namespace: secret.namespace.to_string(),
        updated: secret.updated,
        vault: secret.vault.as_ref().map(|source| source.reference.clone()),
        error: secret
            .vault
            .as_ref()
            .and_then(|source| source.error.clone()),
        users: None,
        in_use: None,
    }
}

/// Each secret costs a pass over all workloads, so this runs only on request and for one page.
async fn add_users(app: &App, request: &ApiRequest, secrets: &mut [SecretView]) {
    if !request.query.flag("users") || request.query.text("pool").is_some() {
        return;
    }
    let may_list = |kind: WorkType| request.may_call(kind.list_op());
    for secret in secrets {
        let Ok(namespace) = secret.namespace.parse() else {
            continue;
        };
        let read = |s: &State| {
            let users = may_list(WorkType::Workload)
                .then(|| secret_users(s, &namespace, &secret.name, may_list));
            let in_use = secret_user(s, &namespace, &secret.name).is_some();
            (users.map(Vec::from_iter), Some(in_use))
        };
        (secret.users, secret.in_use) = app.control.read(read).await;
    }
}

/// When each secret of a spec was last set. Fails if one does not exist.
pub fn versions(
    state: &State,
    namespace: &Name,
    attached: &Attachments,
) -> ApiResult<BTreeMap<String, TimeMs>> {
    let mut versions = BTreeMap::new();
    for SecretUse { name, .. } in &attached.secrets {
        let Some(secret) = state.secret(namespace, name) else {
            let message = format!(
                "secrets: namespace {namespace} has no secret {name}; create it with: prismctl secret set {name} (local runs have separate secrets)"
            );
            return Err(ApiError::invalid(message).detail("field", "secrets"));
        };
        versions.insert(name.clone(), secret.updated);
    }
    Ok(versions)
}

pub(crate) async fn namespace_and_name(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<(Name, String)> {
    let name = request.param("name")?;
    SecretUse::check_name(name).map_err(ApiError::invalid)?;
    if let Some(pool) = request.secret_pool()? {
        return Ok(PoolRecord::secret_key(&pool, name));
    }
    Ok((app.namespace(request).await?, name.to_owned()))
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let pool = request.secret_pool()?;
    let is_listed = |secret: &&SecretRecord| {
        if let Some(pool) = &pool {
            return secret.belongs_to_pool(pool);
        }
        request.can_see(&secret.namespace)
            && !prism_control::is_internal_secret(&secret.name)
            && request
                .query
                .text("namespace")
                .is_none_or(|only| only == secret.namespace.as_str())
    };
    let mut secrets: Vec<_> = app
        .control
        .read(|s| s.secrets().filter(is_listed).map(view).collect())
        .await;
    let key = |secret: &SecretView| format!("{}.{}", secret.namespace, secret.name);
    secrets.sort_by_key(key);
    let mut page = list::paginate(request, secrets, "x", key)?;
    add_users(app, request, &mut page.items).await;
    response::json(&page)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = namespace_and_name(app, request).await?;
    let found = app
        .control
        .read(|s| s.secret(&namespace, &name).map(view))
        .await;
    let mut secret = found
        .ok_or_else(|| ApiError::not_found(SecretRecord::missing_message(&namespace, &name)))?;
    add_users(app, request, std::slice::from_mut(&mut secret)).await;
    response::json(&secret)
}

pub(crate) async fn set(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = namespace_and_name(app, request).await?;
    if !(1..=limits::SECRET_MAX).contains(&request.body.len()) {
        return Err(ApiError::invalid(format!(
            "a secret must be 1 to {} bytes long",
            limits::SECRET_MAX
        )));
    }
    let secret = SecretRecord {
        vault: None,
        sealed: app.control.seal(&namespace, &name, &request.body).await?,
        updated: app.control.now(),
        namespace,
        name,
    };
    let view = view(&secret);
    // Omit the idempotency key. It is stored with a digest of the body, which would allow guessing the value.
    app.propose_step(request, Command::Access(AccessCommand::SetSecret(secret)))
        .await?;
    response::json(&view)
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, name) = namespace_and_name(app, request).await?;
    if !idempotency::is_repeat(app, request).await?
        && let Some(user) = app
            .control
            .read(|s| secret_user(s, &namespace, &name))
            .await
    {
        let message = format!("secret {name} is in use by {user}; update or delete that first");
        return Err(ApiError::new(Reason::Conflict, message));
    }
    app.propose(
        request,
        Command::Access(AccessCommand::RemoveSecret(namespace, name)),
    )
    .await?;
    Ok(response::no_content())
}
