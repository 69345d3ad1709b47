//! Handlers for `/images`. Loading an image reads the node's host file system, so it requires the
//! operator role.

pub(crate) mod builds;
pub(crate) mod built_images;
pub(crate) mod handlers;
pub(crate) mod pulls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ImageImport, ImageLoad, ImageView};
use prism_protocol::{NodeCall, NodeRpc, rpc};
use prism_state::{NodeRecord, Subject};
use prism_types::{FailureCause, Outcome, Reason};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

/// How long one node may delay the image listing.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_millis(500);

/// A node that is connected.
pub(crate) struct ConnectedNode {
    pub(crate) name: String,
    pub(crate) service: Arc<dyn NodeRpc>,
    /// The images that the node reported in its last hello.
    reported_images: Vec<String>,
}

/// The requested node, or else all connected nodes that are not borrowed.
pub(crate) async fn nodes(app: &App, wanted: Option<&str>) -> ApiResult<Vec<ConnectedNode>> {
    let known: Vec<NodeRecord> = app
        .control
        .read(|s| match wanted {
            Some(text) => Ok(vec![s.find_node(text)?.record().clone()]),
            None => Ok::<_, ApiError>(
                s.nodes()
                    .map(|n| n.record())
                    .filter(|n| n.pool.is_none())
                    .cloned()
                    .collect(),
            ),
        })
        .await?;
    for node in known
        .iter()
        .filter(|node| node.state == prism_types::NodeState::Healthy)
    {
        app.await_node(node.id).await;
    }
    let live: Vec<ConnectedNode> = known
        .into_iter()
        .filter_map(|n| {
            Some(ConnectedNode {
                service: app.control.node(n.id)?,
                name: n.name.to_string(),
                reported_images: n.facts.images.into_iter().collect(),
            })
        })
        .collect();
    if live.is_empty() {
        return Err(ApiError::new(
            Reason::NoPlacement,
            "no such node is connected; nothing was changed, see prismctl node ls",
        )
        .retryable());
    }
    Ok(live)
}

pub(crate) async fn load(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: ImageLoad = request.json()?;
    let absolute = body.path.starts_with('/') && body.path.len() <= 4096;
    if !absolute || body.path.contains('\0') || body.path.split('/').any(|p| p == "..") {
        return Err(ApiError::invalid(
            "path must be an absolute path on the node's host, without `..`",
        )
        .detail("field", "path"));
    }
    let call = rpc::ImageLoad {
        path: body.path,
        name: body.name,
    };
    load_on_nodes(app, request, body.node.as_deref(), call).await
}

pub(crate) async fn import(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: ImageImport = request.json()?;
    if !prism_spec::is_digest(&body.tree) {
        return Err(
            ApiError::invalid("tree must be a SHA-256 digest in hexadecimal")
                .detail("field", "tree"),
        );
    }
    let path = body.file.unwrap_or_default();
    if path.len() > 255 || path.contains(['/', '\0']) || path == ".." {
        return Err(
            ApiError::invalid("file must be a file name, without a directory")
                .detail("field", "file"),
        );
    }
    let namespace = app.namespace(request).await?;
    let call = rpc::ImportImage {
        namespace,
        tree: body.tree,
        path,
        name: body.name,
    };
    load_on_nodes(app, request, body.node.as_deref(), call).await
}

async fn load_on_nodes(
    app: &App,
    request: &ApiRequest,
    wanted: Option<&str>,
    call: impl NodeCall<Response = String> + Clone + Sync,
) -> ApiResult<Response<Body>> {
    let (mut image, mut done, mut failed) = (None, Vec::new(), Vec::new());
    for node in nodes(app, wanted).await? {
        let work = node.service.call(call.clone());
        match app.on_node(request, Subject::Cluster, work).await {
            Ok(loaded) => {
                image = Some(loaded);
                done.push(node.name);
            }
            Err(error) => failed.push((node.name, error)),
        }
    }
    if let Some(error) = load_error(&done, failed) {
        return Err(error);
    }
    response::json(&ImageView {
        name: image.unwrap_or_default(),
        nodes: done,
        built: None,
        used_by: None,
    })
}

/// Builds the error for an incomplete load: the first node's error, plus the nodes that did and did
/// not load the image.
pub fn load_error(done: &[String], failed: Vec<(String, ApiError)>) -> Option<ApiError> {
    let names: Vec<String> = failed.iter().map(|(name, _)| name.clone()).collect();
    let (first, mut error) = failed.into_iter().next()?;
    let is_unreadable = error.rejection.cause == Some(FailureCause::ImageUnreadable);
    if done.is_empty() {
        // The caller may have the file, but on another machine or in another container.
        if is_unreadable {
            error.rejection.message = format!(
                "each node reads the file from its own disk, so copy it there first (scp, docker cp); {first} reported: {}",
                error.rejection.message
            );
        }
        return Some(error);
    }
    let abbreviate = |all: &[String]| match all.split_at_checked(5) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => all.join(", "),
    };
    let message = &error.rejection.message;
    let advice = match is_unreadable {
        true => {
            " (each node reads the file from its own disk: copy it there, or select a node with --node)"
        }
        false => "",
    };
    error.rejection.message = format!(
        "the image was loaded on {}, but not on {}{advice}; {first} reported: {}",
        abbreviate(done),
        abbreviate(&names),
        message.trim_end_matches("; nothing was loaded")
    );
    error.rejection.outcome = Outcome::Applied;
    Some(error.detail("nodes", done.to_vec()))
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let mut images: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // With no connected node, the list is simply empty.
    let queries = nodes(app, None).await.unwrap_or_default();
    let queries = queries.into_iter().map(|node| async move {
        let response = tokio::time::timeout(NODE_TIMEOUT, node.service.call(rpc::Images {})).await;
        // If a node does not respond in time, use the images from its hello.
        let names = response
            .ok()
            .and_then(Result::ok)
            .unwrap_or(node.reported_images);
        (node.name, names)
    });
    for (name, names) in futures::future::join_all(queries).await {
        for image in names {
            images.entry(image).or_default().push(name.clone());
        }
    }
    let mut views: Vec<ImageView> = images
        .into_iter()
        .map(|(name, nodes)| ImageView {
            name,
            nodes,
            built: None,
            used_by: None,
        })
        .collect();
    let built = app.control.read(|s| built_images::views(s, request)).await;
    views.extend(built);
    let key = |image: &ImageView| match &image.built {
        Some(built) => format!("{}:{}", image.name, built.namespace),
        None => image.name.clone(),
    };
    views.sort_by_cached_key(key);
    response::json(&list::paginate(request, views, "i", key)?)
}
