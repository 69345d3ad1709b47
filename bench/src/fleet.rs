//! Manages many concurrent sandboxes over HTTP.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::stream::{StreamExt, TryStreamExt, iter};
use prism_api::routes;
use prism_client::Client;
use prism_types::InstanceState;

use crate::node::{BenchNode, small_sandbox};

/// Maximum number of concurrent requests.
pub const CONCURRENCY: usize = 256;

/// Creates sandboxes until `count` are running or the timeout expires. Returns their IDs in
/// completion order, and the first error, if any.
pub async fn create_many(
    client: &Client,
    count: usize,
    timeout: Duration,
) -> (Vec<String>, Option<anyhow::Error>) {
    let deadline = Instant::now() + timeout;
    let mut ids = Vec::with_capacity(count);
    let mut first_error = None;
    let mut results = iter((0..count).take_while(move |_| Instant::now() < deadline))
        .map(|_| create_one(client))
        .buffer_unordered(CONCURRENCY);
    while let Some(result) = results.next().await {
        match result {
            Ok(id) => ids.push(id),
            Err(e) => {
                first_error.get_or_insert(e);
            }
        }
    }
    (ids, first_error)
}

/// Creates and deletes one sandbox, which fills the node's caches.
pub async fn warm_up(node: &BenchNode) -> Result<()> {
    delete_all(&node.client, &[create_one(&node.client).await?]).await
}

async fn create_one(client: &Client) -> Result<String> {
    let view = client
        .call(crate::node::create_sandbox(&small_sandbox()))
        .await?;
    let running = view.status == InstanceState::Running;
    ensure!(
        running,
        "a sandbox is {}: {}",
        view.status,
        view.message.unwrap_or_default()
    );
    Ok(view.id.to_string())
}

/// Deletes the sandboxes, stopping at the first error.
pub async fn delete_all(client: &Client, ids: &[String]) -> Result<()> {
    let deletions = iter(ids).map(|id| async move {
        client.call(routes::SandboxDelete.at(id)).await?;
        Ok::<_, anyhow::Error>(())
    });
    deletions
        .buffer_unordered(CONCURRENCY)
        .try_collect::<()>()
        .await
}
