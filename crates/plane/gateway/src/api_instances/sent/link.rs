//! Reads sent work from its cluster, and records the result.

use std::time::Duration;

use axum::body::Body;
use axum::http::Method;
use prism_api::Page;
use prism_state::{
    Command, FederationCommand, HOME_SERVICE_LABEL, SentCommand, SentKind, SentService, SentStatus,
};
use prism_types::{Name, Reason};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::view::RemoteView;
use crate::api_jobs::clusters::relay::refusal;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::remote::{LinkError, RemoteRequest};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_MAX: usize = 16 << 20;
const VOLUME_PAGES_MAX: usize = 100;

/// The result of looking up the name on the other cluster.
pub(super) enum RemoteLookup {
    Ours(RemoteView),
    /// Work that its own users or another namespace created.
    Foreign,
    Missing,
}

pub(super) fn command(command: SentCommand) -> Command {
    Command::Federation(FederationCommand::Service(command))
}

/// The work's path there.
pub(super) fn path(sent: &SentService) -> String {
    match sent.kind {
        SentKind::Workload => format!("/workloads/{}", sent.name),
        SentKind::Stack => format!("/stacks/{}", sent.name),
    }
}

/// Adds the namespace there to a request's query.
pub(super) fn in_namespace(sent: &SentService, mut request: RemoteRequest) -> RemoteRequest {
    let separator = match request.target.split_once('?') {
        None => "?",
        Some((_, "")) => "",
        Some(_) => "&",
    };
    request.target += &format!("{separator}namespace={}", sent.remote_namespace);
    request
}

pub(super) async fn read_json<T: DeserializeOwned>(body: Body) -> Result<T, LinkError> {
    let unreadable =
        |why: String| LinkError::NoAnswer(format!("cannot read its answer: {why:.200}"));
    let bytes = axum::body::to_bytes(body, ANSWER_MAX).await;
    let bytes = bytes.map_err(|why| unreadable(why.to_string()))?;
    let json: &[u8] = if bytes.is_empty() { b"null" } else { &bytes };
    serde_json::from_slice(json).map_err(|why| unreadable(why.to_string()))
}

/// Makes a short call. Its errors say that the caller's own change was not applied.
pub(super) async fn call<T: DeserializeOwned>(
    app: &App,
    cluster: &Name,
    request: RemoteRequest,
) -> ApiResult<T> {
    let answer = async {
        let response = app.federation.relay(cluster, &request).await?;
        read_json::<T>(Body::new(response.into_body())).await
    };
    let late = |_| {
        Err(LinkError::NoAnswer(format!(
            "no answer within {} s",
            CALL_TIMEOUT.as_secs()
        )))
    };
    let answer = tokio::time::timeout(CALL_TIMEOUT, answer)
        .await
        .unwrap_or_else(late);
    answer.map_err(|error| {
        app.federation.note_error(cluster, &error);
        refusal(cluster, error, false)
    })
}

pub(super) async fn fetch(app: &App, sent: &SentService) -> ApiResult<RemoteLookup> {
    let request = in_namespace(sent, RemoteRequest::new(Method::GET, path(sent)));
    let view = match sent.kind {
        SentKind::Workload => call(app, &sent.cluster, request)
            .await
            .map(RemoteView::Workload),
        SentKind::Stack => call(app, &sent.cluster, request)
            .await
            .map(RemoteView::Stack),
    };
    match view {
        Ok(view) if view.has_label(HOME_SERVICE_LABEL, &sent.id.to_string()) => {
            Ok(RemoteLookup::Ours(view))
        }
        Ok(_) => Ok(RemoteLookup::Foreign),
        Err(error) if error.rejection.reason == Reason::NotFound => Ok(RemoteLookup::Missing),
        Err(error) => Err(error),
    }
}

/// The names of the managed volumes in the namespace there.
pub(super) async fn volumes(app: &App, sent: &SentService) -> ApiResult<Vec<String>> {
    #[derive(Deserialize)]
    struct ListedVolume {
        name: String,
        namespace: Option<String>,
    }
    let (mut names, mut target) = (Vec::new(), "/volumes".to_owned());
    for _ in 0..VOLUME_PAGES_MAX {
        let request = in_namespace(sent, RemoteRequest::new(Method::GET, target));
        let page: Page<ListedVolume> = call(app, &sent.cluster, request).await?;
        let managed = page.items.into_iter().filter(|it| it.namespace.is_some());
        names.extend(managed.map(|it| it.name));
        let Some(next) = page.next else {
            return Ok(names);
        };
        let cursor = String::from_iter(url::form_urlencoded::byte_serialize(next.as_bytes()));
        target = format!("/volumes?cursor={cursor}");
    }
    let message = format!("cluster {} lists too many volumes", sent.cluster);
    Err(ApiError::new(Reason::LimitReached, message))
}

/// Updates `sent` and its record from the other cluster. Returns the full view if there is one.
pub(super) async fn refresh(app: &App, sent: &mut SentService) -> Option<RemoteView> {
    let found = match app.federation.health(&sent.cluster).failure {
        Some((_, why)) => Err(format!("cluster {} is unreachable: {why}", sent.cluster)),
        None => fetch(app, sent)
            .await
            .map_err(|error| error.rejection.message),
    };
    let (report, view) = match found {
        Ok(RemoteLookup::Ours(view)) => (view.to_status(), Some(view)),
        Ok(_) => (
            Ok(SentStatus {
                is_missing: true,
                ..sent.status.clone()
            }),
            None,
        ),
        Err(why) => (Err(why), None),
    };
    record(app, sent, report).await;
    view
}

pub(super) async fn record(app: &App, sent: &mut SentService, report: Result<SentStatus, String>) {
    match &report {
        Ok(status) if sent.unknown.is_none() && *status == sent.status => return,
        Err(_) if sent.unknown.is_some() => return,
        Ok(status) => (sent.status, sent.unknown) = (status.clone(), None),
        Err(why) => sent.unknown = Some((app.control.now(), why.clone())),
    }
    let report = command(SentCommand::Report(sent.id, report));
    let _the_next_poll_repeats_it = app.control.propose(report, None).await;
}
