//! Ends streams and long polls when their token is revoked or expires.

use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use prism_api::Op;
use prism_types::{JobId, Reason};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::task::AbortOnDropHandle;

use crate::app::App;
use crate::handler::accept::{EVENTS, JSON};
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::middleware::auth::{self, Caller};
use crate::middleware::login_credential::has_logged_out;

/// A body that aborts when a task completes.
struct CancellableBody {
    body: Body,
    cancelled: AbortOnDropHandle<()>,
}

/// Aborts `body` once `token_ends` completes.
///
/// The future runs as a task, because nothing polls a body while its reader is busy. A future that
/// is left queued for the state's lock would receive it and block every commit.
pub fn abort_when(body: Body, token_ends: impl Future<Output = ()> + Send + 'static) -> Body {
    let cancelled = AbortOnDropHandle::new(prism_spawn::task(token_ends));
    Body::new(CancellableBody { body, cancelled })
}

/// Aborts a streaming response soon after the caller's token becomes invalid. A fully buffered
/// response is returned unchanged.
pub(crate) fn while_token_valid(
    app: &Arc<App>,
    caller: &Caller,
    response: Response<Body>,
) -> Response<Body> {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| abort_when(body, token_invalidated(app.clone(), caller.clone())))
}

/// Acquires a slot for a streaming or long-polling request. Hold it until the response ends.
pub(crate) fn acquire_slot(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Option<OwnedSemaphorePermit>> {
    let waits = !request.route.is_mutating() && request.query.text("wait").is_some()
        || request.route.policy.long_poll
        || request.route.op == Op::AgentFeed
        || request.route.op == Op::AgentTaskFeed
        || request.route.op == Op::EventList && follows(request);
    if !waits
        && request
            .query
            .text("follow")
            .is_none_or(|text| text == "false")
    {
        return Ok(None);
    }
    app.followers
        .clone()
        .try_acquire_owned()
        .map(Some)
        .map_err(|_| {
            let why = "too many clients are following events or output; close some streams, or raise the server's limit on open files";
            ApiError::new(Reason::Overloaded, why).retryable()
        })
}

/// Waits until a job finishes, `limit` elapses or the server shuts down.
pub async fn job_end(
    app: &Arc<App>,
    request: &ApiRequest,
    id: JobId,
    limit: Duration,
) -> ApiResult<()> {
    until(app, request, (id.0, limit), |s| {
        s.job(id).is_none_or(|job| job.record().state.is_final())
    })
    .await
}

/// Like [`job_end`], for any condition on a job, sandbox or pipeline run.
pub async fn until(
    app: &Arc<App>,
    request: &ApiRequest,
    target: (prism_types::Id, Duration),
    condition: impl Fn(&prism_state::State) -> bool,
) -> ApiResult<()> {
    let check = move |state: &prism_state::State| match condition(state) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(Duration::ZERO),
    };
    until_paced(app, request, target, check).await
}

/// Like [`until`], for an expensive check. `Continue` carries the minimum time until the next one.
pub(crate) async fn until_paced(
    app: &Arc<App>,
    request: &ApiRequest,
    (id, limit): (prism_types::Id, Duration),
    check: impl Fn(&prism_state::State) -> ControlFlow<(), Duration>,
) -> ApiResult<()> {
    let wait = app.control.await_change(id);
    let ended = async {
        loop {
            let change = wait.change();
            let ControlFlow::Continue(pause) = app.control.read(&check).await else {
                break;
            };
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            change.await;
        }
    };
    bounded(app, request, limit, ended).await
}

/// Waits for `ended` until the time limit, server shutdown, or the expiry or revocation of the caller's token.
pub async fn bounded(
    app: &Arc<App>,
    request: &ApiRequest,
    limit: Duration,
    ended: impl Future<Output = ()>,
) -> ApiResult<()> {
    let token_ends = async {
        token_invalidated(app.clone(), request.caller.clone()?).await;
        Some(())
    };
    tokio::select! {
        _ = tokio::time::timeout(limit, ended) => Ok(()),
        () = app.stop.cancelled() => Ok(()),
        Some(()) = token_ends => Err(ApiError::new(
            Reason::Unauthenticated,
            "the token expired or was revoked while this request was waiting",
        )),
    }
}

/// Waits until the token is revoked or has expired, or the session has ended.
pub(crate) async fn token_invalidated(app: Arc<App>, caller: Caller) {
    loop {
        let remaining = caller.expires.map(|at| at.since(app.control.now()).0);
        // A renewed token outlives the expiry time that it had at the start.
        let remaining = remaining.filter(|ms| *ms > 0);
        let remaining = remaining.map_or(Duration::MAX, |ms| Duration::from_millis(ms + 1));
        tokio::time::sleep(app.config.token_check_interval.min(remaining)).await;
        if !auth::is_still_valid(&app.control, &caller).await
            || has_logged_out(&app.control, &caller).await
        {
            tracing::info!(token = %caller.token, "closed a stream because its token or session is no longer valid");
            return;
        }
    }
}

impl HttpBody for CancellableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.cancelled.is_finished() || Pin::new(&mut self.cancelled).poll(context).is_ready() {
            let why = std::io::Error::other("the token is no longer valid");
            return Poll::Ready(Some(Err(axum::Error::new(why))));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(crate) fn follows(request: &ApiRequest) -> bool {
    request
        .query
        .optional_flag("follow")
        .unwrap_or_else(|| request.preferred_type(&[JSON, EVENTS]) == EVENTS)
}
