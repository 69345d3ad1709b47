//! Handlers for `/builds`.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{BuildBody, BuildView, Page};
use prism_state::{BuildCommand, IdempotencyKey, Origin, Reply, State, stored_reply};
use prism_types::{Id, Name, Reason, Rejection, Verb, built_image_name};

use super::built_images;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response, watch};
use crate::routes::contents;

/// Starts a build. Its context needs no copy on other servers, because a build ends with its leader.
pub async fn submit(
    app: &App,
    namespace: &Name,
    body: BuildBody,
    key: Option<IdempotencyKey>,
    origin: Option<Origin>,
) -> Result<Id, Rejection> {
    if let Some(context) = &body.context {
        if context.len() != 64 || !context.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Rejection::new(
                Reason::Invalid,
                "context: expected a SHA-256 digest in hexadecimal",
            ));
        }
        contents::check(app, namespace, &[context.as_str()])
            .await
            .map_err(|error| error.rejection)?;
    }
    app.builds()
        .clone()
        .submit(namespace.clone(), body, key, origin)
        .await
}

pub(crate) async fn create(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let first = |s: &State| stored_reply(s, request.key.as_ref()?, app.control.now()).transpose();
    let id = match app.control.read(first).await.transpose()? {
        Some(Reply::OperationCreated { id }) => id,
        _ => {
            let (namespace, body) = (app.namespace(request).await?, request.json::<BuildBody>()?);
            if body.unnamed != Some(true) {
                built_images::check_scope(request, Verb::Create)?;
            }
            let accepted =
                submit(app, &namespace, body, request.key.clone(), request.origin()).await;
            request.effect.record(accepted)?
        }
    };
    response::json(&app.builds().get(id).await?)
}

async fn find(app: &App, request: &ApiRequest) -> ApiResult<Id> {
    let (text, mut visibility) = (request.param("id")?, request.visibility());
    visibility.within = visibility
        .within
        .or_else(|| request.caller.as_ref()?.home_namespace());
    Ok(app
        .control
        .read(|s| s.find_build(text, &visibility).map(|it| it.id))
        .await?)
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let name = request
        .query
        .text("name")
        .map(built_image_name)
        .transpose()
        .map_err(ApiError::invalid)?;
    let filter = list::Filter::from_request(request)?;
    let (limit, last) = (list::limit(request)?, list::cursor::<Id>(request, "bd")?);
    let page = |s: &State| -> Page<BuildView> {
        let builds = s
            .builds()
            .rev()
            .filter(|it| last.is_none_or(|id| it.id < id))
            .filter(|it| filter.matches(&Default::default(), &it.namespace))
            .filter(|it| filter.search.matches(&it.name, it.id))
            .filter(|it| name.as_ref().is_none_or(|name| it.name == *name));
        let items = builds
            .take(limit + 1)
            .map(|it| app.builds().view(s, it))
            .collect();
        list::page(items, limit, "bd", |it: &BuildView| it.id.to_string())
    };
    response::json(&app.control.read(page).await)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?;
    if let Some(limit) = request.query.duration("wait") {
        let has_finished = |s: &State| s.build(id).is_none_or(|it| !it.is_active());
        watch::until(app, request, (id, limit), has_finished).await?;
    }
    response::json(&app.builds().get(id).await?)
}

pub(crate) async fn logs(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (id, offset) = (
        find(app, request).await?,
        request.query.number("offset").unwrap_or(0),
    );
    if let Some(limit) = request.query.duration("wait") {
        watch::bounded(app, request, limit, app.builds().wait_for_log(id, offset)).await?;
    }
    response::json(&app.builds().read_log(id, offset).await?)
}

pub(crate) async fn cancel(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find(app, request).await?;
    app.propose(request, BuildCommand::Cancel(id).into())
        .await?;
    response::json(&app.builds().get(id).await?)
}
