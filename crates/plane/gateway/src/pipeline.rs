//! The pipeline for every request, in order: request id, route, authorisation, query, body,
//! idempotency key, handler, response.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::http::header::{
    ALLOW, AUTHORIZATION, CACHE_CONTROL, CONNECTION, HeaderName, RETRY_AFTER, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode, request};
use futures::FutureExt;
use futures::future::BoxFuture;
use prism_api::{Access, Op, Payload, ROUTES, Role, Route};
use prism_frontend::SandboxCredential;
use prism_types::{Id, Millis, Outcome, Reason, nearest};

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::{App, EntryPoint};
use crate::client::Client;
use crate::config::DiskRoom;
use crate::effect::EffectTracker;
use crate::failover::{ForwardOutcome, hand_on};
use crate::heartbeat::Heartbeat;
use crate::leader_router::RouteTarget;
use crate::logins::LoginSecret;
use crate::query::Query;
use crate::request_span;
use crate::sandbox_credential;
use crate::server::Peer;
use crate::{answer, auth, body, connections, health, idempotency, leader_router, list, watch};

pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Where the connection of a request came from that is handed on.
pub(crate) const X_FROM: HeaderName = HeaderName::from_static("x-prism-from");
/// The client certificate that its connection has shown.
pub(crate) const X_CLIENT: HeaderName = HeaderName::from_static("x-prism-client");
/// When to try again on a full disk.
const DISK_AGAIN: Millis = Millis(5_000);
/// Longest request id that is taken over from a client.
const REQUEST_ID_MAX: usize = 128;
/// An answer up to this many bytes is sent without asking for room; each connection sends one at a time.
const ANSWER_SMALL: u64 = 16 << 10;

/// Names in the path, or why they cannot be read.
type Params = Result<Vec<(String, String)>, String>;

/// Serves a request; `route` is `None` when no row of the table matches.
pub(crate) async fn run(
    entry: EntryPoint,
    route: Option<&'static Route>,
    params: Params,
    mut request: Request<Body>,
) -> Response<Body> {
    let request_id = request_id(request.headers());
    let id = HeaderValue::from_str(&request_id);
    let is_handed_on = entry.handed_on;
    if is_handed_on {
        LoginSecret::read_header(&mut request);
        sandbox_credential::read_header(&mut request);
    }
    // Signs of life are for the server to give that the client has asked.
    let heartbeat = Heartbeat::of(
        route.filter(|_| !is_handed_on),
        &mut request,
        entry.router.common.config.keep_alive,
    );
    let span = request_span::begin(route, &mut request, &request_id);
    let answer = respond(
        entry,
        route,
        params,
        body::drained(request).await,
        request_id,
    );
    let answer = request_span::around(span, answer.boxed());
    let mut answer = heartbeat.around(answer).await;
    let headers = answer.headers_mut();
    // `requests` takes a text without one for Latin-1.
    if !is_handed_on
        && let Some(kind) = headers
            .get_mut("content-type")
            .filter(|kind| **kind == crate::accept::EVENTS)
    {
        *kind = HeaderValue::from_static("text/event-stream; charset=utf-8");
    }
    if let Ok(id) = id {
        headers.insert(X_REQUEST_ID, id);
    }
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static("no-store, no-transform"),
    );
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    answer
}

async fn respond(
    entry: EntryPoint,
    route: Option<&'static Route>,
    params: Params,
    mut request: Request<Body>,
    request_id: String,
) -> Response<Body> {
    let began = Instant::now();
    let method = request.method().clone();
    // Another server says who asked it; nobody else is believed.
    let told = request.headers().get(X_FROM).filter(|_| entry.handed_on);
    let told = told.and_then(|v| Some(v.to_str().ok()?.to_owned()));
    let from = told.unwrap_or_else(|| Peer::of(&request));
    let shown = request.headers().get(X_CLIENT).filter(|_| entry.handed_on);
    let shown: Option<Client> = shown.and_then(|v| v.to_str().ok()?.parse().ok());
    if let Some(client) = shown {
        request.extensions_mut().insert(Arc::new(client));
    }
    let effect = EffectTracker::of(&mut request);
    let served = placed(&entry, route, params, request, (&request_id, &from));
    let served = AssertUnwindSafe(before_the_end(&entry, &effect, served.boxed())).catch_unwind();
    let served = served.await.unwrap_or_else(|_| {
        if route.is_some_and(Route::changes) {
            effect.mark();
        }
        Err(ApiError::new(
            Reason::Internal,
            "the request failed with an internal error; search the server's log for the request id",
        ))
    });
    let response = match served {
        Ok(mut response) => {
            if let Some(route) = route
                && response.status() == StatusCode::OK
                && let Ok(status) = StatusCode::from_u16(route.success)
            {
                *response.status_mut() = status;
            }
            effect.write_warnings(response.headers_mut());
            response
        }
        Err(refusal) => {
            if matches!(
                refusal.rejection.reason,
                Reason::Unauthenticated | Reason::Forbidden
            ) {
                // Counted and logged, never stored: a flood of them must not grow the store.
                let reason = refusal.rejection.reason;
                entry.router.common.metrics.denied(route, reason.as_str());
                let why = &refusal.rejection.message;
                let name = route.map_or("unknown", |r| r.op.name());
                tracing::info!(%request_id, route = name, from, %why, "denied");
            }
            refused(&effect.amend(refusal), &request_id)
        }
    };
    let took = began.elapsed();
    let status = response.status().as_u16();
    let name = route.map_or("unknown", |r| r.op.name());
    entry.router.common.metrics.observe(route, status, took);
    if status >= 500 {
        tracing::warn!(%request_id, %method, route = name, status, ?took, "request failed");
    } else {
        tracing::debug!(%request_id, %method, route = name, status, ?took, "request");
    }
    response
}

/// A server that stops refuses what is still open just before it cuts connections. A balancer would repeat a request that got no answer,
/// and its client would learn the outcome of the repeat alone.
async fn before_the_end(
    entry: &EntryPoint,
    effect: &EffectTracker,
    served: BoxFuture<'_, ApiResult<Response<Body>>>,
) -> ApiResult<Response<Body>> {
    let last_moment = async {
        entry.router.stop.cancelled().await;
        tokio::time::sleep(entry.router.common.config.drain * 5 / 6).await;
    };
    tokio::select! {
        biased;
        answer = served => answer,
        () = last_moment => {
            effect.abandon();
            Err(ApiError::new(Reason::NotLeader, "the server is shutting down").retryable())
        }
    }
}

/// Answers it here, or hands it on to the server that leads.
async fn placed(
    entry: &EntryPoint,
    route: Option<&'static Route>,
    mut params: Params,
    request: Request<Body>,
    whence: (&str, &str),
) -> ApiResult<Response<Body>> {
    let router = &entry.router;
    let own = matches!(
        route.map(|r| r.op),
        Some(Op::Health | Op::Metrics | Op::OpenApi | Op::OpenApiVersioned)
    );
    if !router.leads() && route.is_some() {
        if route.is_some_and(|r| r.op == Op::Health) {
            return health::following(router, &request);
        }
        if own {
            return serve(&router.known().await?, route, params, request, whence).await;
        }
        if leader_router::content(&request) {
            let request = leader_router::without_stale(request);
            let answer = serve(&router.known().await?, route, params, request, whence).await?;
            return Ok(router.marked(answer).await);
        }
    }
    let Some(row) = route else {
        let (parts, _) = request.into_parts();
        return Err(unknown(&parts));
    };
    let (app, request) = match router.place().await? {
        RouteTarget::Here(app) => (app, request),
        RouteTarget::There(_) if entry.handed_on => return Err(router.nobody()),
        RouteTarget::There(leader) => match hand_on(router, row, leader, request, whence).await? {
            ForwardOutcome::Answered(answer) => return Ok(answer),
            ForwardOutcome::Back(app, held) => {
                if let (Ok(params), Some(id)) = (&mut params, held.pinned) {
                    params.insert(0, ("id".to_owned(), id.to_string()));
                }
                (app, held.request())
            }
        },
    };
    let mut request = leader_router::without_stale(request);
    let effect = EffectTracker::of(&mut request);
    let kept_elsewhere = router.common.config.store.is_some();
    let answer = tokio::select! {
        biased;
        answer = serve(&app, route, params, request, whence) => answer,
        // An etcd ends a commit by itself, and says why.
        why = router.without_majority(&app.control), if !kept_elsewhere => {
            effect.abandon();
            return Err(why);
        }
    };
    // What another leader has changed meanwhile is not in it.
    let told = match &answer {
        Ok(_) => route.is_some_and(|r| !r.changes()),
        Err(refusal) => refusal.rejection.outcome == Outcome::NotApplied,
    };
    if told
        && !own
        && let Err(lost) = app.control.confirm().await
    {
        // What the store itself refused is the reason why this one leads no more.
        return match answer {
            Err(refusal) if kept_elsewhere && refusal.is_of_the_store() => Err(refusal),
            _ => Err(lost.into()),
        };
    }
    answer
}

fn log_change(route: &Route, caller: &auth::Caller, parts: &request::Parts, request_id: &str) {
    if matches!(
        route.op,
        Op::ChannelWrite | Op::WorkloadConsoleWrite | Op::ContentWrite
    ) || route.agent_call().is_some()
    {
        return;
    }
    let (token, role) = (caller.token, caller.role);
    let path = parts.uri.path().split('/').map(prism_api::without_secret);
    let path = path.collect::<Vec<_>>().join("/");
    tracing::info!(%request_id, route = route.op.name(), path, %token, %role, "change");
}

async fn serve(
    app: &Arc<App>,
    route: Option<&'static Route>,
    mut params: Params,
    mut request: Request<Body>,
    (request_id, from): (&str, &str),
) -> ApiResult<Response<Body>> {
    let effect = EffectTracker::of(&mut request);
    let client = Client::of(&request);
    let (parts, body) = request.into_parts();
    let Some(route) = route else {
        return Err(unknown(&parts));
    };
    refuse_when_full(app, route)?;
    refuse_token_in_url(route, &parts)?;
    let in_url = Query::token(route, parts.uri.query());
    let caller = caller(app, route, (&parts, in_url), client.as_ref(), &mut params).await?;
    let params = params.map_err(|why| ApiError::not_found(format!("invalid path: {why}")))?;
    let inner = crate::clusters::inner_route(route, &params)?;
    let query = Query::parse(inner, parts.uri.query())?;
    let (body, room) = body::read(app, inner, &parts.headers, body).await?;
    let (key, digest_of_bytes) = match &caller {
        Some(caller) if route.changes() => {
            let key =
                idempotency::key_of(app, (route, &parts, &query), caller.token, &body).await?;
            effect.begin();
            log_change(route, caller, &parts, request_id);
            key.unzip()
        }
        _ => (None, None),
    };
    let api_request = ApiRequest {
        route,
        params,
        query,
        body,
        room,
        key,
        effect,
        caller: caller.clone(),
        from: from.to_owned(),
        request_id: request_id.to_owned(),
        digest_of_bytes,
        headers: parts.headers,
    };
    if matches!(route.request, Payload::Empty) && route.op != Op::Health {
        api_request.no_body()?;
    }

    let place = watch::place(app, &api_request)?;
    list::refuse_unmatchable(app, &api_request).await?;
    let answer = idempotency::serve(app, api_request).await?;
    let answer = answer.map(|body| connections::holding(body, place));
    let answer = match &caller {
        Some(caller) => watch::while_good(app, caller, answer),
        None => answer,
    };
    // Programs that follow `/events` take all data for an event.
    if route.op != Op::EventList
        && answer
            .headers()
            .get("content-type")
            .is_some_and(|kind| kind == crate::accept::EVENTS)
    {
        return Ok(crate::sse::with_last_words(answer));
    }
    whole(app, answer).await
}

fn refuse_token_in_url(route: &Route, parts: &request::Parts) -> ApiResult<()> {
    if !route.has_events()
        && !parts.headers.contains_key(AUTHORIZATION)
        && parts
            .uri
            .query()
            .is_some_and(|all| all.contains("access_token="))
    {
        return Err(ApiError::new(
            Reason::Unauthenticated,
            "only routes with server-sent events accept access_token; send the token as `Authorization: Bearer`",
        ));
    }
    Ok(())
}

/// Who asks, if the route wants to know.
async fn caller(
    app: &App,
    route: &Route,
    (parts, in_url): (&request::Parts, Option<String>),
    client: Option<&Client>,
    params: &mut Params,
) -> ApiResult<Option<auth::Caller>> {
    if matches!(route.access, Access::Open) {
        return Ok(None);
    }
    if let Some(credential) = parts.extensions.get::<SandboxCredential>() {
        let (sandbox, caller) = sandbox_credential::check(credential, app, route).await?;
        for (_, id) in params.iter_mut().flatten().filter(|(name, _)| name == "id") {
            *id = sandbox.to_string();
        }
        return Ok(Some(caller));
    }
    if let Some(login) = parts.extensions.get::<LoginSecret>() {
        return login.check(&app.control, route).await.map(Some);
    }
    let headers = parts.headers.get_all(AUTHORIZATION);
    let in_url = in_url.map(|token| format!("Bearer {token}"));
    let headers: Vec<&[u8]> = match &in_url {
        Some(bearer) => vec![bearer.as_bytes()],
        None => headers.iter().map(HeaderValue::as_bytes).collect(),
    };
    let hint = &app.config.token_hint;
    let caller = auth::check(&app.control, (&headers, client), route, hint).await?;
    if in_url.is_some() && caller.role > Role::Submitter {
        let why = "access_token does not accept operator or administrator tokens, because URLs are often logged; use a viewer token: prismctl token create NAME --role viewer";
        return Err(ApiError::new(Reason::Forbidden, why));
    }
    Ok(Some(caller))
}

/// Takes room for an answer that is large and already whole, until it is sent.
async fn whole(app: &App, response: Response<Body>) -> ApiResult<Response<Body>> {
    let bytes = response.body().size_hint().exact().unwrap_or_default();
    if bytes <= ANSWER_SMALL {
        return Ok(response);
    }
    let room = app
        .answers
        .take(usize::try_from(bytes).unwrap_or(usize::MAX))
        .await?;
    Ok(response.map(|body| connections::holding(body, room)))
}

/// Refuses what needs room that the disk does not have. What runs, what ends and what is asked goes on.
pub(crate) fn refuse_when_full(app: &App, route: &Route) -> ApiResult<()> {
    let Some(gauge) = &app.config.disk else {
        return Ok(());
    };
    let why = match gauge.read() {
        // The state is locked until what waits is written.
        DiskRoom::Full(why) if route.access != Access::Open => why,
        DiskRoom::Low(why) if adds(route.op) => why,
        _ => return Ok(()),
    };
    let message = format!(
        "{why}; nothing was changed, and running work continues: free space, then try again"
    );
    let mut refusal = ApiError::new(Reason::Pressure, message)
        .with_status(507)
        .retryable();
    refusal.rejection.retry_after = Some(DISK_AGAIN);
    Err(refusal)
}

/// Whether an operation brings new work or new data. A backup and a join token are ways out of a full disk.
fn adds(op: Op) -> bool {
    matches!(
        op,
        Op::JobSubmit
            | Op::SweepSubmit
            | Op::SweepExtend
            | Op::ScheduleApply
            | Op::ScheduleRun
            | Op::SandboxCreate
            | Op::AgentPut
            | Op::AgentUpgrade
            | Op::SharedKeyPut
            | Op::WorkloadApply
            | Op::WorkloadPlan
            | Op::StackApply
            | Op::StackPlan
            | Op::StackBinds
            | Op::StackRedeploy
            | Op::SnapshotCreate
            | Op::SandboxFork
            | Op::WorkloadSnapshotCreate
            | Op::ImageLoad
            | Op::ImagePull
            | Op::ContentWrite
            | Op::VolumePut
            | Op::TemplatePut
            | Op::WebhookPut
            | Op::FilePut
            | Op::ArchivePut
            | Op::TokenCreate
            | Op::CaIssue
            | Op::NamespacePut
            | Op::ClusterRestore
    )
}

/// The answer for a path or method that no row has.
fn unknown(parts: &request::Parts) -> ApiError {
    let path = parts.uri.path();
    let shown: String = path.chars().take(120).collect();
    let allowed: Vec<&str> = ROUTES
        .iter()
        .filter(|r| matches(r.path, path))
        .map(|r| r.method.as_str())
        .collect();
    if !allowed.is_empty() {
        let method: String = parts.method.as_str().chars().take(20).collect();
        let allowed = allowed.join(", ");
        let mut refusal = ApiError::invalid(format!(
            "{method} is not allowed on {shown}; allowed methods: {allowed}"
        ))
        .with_status(405);
        refusal.allow = Some(allowed.into());
        return refusal;
    }
    let near = nearest(&shown, ROUTES.iter().map(|r| r.path));
    let hint = near.map_or_else(
        || "; GET /openapi.json lists every route".to_owned(),
        |n| format!("; did you mean {n}"),
    );
    let refusal = ApiError::not_found(format!("there is no route {shown}{hint}"));
    match near {
        Some(near) => refusal.detail("nearest", near),
        None => refusal,
    }
}

/// Whether a path is of a template's form.
pub(crate) fn matches(template: &str, path: &str) -> bool {
    let mut parts = path.split('/');
    let all = template.split('/').all(|want| {
        parts
            .next()
            .is_some_and(|have| want == have || want.starts_with('{') && !have.is_empty())
    });
    all && parts.next().is_none()
}

fn refused(refusal: &ApiError, request_id: &str) -> Response<Body> {
    let body = refusal.body(request_id);
    let mut response = answer::of(
        "application/json",
        serde_json::to_vec(&body).unwrap_or_default(),
    );
    *response.status_mut() =
        StatusCode::from_u16(refusal.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    if let Some(after) = refusal.retry_after() {
        headers.insert(
            RETRY_AFTER,
            HeaderValue::from(after.0.div_ceil(1000).max(1)),
        );
    }
    if let Some(allow) = refusal.allow.as_deref()
        && let Ok(value) = HeaderValue::from_str(allow)
    {
        headers.insert(ALLOW, value);
    }
    if refusal.status == 416
        && let Ok(value) = HeaderValue::try_from(format!("bytes */{}", body.details["size"]))
    {
        headers.insert("content-range", value);
    }
    if refusal.status == 401 {
        headers.insert(
            WWW_AUTHENTICATE,
            HeaderValue::from_static("Bearer realm=\"prism\""),
        );
    }
    if matches!(refusal.status, 408 | 413 | 429) {
        // What is left of the body may never come.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// The client's request id if it is fit for logs, otherwise a new one.
fn request_id(headers: &HeaderMap) -> String {
    let fit = |text: &&str| {
        (1..=REQUEST_ID_MAX).contains(&text.len())
            && text
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
    };
    let given = headers.get(X_REQUEST_ID).and_then(|v| v.to_str().ok());
    match given.filter(fit) {
        Some(text) => text.to_owned(),
        None => {
            let mut entropy = [0; 16];
            let _zero_will_do = getrandom::fill(&mut entropy);
            Id::new(leader_router::now().0, u128::from_le_bytes(entropy)).to_string()
        }
    }
}
