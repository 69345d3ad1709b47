//! Handlers for `/pulls`: images from registries. A name is resolved to a digest once, so all nodes
//! run the same image.

use axum::body::Body;
use axum::http::Response;
use futures::future::join_all;
use prism_api::{ImagePull, ImageView, Op, PullView};
use prism_protocol::{DataCall, NodeCall, NodeError, rpc};
use prism_spec::ImageRef;
use prism_state::{Job, State, Subject};
use prism_types::{Reason, Rejection};

use super::{NODE_TIMEOUT, nodes};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::routes::in_use;

/// Resolves an image name to a reference pinned by digest.
pub(crate) async fn resolve(app: &App, name: &str, refresh: bool) -> Result<String, NodeError> {
    let mut first_error = None;
    for node in app.control.pullers().await {
        match node
            .service
            .call(rpc::PinImage(name.to_owned(), refresh))
            .await
        {
            Ok(pinned) => return Ok(pinned),
            other => first_error = first_error.or(other.err()),
        }
    }
    let Some(Rejection { message: why, .. }) = first_error.filter(|e| e.reason != Reason::Lost)
    else {
        return Err(Rejection::retryable(
            Reason::Lost,
            format!("no connected node can pull {name}; try again"),
        ));
    };
    Err(Rejection::new(
        Reason::Invalid,
        format!(
            "no node has or can pull {name}: {why}; to load it from an archive, run: prismctl image load FILE"
        ),
    ))
}

/// Returns the image that work submitted now would use.
pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let requested = request.param("name")?;
    let nodes_with_image = |s: &State| {
        let all = s
            .nodes()
            .map(|node| node.record())
            .filter(|node| prism_state::has_image(&node.facts.images, requested));
        all.map(|node| (node.id, node.name.to_string())).unzip()
    };
    let (ids, nodes): (Vec<_>, Vec<_>) = app.control.read(nodes_with_image).await;
    let name = match ids.iter().find_map(|id| app.control.node(*id)) {
        Some(node) => {
            node.call(rpc::PinImage(requested.to_owned(), false))
                .await?
        }
        None if ids.is_empty() => resolve(app, requested, false).await.map_err(|e| {
            if e.retryable {
                e.into()
            } else {
                ApiError::not_found(e.message)
            }
        })?,
        None => requested.to_owned(),
    };
    let used_by = match request.may_call(Op::ImageRemove) {
        true => app.control.read(|s| user(s, requested)).await,
        false => None,
    };
    response::json(&ImageView {
        name,
        nodes,
        built: None,
        used_by,
    })
}

pub(crate) async fn pull(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: ImagePull = request.json()?;
    let nodes = nodes(app, body.node.as_deref()).await?;
    let name = resolve(app, &body.name, true).await?;
    // Pull on one node first, so that the others can copy from it. If that fails, each node reports its error below.
    for puller in app
        .control
        .pullers()
        .await
        .iter()
        .filter(|_| nodes.len() > 1)
    {
        if puller
            .service
            .call(DataCall::Pull(name.clone()))
            .await
            .is_ok()
        {
            break;
        }
    }
    for batch in nodes.chunks(4) {
        let pulls: Vec<_> = batch
            .iter()
            .map(|node| {
                app.on_node(
                    request,
                    Subject::Cluster,
                    node.service.call(DataCall::Pull(name.clone())),
                )
            })
            .collect();
        for (node, result) in batch.iter().zip(join_all(pulls).await) {
            result.map_err(|e| Rejection {
                message: format!(
                    "image {} on {}: {}",
                    body.name, node.name, e.rejection.message
                ),
                ..e.rejection
            })?;
        }
    }
    response::json(&ImageView {
        name,
        nodes: nodes.into_iter().map(|node| node.name).collect(),
        built: None,
        used_by: None,
    })
}

/// Sends a usage call to one node or all nodes, and labels each entry with its node. Skips nodes that fail or time out.
pub(crate) async fn usage(
    app: &App,
    node: Option<&str>,
    call: impl NodeCall<Response = Vec<(String, u64, u64)>> + Clone + Sync,
) -> Vec<PullView> {
    let (nodes, mut all) = (nodes(app, node).await.unwrap_or_default(), Vec::new());
    let calls: Vec<_> = nodes
        .iter()
        .map(|node| tokio::time::timeout(NODE_TIMEOUT, node.service.call(call.clone())))
        .collect();
    for (node, result) in nodes.iter().zip(join_all(calls).await) {
        if let Ok(Ok(entries)) = result {
            all.extend(entries.into_iter().map(|(name, done, total)| PullView {
                name,
                node: node.name.clone(),
                done,
                total,
            }));
        }
    }
    all
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (mut all, key) = (
        usage(app, None, rpc::ListPulls()).await,
        |pull: &PullView| format!("{}.{}", pull.node, pull.name),
    );
    all.sort_by_key(key);
    response::json(&list::paginate(request, all, "u", key)?)
}

/// Names work that keeps the nodes' image from being removed.
fn user(state: &State, name: &str) -> Option<String> {
    let short_name = |name: &str| {
        name.trim_start_matches("docker.io/")
            .trim_start_matches("library/")
            .trim_end_matches(":latest")
            .to_owned()
    };
    let is_meant = |image: &str| short_name(image) == short_name(name);
    let uses = |job: &Job| matches!(&job.spec().image, ImageRef::Named(image) if is_meant(image));
    if state.active_jobs().any(uses) {
        return Some("an active job".to_owned());
    }
    in_use::image_user(state, is_meant).or_else(|| in_use::schedule_using_image(state, is_meant))
}

pub(crate) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let name = request.param("name")?;
    if let Some(user) = app.control.read(|s| user(s, name)).await {
        return Err(ApiError::new(
            Reason::Conflict,
            format!("the image is in use by {user}"),
        ));
    }
    let mut result = Err(ApiError::not_found(format!(
        "no connected node has the image {name}"
    )));
    for node in nodes(app, None).await? {
        match app
            .on_node(
                request,
                Subject::Cluster,
                node.service.call(DataCall::RemoveImage(name.to_owned())),
            )
            .await
        {
            Err(e) if e.rejection.reason == Reason::NotFound => {}
            removed => result = Ok(removed.map(|_| response::no_content())?),
        }
    }
    result
}
