//! Handlers for `/contents`: uploads of project and environment files. They are stored on the
//! leader's node, then copied to the other servers.

pub(crate) mod handlers;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ContentsOffer, MissingContent, Page};
use prism_protocol::{DataCall, NodeCall, NodeError, RedactedBytes, rpc};
use prism_spec::{JobSpec, Project};
use prism_types::{JobId, Name, Reason, Rejection};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::effect::EffectTracker;
use crate::handler::response;

/// How long one request waits for the other servers' copies, which continue afterwards.
pub const COPY_WAIT: std::time::Duration = std::time::Duration::from_secs(10);

/// This server's own node, which stores uploads.
pub async fn own_node(app: &App) -> Result<prism_control::DataNode, NodeError> {
    let first = app.control.first_data_nodes(1, None).await.pop();
    first.filter(|node| node.is_server).ok_or_else(|| {
        Rejection::retryable(
            Reason::NotLeader,
            "the server's own node is not connected yet; try again",
        )
    })
}

/// Calls this server's own node.
pub async fn call<C: NodeCall>(app: &App, call: C) -> Result<C::Response, NodeError> {
    own_node(app).await?.service.call(call).await
}

pub(crate) async fn missing(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (namespace, offer) = (
        app.namespace(request).await?,
        request.json::<ContentsOffer>()?,
    );
    let missing = call(app, rpc::MissingContent(namespace, offer.sha256)).await?;
    response::json(&Page {
        items: missing
            .into_iter()
            .map(|(sha256, offset)| MissingContent { sha256, offset })
            .collect(),
        next: None,
    })
}

pub(crate) async fn write(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let namespace = app.namespace(request).await?;
    let line = request
        .body
        .split_inclusive(|byte| *byte == b'\n')
        .next()
        .filter(|line| line.len() < 64 << 10)
        .unwrap_or_default();
    let batch = serde_json::from_slice(line).map_err(|e| {
        ApiError::invalid(format!(
            "the first line must be JSON that lists at most 256 pieces: {e}"
        ))
    })?;
    call(
        app,
        DataCall::Write(
            namespace,
            batch,
            RedactedBytes(request.body.slice(line.len()..)),
        ),
    )
    .await?;
    Ok(response::no_content())
}

/// The digests of the manifests of a job's trees.
pub fn digests(project: &Project) -> Vec<&str> {
    project
        .trees
        .iter()
        .map(|tree| tree.sha256.as_str())
        .collect()
}

fn hold(namespace: &Name, trees: &[&str]) -> DataCall {
    let trees = trees.iter().map(|digest| (*digest).to_owned());
    DataCall::Hold(namespace.clone(), trees.collect(), None)
}

/// Refuses a job or workload whose trees are not fully uploaded.
pub async fn check(app: &App, namespace: &Name, trees: &[&str]) -> ApiResult<()> {
    if !trees.is_empty() {
        call(app, hold(namespace, trees))
            .await
            .map_err(|e| crate::routes::admission::field_error("trees", e))?;
    }
    Ok(())
}

/// Refuses work until a majority of the servers has its trees. Call it before changing anything.
pub async fn replicate(
    app: &App,
    effect: &EffectTracker,
    namespace: &Name,
    trees: &[&str],
    wait: std::time::Duration,
) -> ApiResult<()> {
    if trees.is_empty() {
        return Ok(());
    }
    let trees = Vec::from_iter(trees.iter().map(|digest| (*digest).to_owned()));
    if let Some(warning) = app.control.replicate_trees(namespace, &trees, wait).await? {
        tracing::warn!(%namespace, "{warning}");
        effect.warn(&warning);
    }
    Ok(())
}

/// Pins a job's trees on every server. The leader pins those of other work.
pub async fn keep(app: &App, spec: &JobSpec, job: JobId) {
    if spec.project.trees.is_empty() && !spec.has_outputs() {
        return;
    }
    let mut copies = Vec::new();
    for server in app.control.data_servers().await {
        let call = DataCall::hold(spec, Some(job));
        copies.push(prism_spawn::task(async move {
            if let Err(e) = server.service.call(call).await {
                tracing::warn!(%job, node = %server.id, error = %e, "could not copy uploaded files to a server");
            }
        }));
    }
    let _copies_continue = tokio::time::timeout(COPY_WAIT, futures::future::join_all(copies)).await;
}
