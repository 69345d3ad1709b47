//! Removes sent work. The request is committed here first, so it outlasts an outage.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, Method, Response, header};
use prism_api::WorkloadState;
use prism_state::{SentCommand, SentPhase, SentService};
use prism_types::{Reason, WorkloadId};
use serde::de::IgnoredAny;

use super::link;
use super::view::RemoteView;
use crate::api_instances::workloads;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::middleware::idempotency::is_repeat;
use crate::remote::RemoteRequest;

pub(super) async fn delete(
    app: Arc<App>,
    request: ApiRequest,
    mut sent: SentService,
) -> ApiResult<Response<Body>> {
    let (id, volumes) = (sent.id, workloads::deletes_volumes(&request)?);
    let _lock = super::lock(&app, sent.kind, &sent.namespace, &sent.name).await;
    if sent.phase == SentPhase::Active && is_repeat(&app, &request).await? {
        let message = format!("{sent} was deleted, and a new one has its name");
        return Err(ApiError::new(Reason::NotFound, message));
    }
    if volumes {
        check_volumes_deletable(&app, &sent).await?;
    }
    if let Some(tag) = request.headers.get(header::IF_MATCH) {
        let mut check =
            link::in_namespace(&sent, RemoteRequest::new(Method::GET, link::path(&sent)));
        check.headers.insert(header::IF_MATCH, tag.clone());
        link::call::<IgnoredAny>(&app, &sent.cluster, check).await?;
    }
    app.propose(&request, link::command(SentCommand::Remove { id, volumes }))
        .await?;
    advance(&app, id, true).await;
    match app.control.read(|s| s.sent_service(id).cloned()).await {
        Some(current) => sent = current,
        None => (sent.phase, sent.unknown) = (SentPhase::Removed, None),
    }
    RemoteView::stored(&sent).at_home(&sent).respond()
}

/// The other cluster deletes volumes only together with their work.
async fn check_volumes_deletable(app: &App, sent: &SentService) -> ApiResult<()> {
    if !sent.status.is_missing || matches!(sent.phase, SentPhase::Removing { volumes: true }) {
        return Ok(());
    }
    let volumes = link::volumes(app, sent).await?;
    if !volumes.iter().any(|it| sent.claims.covers_volume(it)) {
        return Ok(());
    }
    let message = format!(
        "cluster {} no longer has {sent}, so its volumes cannot be deleted from here; remove it without --volumes",
        sent.cluster
    );
    Err(ApiError::new(Reason::WrongState, message))
}

/// Takes the next step of a removal, if one was requested. The caller holds the lock.
/// `is_new` repeats a delivered request, whose `volumes` may have changed.
pub(super) async fn advance(app: &App, id: WorkloadId, is_new: bool) {
    let Some(mut sent) = app.control.read(|s| s.sent_service(id).cloned()).await else {
        return;
    };
    let SentPhase::Removing { volumes } = sent.phase else {
        return;
    };
    let result = match link::refresh(app, &mut sent).await {
        Some(view) if is_new || view.status() != WorkloadState::Deleting => {
            deliver(app, &sent, &view, volumes).await
        }
        None if sent.unknown.is_none() => finish(app, &sent).await,
        _ => Ok(()),
    };
    if let Err(error) = result {
        link::record(app, &mut sent, Err(error.rejection.message)).await;
    }
}

/// The condition keeps the request from deleting work that has replaced `view`.
async fn deliver(app: &App, sent: &SentService, view: &RemoteView, volumes: bool) -> ApiResult<()> {
    let target = format!("{}?volumes={volumes}", link::path(sent));
    let mut request = link::in_namespace(sent, RemoteRequest::new(Method::DELETE, target));
    request.headers.insert(header::IF_MATCH, etag_header(view)?);
    delete_there(app, sent, request).await
}

pub(super) fn etag_header(view: &RemoteView) -> ApiResult<HeaderValue> {
    HeaderValue::from_str(&view.etag())
        .map_err(|why| ApiError::new(Reason::Internal, why.to_string()))
}

async fn finish(app: &App, sent: &SentService) -> ApiResult<()> {
    for position in 0..sent.claims.secrets.len() {
        let request = RemoteRequest::new(
            Method::DELETE,
            format!("/secrets/{}", sent.secret_name(position)),
        );
        delete_there(app, sent, link::in_namespace(sent, request)).await?;
    }
    let volumes = link::volumes(app, sent).await?;
    let has_volumes = volumes.iter().any(|it| sent.claims.covers_volume(it));
    let removed = link::command(SentCommand::Removed {
        id: sent.id,
        has_volumes,
    });
    app.control.propose(removed, None).await?;
    Ok(())
}

async fn delete_there(app: &App, sent: &SentService, request: RemoteRequest) -> ApiResult<()> {
    match link::call::<IgnoredAny>(app, &sent.cluster, request).await {
        Err(error) if error.rejection.reason != Reason::NotFound => Err(error),
        _ => Ok(()),
    }
}
