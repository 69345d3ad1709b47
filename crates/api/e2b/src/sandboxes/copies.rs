//! Snapshots and forks.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures::future::join_all;
use prism_api::{SandboxForks, SandboxView, SnapshotView, routes};
use prism_types::Reason;
use serde::Deserialize;
use serde_json::json;

use super::create::await_running;
use super::lookup::ActiveSandbox;
use super::seconds::Seconds;
use super::{Settings, view};
use crate::context::{header, json_response, read_json, with_idempotency_key};
use crate::error::Result;
use crate::templates::{self, Template};

#[derive(Debug, Deserialize)]
struct ForkRequest {
    timeout: Option<Seconds>,
    count: Option<u32>,
}

#[derive(Debug, Deserialize)]
struct SnapshotRequest {
    name: Option<String>,
    memory: Option<bool>,
}

pub(super) async fn fork(
    source: ActiveSandbox,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    let ForkRequest { timeout, count } = read_json(body).await?;
    let (timeout, count) = (
        timeout.unwrap_or_default().native(),
        count.unwrap_or(1).to_string(),
    );
    let native = routes::SandboxFork
        .query("count", count)
        .query("timeout", timeout);
    let native = with_idempotency_key(native, header(&headers, "idempotency-key"));
    let account = &source.account;
    let forks: SandboxForks = source.call(native).await?;
    let copies = join_all(
        forks
            .items
            .into_iter()
            .map(|copy| await_running(account, copy)),
    )
    .await;
    let results = copies.into_iter().map(|copy| match copy {
        Ok(copy) => json!({"sandbox": view::connection(account, &copy)}),
        Err(error) => json!({"error": {"code": error.status.as_u16(), "message": error.message}}),
    });
    Ok(json_response(StatusCode::CREATED, &Vec::from_iter(results)))
}

pub(super) async fn snapshot(
    source: ActiveSandbox,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    let SnapshotRequest { name, memory } = read_json(body).await?;
    let (account, mut template) = (&source.account, source_template(&source).await?);
    let has_guest = source.view.guest.is_some();
    let mut saved = save(&source, &headers, memory.unwrap_or(has_guest)).await;
    let is_unsupported =
        matches!(&saved, Err(error) if error.reason() == Some(Reason::Unsupported));
    // As for a fork, the default is memory only where the driver can save it.
    if is_unsupported && has_guest && memory.is_none() {
        saved = save(&source, &headers, false).await;
    }
    let snapshot = saved?;
    template.snapshot = Some(snapshot.id);
    let info = templates::register_snapshot(
        account,
        name.as_deref(),
        &source.view.id.to_string(),
        template,
    )
    .await?;
    Ok(json_response(StatusCode::CREATED, &info))
}

async fn save(source: &ActiveSandbox, headers: &HeaderMap, memory: bool) -> Result<SnapshotView> {
    let memory = memory.to_string();
    let native = routes::SnapshotCreate.query("memory", memory);
    let native = with_idempotency_key(native, header(headers, "idempotency-key"));
    source.call(native).await
}

/// The settings for sandboxes that start from a snapshot of `source`.
async fn source_template(source: &ActiveSandbox) -> Result<Template> {
    let settings = Settings::of(&source.view).unwrap_or_default();

    let detailed: SandboxView = source.call(routes::SandboxGet.query("env", true)).await?;
    let (cpus, memory) = view::size(&source.view);
    Ok(Template {
        cpu_count: u32::try_from(cpus).ok(),
        memory_mb: (!settings.has_default_memory).then_some(memory),
        env: detailed.env.unwrap_or_default(),
        user: settings.user,
        workdir: settings.workdir,
        ..Template::default()
    })
}
