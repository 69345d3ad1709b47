//! Handlers for `/images`. Loading an image reads the node's host file system, so it requires the
//! operator role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ImageLoad, ImageView};
use prism_protocol::NodeRpc;
use prism_state::{NodeRecord, Subject};
use prism_types::{FailureCause, Outcome, Reason};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{answer, list};

/// How long one node may hold up the list of what all have.
pub(crate) const NODE_WAIT: Duration = Duration::from_millis(500);

/// A node that is connected.
pub(crate) struct ConnectedNode {
    pub(crate) name: String,
    pub(crate) service: Arc<dyn NodeRpc>,
    /// The images that it said to have when it greeted last.
    said: Vec<String>,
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
                said: n.facts.images.into_iter().collect(),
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
    let mut image: Option<String> = body.name.clone();
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for node in nodes(app, body.node.as_deref()).await? {
        let work = node
            .service
            .image_load(body.path.clone(), body.name.clone());
        match app.on_node(request, Subject::Cluster, work).await {
            Ok(loaded) => {
                image = Some(loaded);
                done.push(node.name);
            }
            Err(refusal) => failed.push((node.name, refusal)),
        }
    }
    if let Some(refusal) = not_everywhere(&done, failed) {
        return Err(refusal);
    }
    answer::json(&ImageView {
        name: image.unwrap_or_default(),
        nodes: done,
    })
}

/// The refusal of the first node that did not load it, with those that did and those that did not.
pub fn not_everywhere(done: &[String], failed: Vec<(String, ApiError)>) -> Option<ApiError> {
    let names: Vec<String> = failed.iter().map(|(name, _)| name.clone()).collect();
    let (first, mut refusal) = failed.into_iter().next()?;
    let is_unread = refusal.rejection.cause == Some(FailureCause::ImageUnreadable);
    if done.is_empty() {
        // Who asks may have the file, on another machine or in another container.
        if is_unread {
            refusal.rejection.message = format!(
                "each node reads the file from its own disk, so copy it there first (scp, docker cp); {first} reported: {}",
                refusal.rejection.message
            );
        }
        return Some(refusal);
    }
    let some = |all: &[String]| match all.split_at_checked(5) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => all.join(", "),
    };
    let said = &refusal.rejection.message;
    let advice = match is_unread {
        true => {
            " (each node reads the file from its own disk: copy it there, or select a node with --node)"
        }
        false => "",
    };
    refusal.rejection.message = format!(
        "the image was loaded on {}, but not on {}{advice}; {first} reported: {}",
        some(done),
        some(&names),
        said.trim_end_matches("; nothing was loaded")
    );
    refusal.rejection.outcome = Outcome::Applied;
    Some(refusal.detail("nodes", done.to_vec()))
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let mut images: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // Without any node there is simply no image.
    let asked = nodes(app, None).await.unwrap_or_default();
    let asked = asked.into_iter().map(|node| async move {
        let told = tokio::time::timeout(NODE_WAIT, node.service.images()).await;
        // Of one that does not answer in time is told what it said itself before.
        let has = told.ok().and_then(Result::ok).unwrap_or(node.said);
        (node.name, has)
    });
    for (name, has) in futures::future::join_all(asked).await {
        for image in has {
            images.entry(image).or_default().push(name.clone());
        }
    }
    let views: Vec<ImageView> = images
        .into_iter()
        .map(|(name, nodes)| ImageView { name, nodes })
        .collect();
    answer::json(&list::slice(request, views, "i", |i| i.name.clone())?)
}
