//! Proxies requests to the leader unchanged. The leader does all authentication and validation.

mod silence;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE};
use axum::http::{HeaderMap, HeaderValue, Request, Response, Uri};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use prism_api::{Op, Route};
use prism_control::LeaderWatch;
use prism_types::{Id, Reason, Rejection};
use silence::{REPLACED, given_up, watched};

use crate::api_error::{ApiError, ApiResult};
use crate::leader_router::ServerDialer;

/// How long making a connection to the leader may take.
const CONNECT: Duration = Duration::from_secs(5);
/// Connections to the leader that are kept for the next request.
const KEPT: usize = 32;
/// A body up to this many bytes can be sent twice.
const SMALL: u64 = 64 << 10;
/// What the next leader would do once more: it goes to a node, and its key is at most in the memory of the leader that had it.
const KEYS_OF_ONE_LEADER: [Op; 10] = [
    Op::WorkloadConsoleWrite,
    Op::WorkloadSnapshotCreate,
    Op::WorkloadSnapshotDelete,
    Op::ExecInput,
    Op::ExecSignal,
    Op::WorkloadExecInput,
    Op::WorkloadExecSignal,
    Op::SandboxSignal,
    Op::ChannelWrite,
    Op::SnapshotCreate,
];

/// Why there is no answer.
pub(crate) enum ForwardError {
    /// The leader has not got it; here it is again, if it can be sent again.
    Unsent(String, Option<Box<ReplayableRequest>>),
    /// Nobody knows what became of it; here it is again, if sending it again changes nothing more.
    Unknown(String, Option<Box<ReplayableRequest>>),
}

/// A request that can be sent again.
#[derive(Clone)]
pub(crate) struct ReplayableRequest {
    head: axum::http::request::Parts,
    body: Bytes,
    /// Whether the next leader may get it too: it only reads, or has a key under which it counts once.
    is_harmless: bool,
    /// The id that has replaced the name in its path.
    pub(crate) pinned: Option<Id>,
}

impl ReplayableRequest {
    /// Reads a small body, so that the request can be sent again.
    pub(crate) async fn hold(
        route: &Route,
        request: Request<Body>,
    ) -> ApiResult<(Request<Body>, Option<Box<Self>>)> {
        let length = request.headers().get(CONTENT_LENGTH);
        let length = length.and_then(|v| v.to_str().ok()?.parse::<u64>().ok());
        let none = !request.headers().contains_key(TRANSFER_ENCODING) && length.is_none();
        if !none && length.is_none_or(|n| n > SMALL) {
            return Ok((request, None));
        }
        let (head, body) = request.into_parts();
        let body = body
            .collect()
            .await
            .map_err(|e| ApiError::broken_body(&e))?;
        let has_key = head.headers.contains_key("idempotency-key");
        let is_harmless = !route.changes() || has_key && !KEYS_OF_ONE_LEADER.contains(&route.op);
        let again = Self {
            is_harmless,
            pinned: None,
            head,
            body: body.to_bytes(),
        };
        Ok((again.request(), Some(Box::new(again))))
    }

    pub(crate) fn waits(&self) -> bool {
        self.head.method.is_safe()
            && self
                .head
                .uri
                .query()
                .is_some_and(|query| query.split('&').any(|pair| pair.starts_with("wait=")))
    }

    /// The list and the name or id in `/api/v1/jobs/NAME/…`.
    fn subject(&self) -> Option<(&str, &str)> {
        let mut parts = self.head.uri.path().strip_prefix("/api/v1/")?.split('/');
        parts.next().zip(parts.next())
    }

    /// A read of what its path names, unless that is an id.
    pub(crate) fn lookup(&self) -> Option<Request<Body>> {
        let (list, name) = self
            .subject()
            .filter(|(_, name)| name.parse::<Id>().is_err())?;
        let namespace = self
            .head
            .uri
            .query()?
            .split('&')
            .filter(|pair| pair.starts_with("namespace="));
        let query: Vec<_> = namespace
            .chain((list == "sweeps").then_some("summary=true"))
            .collect();
        let mut request = self.request();
        *request.uri_mut() = format!("/api/v1/{list}/{name}?{}", query.join("&"))
            .parse()
            .ok()?;
        Some(request)
    }

    pub(crate) fn pin(&mut self, id: Id) {
        if let Some((list, name)) = self.subject()
            && let Ok(uri) = self
                .head
                .uri
                .to_string()
                .replacen(&format!("/{list}/{name}"), &format!("/{list}/{id}"), 1)
                .parse()
        {
            (self.head.uri, self.pinned) = (uri, Some(id));
        }
    }

    /// Takes the time that has passed off a read's `wait`.
    pub(crate) fn shorten_wait(&mut self, passed: Duration) {
        let Some(query) = self.head.uri.query().filter(|_| self.head.method.is_safe()) else {
            return;
        };
        let rest = |pair: &str| {
            Some(
                prism_types::parse_duration(pair.strip_prefix("wait=")?)
                    .ok()?
                    .0
                    .saturating_sub(passed.as_millis().try_into().unwrap_or(u64::MAX)),
            )
        };
        let pairs: Vec<_> = query
            .split('&')
            .map(|pair| {
                rest(pair).map_or(pair.to_owned(), |ms| format!("wait={}", ms.div_ceil(1000)))
            })
            .collect();
        if let Ok(uri) = format!("{}?{}", self.head.uri.path(), pairs.join("&")).parse() {
            self.head.uri = uri;
        }
    }

    pub(crate) fn request(&self) -> Request<Body> {
        Request::from_parts(self.head.clone(), Body::from(self.body.clone()))
    }
}

/// The way to the leader.
pub(crate) struct Forwarder {
    reach: Option<ServerDialer>,
    kept: Mutex<Vec<(String, SendRequest<Body>)>>,
}

impl Forwarder {
    pub(crate) fn new(reach: Option<ServerDialer>) -> Self {
        Self {
            reach,
            kept: Mutex::default(),
        }
    }

    /// Sends a request to the leader at an address.
    pub(crate) async fn send(
        &self,
        (leader, seats): (&str, &LeaderWatch),
        request: Request<Body>,
        again: Option<Box<ReplayableRequest>>,
    ) -> Result<Response<Body>, ForwardError> {
        let connection = tokio::select! {
            connection = self.connection(leader) => connection,
            () = seats.moved_from(leader) => Err(REPLACED.to_owned()),
        };
        let mut connection = match connection {
            Ok(connection) => connection,
            Err(why) => return Err(ForwardError::Unsent(why, again)),
        };
        let is_head = request.method() == axum::http::Method::HEAD;
        let sent = tokio::select! {
            sent = connection.try_send_request(readied(request, leader)) => sent,
            () = given_up(seats, leader) => {
                return Err(ForwardError::Unknown(REPLACED.to_owned(), again.filter(|a| a.is_harmless)));
            }
        };
        let answer = match sent {
            Ok(answer) => answer,
            Err(mut failed) => {
                let unsent = failed.take_message().is_some();
                let why = failed.into_error().to_string();
                return Err(match unsent {
                    true => ForwardError::Unsent(why, again),
                    false => ForwardError::Unknown(why, again.filter(|a| a.is_harmless)),
                });
            }
        };
        self.keep(leader, connection);
        let mut answer = answer.map(|body| watched(Body::new(body), seats.clone(), leader.into()));
        if is_head && !answer.headers().contains_key(CONTENT_LENGTH) {
            // A body of a known size would give it the length 0.
            *answer.body_mut() = Body::from_stream(Body::empty().into_data_stream());
        }
        strip(answer.headers_mut());
        Ok(answer)
    }

    async fn connection(&self, leader: &str) -> Result<SendRequest<Body>, String> {
        let mut found = None;
        {
            let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
            kept.retain(|(to, connection)| to == leader && !connection.is_closed());
            if let Some(at) = kept.iter().position(|(_, c)| c.is_ready()) {
                found = Some(kept.swap_remove(at).1);
            }
        }
        if let Some(found) = found {
            return Ok(found);
        }
        let reach = self
            .reach
            .as_ref()
            .ok_or("request forwarding is not configured")?;
        let made = async {
            let stream = reach(leader.to_owned()).await.map_err(|e| e.to_string())?;
            let made = handshake::<_, Body>(TokioIo::new(stream)).await;
            made.map_err(|e| e.to_string())
        };
        let made = tokio::time::timeout(CONNECT, made).await;
        let (connection, carries) = made.map_err(|_| "the connection timed out".to_owned())??;
        prism_spawn::task(async move {
            if let Err(error) = carries.await {
                tracing::debug!(%error, "a connection to the leader closed");
            }
        });
        Ok(connection)
    }

    fn keep(&self, leader: &str, connection: SendRequest<Body>) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() < KEPT {
            kept.push((leader.to_owned(), connection));
        }
    }
}

fn strip(headers: &mut HeaderMap) {
    for name in [CONNECTION, TRANSFER_ENCODING, UPGRADE] {
        headers.remove(name);
    }
    headers.remove("keep-alive");
}

/// The request as it goes on: of its address only path and query, and nothing that is meant for this connection.
fn readied(mut request: Request<Body>, leader: &str) -> Request<Body> {
    strip(request.headers_mut());
    let path = request.uri().path_and_query().cloned();
    let path = path.map_or_else(Uri::default, Uri::from);
    *request.uri_mut() = path;
    *request.version_mut() = axum::http::Version::HTTP_11;
    if let Ok(host) = HeaderValue::from_str(leader) {
        request.headers_mut().insert(HOST, host);
    }
    request
}

/// The answer when the leader was lost.
pub(crate) fn refusal(lost: ForwardError) -> ApiError {
    match lost {
        ForwardError::Unsent(why, _) => ApiError::new(
            Reason::NotLeader,
            format!("the leader cannot be reached from this server ({why}); nothing was changed: retry the request"),
        )
        .retryable(),
        ForwardError::Unknown(why, _) => Rejection::unknown(
            Reason::NotLeader,
            format!(
                "the leader was lost before it responded ({why}); the request may or may not have been applied: retry it with the same idempotency key, unless it sends input, sends a signal or takes a snapshot"
            ),
        )
        .into(),
    }
}
