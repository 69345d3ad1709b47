//! The connection: sends a request, repeats it where that is safe, reads the answer or the error body.
//!
//! A request is repeated when nothing was sent, when it only reads, or when it carries an idempotency key; never longer than
//! the client's timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use prism_api::{ErrorBody, Page};
use prism_types::Outcome;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::tls::{Connector, Security, Verdict, verdict};
use crate::url::Target;
use crate::{ClientError, Result};

/// Largest answer that is read whole.
const ANSWER_MAX: usize = 256 << 20;
/// Longest time between two tries.
const PAUSE_MAX: Duration = Duration::from_millis(800);
/// So long a quota is waited for: what was removed just before may still be ending.
const QUOTA_WAIT: Duration = Duration::from_secs(6);
/// So long a read waits for a node that is not connected.
const NODE_AWAY: Duration = Duration::from_secs(10);
/// Patience from which on a change is one that takes long, as a backup does.
const LONG_WORK: Duration = Duration::from_secs(120);
/// Longest time that a connection may take.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(5);

/// How much longer a read waits for a server that went away, and what says so.
type Outage = (Duration, fn(&str, &ClientError));
type Pool = hyper_util::client::legacy::Client<Connector, Full<Bytes>>;

/// A client of one server. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    namespace: Option<Arc<str>>,
    outage: Option<Outage>,
}

#[derive(Debug)]
struct Inner {
    pool: Pool,
    base: String,
    authorization: Option<HeaderValue>,
    timeout: Duration,
    /// Whether this server has ever answered: a refused connection is then a restart, not a wrong address.
    met: AtomicBool,
    /// Whether it has answered with a success: then this client is in the middle of something, such as a wait.
    served: AtomicBool,
    /// Whether it has carried out a change.
    changed: AtomicBool,
}

/// What to list.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Most items.
    pub limit: Option<u32>,
    /// `next` of the page before.
    pub cursor: Option<String>,
    /// Only items with all these labels, `key=value`.
    pub labels: Vec<String>,
    /// Only items of this namespace.
    pub namespace: Option<String>,
    /// Only items in this state.
    pub state: Option<String>,
}

impl ListQuery {
    pub(crate) fn on(&self, path: &str) -> Target {
        self.labels.iter().fold(
            Target::new(path)
                .maybe("limit", self.limit)
                .maybe("cursor", self.cursor.as_ref())
                .maybe("namespace", self.namespace.as_ref())
                .maybe("state", self.state.as_ref()),
            |target, label| target.query("label", label),
        )
    }
}

/// A request before it is sent.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) target: Target,
    pub(crate) body: Bytes,
    pub(crate) content_type: Option<&'static str>,
    /// Whether to send an idempotency key (made here unless given).
    pub(crate) key: Option<String>,
    /// Whether doing it twice is the same as once.
    pub(crate) repeatable: bool,
    /// How long the server may think, on top of the client's timeout.
    pub(crate) patience: Duration,
    pub(crate) headers: Vec<(&'static str, String)>,
}

impl Call {
    pub(crate) fn get(target: Target) -> Self {
        Self::new(Method::GET, target, Bytes::new(), None)
    }

    /// A change with an idempotency key.
    pub(crate) fn change(method: Method, target: Target) -> Self {
        let mut call = Self::new(method, target, Bytes::new(), None);
        call.key = Some(fresh_key());
        call
    }

    pub(crate) fn post(target: Target) -> Self {
        Self::change(Method::POST, target)
    }

    /// With a JSON body.
    pub(crate) fn json(mut self, body: &impl Serialize) -> Result<Self> {
        self.body = serde_json::to_vec(body)
            .map_err(|e| ClientError::Protocol {
                address: self.target.as_str().to_owned(),
                why: format!("the request cannot be written as JSON: {e}"),
            })?
            .into();
        self.content_type = Some("application/json");
        Ok(self)
    }

    /// With bytes.
    pub(crate) fn raw(mut self, body: Bytes, content_type: &'static str) -> Self {
        self.body = body;
        self.content_type = Some(content_type);
        self
    }

    pub(crate) fn keyed(mut self, key: Option<String>) -> Self {
        if key.is_some() {
            self.key = key;
        }
        self
    }

    pub(crate) fn patient(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    fn new(
        method: Method,
        target: Target,
        body: Bytes,
        content_type: Option<&'static str>,
    ) -> Self {
        Self {
            method,
            target,
            body,
            content_type,
            key: None,
            repeatable: true,
            patience: Duration::ZERO,
            headers: Vec::new(),
        }
    }
}

/// A new idempotency key: 128 random bits as hexadecimal digits.
pub(crate) fn fresh_key() -> String {
    let mut bytes = [0u8; 16];
    // The system's generator does not fail once it is seeded; should it, the key is only less unusual.
    if getrandom::fill(&mut bytes).is_err() {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        bytes = now.as_nanos().to_be_bytes();
    }
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// How one try ended without an answer.
struct Broken {
    sent: bool,
    why: String,
    verdict: Option<Verdict>,
}

impl Client {
    /// A client for `base`, such as `http://127.0.0.1:8008`, that waits `timeout` for each answer (or for its start, when it
    /// is a stream).
    ///
    /// # Errors
    /// When the address or the token has a form that cannot be sent.
    pub fn new(base: &str, token: Option<&str>, timeout: Duration) -> Result<Self> {
        Self::secured(base, token, timeout, &Security::default())
    }

    /// The same for a `base` that may begin with `https://`.
    ///
    /// # Errors
    /// As of [`Client::new`], or when it is not known how that server proves who it is.
    pub fn secured(
        base: &str,
        token: Option<&str>,
        timeout: Duration,
        security: &Security,
    ) -> Result<Self> {
        let base = base.trim_end_matches('/').to_owned();
        let wrong = |why: &str| ClientError::Address {
            address: base.clone(),
            why: why.to_owned(),
        };
        let uri: Uri = base.parse().map_err(|e| wrong(&format!("{e}")))?;
        let tls = match uri.scheme_str() {
            Some("http") => None,
            Some("https") => {
                let config = security.config().map_err(|why| ClientError::Tls {
                    address: base.to_string(),
                    why,
                })?;
                Some(Arc::new((config, security.clone())))
            }
            _ => return Err(wrong("it begins with neither http:// nor https://")),
        };
        if uri.authority().is_none() || uri.path().len() > 1 {
            return Err(wrong("it has no host, or a path"));
        }
        let stays_here = tls.is_none() && token.is_some() && !security.allows_clear_text;
        let ip = uri
            .host()
            .and_then(|host| host.trim_matches(['[', ']']).parse().ok());
        if stays_here && ip.is_some_and(|ip| !crate::tls::is_here(ip)) {
            return Err(in_clear_text(base));
        }
        let authorization = token
            .map(|token| {
                let mut value = HeaderValue::try_from(format!("Bearer {token}"))
                    .map_err(|_| wrong("the token has characters that cannot be sent"))?;
                value.set_sensitive(true);
                Ok(value)
            })
            .transpose()?;
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        // A server whose machine has lost its power closes nothing, and who follows it sends nothing.
        connector.set_keepalive(Some(Duration::from_secs(10)));
        connector.set_keepalive_interval(Some(Duration::from_secs(5)));
        connector.set_keepalive_retries(Some(6));
        connector.set_connect_timeout(Some(CONNECT_MAX));
        let pool = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_secs(20))
            .pool_max_idle_per_host(8)
            .build(Connector::new(connector, tls, stays_here));
        Ok(Self {
            namespace: None,
            outage: None,
            inner: Arc::new(Inner {
                pool,
                base,
                authorization,
                timeout,
                met: AtomicBool::new(false),
                served: AtomicBool::new(false),
                changed: AtomicBool::new(false),
            }),
        })
    }

    /// A client that waits no longer than this, and shares nothing with this one but its connections.
    #[must_use]
    pub fn probe(&self, most: Duration) -> Self {
        let inner = Inner {
            pool: self.inner.pool.clone(),
            base: self.inner.base.clone(),
            authorization: self.inner.authorization.clone(),
            timeout: self.inner.timeout.min(most),
            met: false.into(),
            served: false.into(),
            changed: false.into(),
        };
        Self {
            inner: Arc::new(inner),
            namespace: None,
            outage: None,
        }
    }

    /// The server's address, as given.
    pub fn address(&self) -> &str {
        &self.inner.base
    }

    /// Whether any change that it asked for was carried out.
    pub fn has_changed(&self) -> bool {
        self.inner.changed.load(Ordering::Relaxed)
    }

    /// How long it waits for an answer.
    pub(crate) fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    /// Sends a call and reads its JSON answer.
    pub(crate) async fn answer<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        let bytes = self.bytes(call).await?;
        serde_json::from_slice(&bytes)
            .map_err(|e| self.protocol(format!("its answer cannot be read: {e}")))
    }

    /// Sends a call whose answer has no body.
    pub(crate) async fn done(&self, call: Call) -> Result<()> {
        self.bytes(call).await.map(drop)
    }

    /// Sends a call and reads its answer whole.
    pub(crate) async fn bytes(&self, call: Call) -> Result<Bytes> {
        let key = call.key.clone();
        let patience = self.inner.timeout + call.patience;
        let response = self.send(call).await?;
        let body = Limited::new(response.into_body(), ANSWER_MAX).collect();
        match tokio::time::timeout(patience, body).await {
            Ok(Ok(body)) => Ok(body.to_bytes()),
            Ok(Err(e)) => Err(self.lost(key, e.to_string())),
            Err(_) => Err(self.lost(key, "time ran out".to_owned())),
        }
    }

    /// The same client, which looks names of jobs, sweeps and sandboxes up in this namespace. Ids say themselves what they mean.
    #[must_use]
    pub fn within(mut self, namespace: Option<&str>) -> Self {
        self.namespace = namespace.map(Into::into);
        self
    }

    /// The same client, whose reads wait so much longer for a server that has answered and is gone. `tell` gets its address and the last error when they do.
    #[must_use]
    pub fn outlasting(mut self, outage: Duration, tell: fn(&str, &ClientError)) -> Self {
        self.outage = Some((outage, tell));
        self
    }

    /// Sends a call until it is answered, with success or an error body.
    pub(crate) async fn send(&self, mut call: Call) -> Result<Response<Incoming>> {
        if let Some(namespace) = &self.namespace {
            call.target = call.target.within(namespace);
        }
        let began = Instant::now();
        let mut deadline = began + self.inner.timeout + call.patience;
        let mut outage = self.outage.filter(|_| call.method == Method::GET);
        let mut pause = Duration::from_millis(20);
        // Why it is not known what became of an earlier try: then no later one says that nothing was done.
        let mut open: Option<String> = None;
        // What the last try was told, which says more than that the time ran out during the next.
        let mut refused: Option<ClientError> = None;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let tried = tokio::time::timeout(left, self.tried(&call, &mut pause)).await;
            let (error, again) = match tried {
                Ok(Ok(response)) => {
                    self.inner.served.store(true, Ordering::Relaxed);
                    let is_change = call.method != Method::GET;
                    self.inner.changed.fetch_or(is_change, Ordering::Relaxed);
                    return Ok(response);
                }
                Ok(Err(ended)) => ended,
                // A machine that is switched off closes no connection.
                Err(_) => (self.out_of_time(&call, refused.take()), outage.is_some()),
            };
            let unknown = call.key.is_some() && error.outcome() == Outcome::Unknown;
            let error = match &open {
                Some(why) => self.after_unknown(error, &call, why),
                None => error,
            };
            // The server is there, and a node is not: only who follows waits longer than that takes to dial again.
            let is_of_node = matches!(&error, ClientError::Api { body, .. } if body.reason == prism_types::Reason::Lost);
            if is_of_node && call.method == Method::GET && !call.target.follows() {
                deadline = deadline.min(began + NODE_AWAY);
                outage = None;
            }
            // A quota is not free again by itself.
            if matches!(&error, ClientError::Api { status: 429, body } if body.message.starts_with("quota "))
            {
                deadline = deadline.min(began + QUOTA_WAIT.min(self.inner.timeout));
            }
            // Before a last try that could use up the time with connecting, or with waiting for a leader.
            if again
                && !matches!(error, ClientError::Api { status: 429, .. })
                && self.inner.served.load(Ordering::Relaxed)
                && self.inner.met.load(Ordering::Relaxed)
                && Instant::now() + pause + 2 * CONNECT_MAX >= deadline
                && let Some((more, tell)) = outage.take()
            {
                tell(self.address(), &error);
                deadline += more;
            }
            // Minutes are given for work that is under way, not for a cluster that is not there.
            let is_away = matches!(error, ClientError::Unreachable { .. })
                || error.reason() == Some(prism_types::Reason::NotLeader);
            let is_long = call.method != Method::GET && call.patience >= LONG_WORK;
            let is_late = is_away && is_long && began.elapsed() >= self.inner.timeout;
            if !again || is_late || Instant::now() + pause >= deadline {
                return Err(error);
            }
            if unknown {
                open.get_or_insert_with(|| match &error {
                    ClientError::Lost { why, .. } => why.clone(),
                    other => other.to_string(),
                });
            }
            refused = Some(error).filter(|e| matches!(e, ClientError::Api { .. }));
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Has even the first request outlast a server that answers and has no leader: for who is there to wait.
    pub fn wait_from_the_start(&self) {
        self.inner.served.store(true, Ordering::Relaxed);
    }

    /// A try was cut off. Of a change it is not known what became of it, whatever was said before.
    fn out_of_time(&self, call: &Call, refused: Option<ClientError>) -> ClientError {
        let why = match refused {
            Some(refusal) if call.method == Method::GET => return refusal,
            Some(refusal) => format!("time ran out; before it said: {refusal}"),
            None => "time ran out".to_owned(),
        };
        self.lost(call.key.clone(), why)
    }

    /// One try: an answer that is a success, or what it was instead and whether to try again. `pause` grows to what `Retry-After` says.
    async fn tried(
        &self,
        call: &Call,
        pause: &mut Duration,
    ) -> std::result::Result<Response<Incoming>, (ClientError, bool)> {
        match self.attempt(call).await {
            Ok(response) if response.status().is_success() => Ok(response),
            Ok(response) => {
                let header = response
                    .headers()
                    .get("retry-after")
                    .and_then(|value| value.to_str().ok());
                let asked = header
                    .and_then(|said| prism_api::retry_after(said, std::time::SystemTime::now()))
                    .unwrap_or_default();
                let (error, again) = self.refusal(response, call).await;
                // The header is this, rounded up to seconds.
                let exact = match &error {
                    ClientError::Api { body, .. } => body.details["retry_after_ms"]
                        .as_u64()
                        .filter(|ms| ms.div_ceil(1000) == asked.as_secs()),
                    _ => None,
                };
                *pause = exact.map_or(asked, Duration::from_millis).max(*pause);
                Err((error, again))
            }
            Err(Broken {
                verdict: Some(verdict),
                ..
            }) => Err((self.mistrust(verdict), false)),
            Err(broken) if broken.sent => {
                Err((self.lost(call.key.clone(), broken.why), call.repeatable))
            }
            Err(broken) => Err((
                self.unreachable(broken.why),
                self.inner.met.load(Ordering::Relaxed),
            )),
        }
    }

    /// What a try says of itself is not what became of all of them: one before it may still be, or may have been, carried out.
    fn after_unknown(&self, error: ClientError, call: &Call, why: &str) -> ClientError {
        match error {
            ClientError::Api { status, mut body } if body.outcome == Outcome::NotApplied => {
                body.outcome = Outcome::Unknown;
                body.message = format!(
                    "{}; but an earlier try of the same request may have been carried out ({why})",
                    body.message
                );
                ClientError::Api { status, body }
            }
            error if error.outcome() == Outcome::NotApplied => {
                self.lost(call.key.clone(), why.to_owned())
            }
            error => error,
        }
    }

    async fn attempt(&self, call: &Call) -> std::result::Result<Response<Incoming>, Broken> {
        let uri = format!("{}{}", self.inner.base, call.target.as_str());
        let mut request = Request::builder().method(&call.method).uri(uri);
        if let Some(authorization) = &self.inner.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(kind) = call.content_type {
            request = request.header(CONTENT_TYPE, kind);
        }
        if let Some(key) = &call.key {
            request = request.header("idempotency-key", key);
        }
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        let request = request
            .body(Full::new(call.body.clone()))
            .map_err(|e| Broken {
                sent: false,
                why: e.to_string(),
                verdict: None,
            })?;
        match self.inner.pool.request(request).await {
            Ok(response) => {
                self.inner.met.store(true, Ordering::Relaxed);
                Ok(response)
            }
            Err(e) => Err(Broken {
                sent: !e.is_connect(),
                why: root_cause(&e),
                verdict: verdict(&e),
            }),
        }
    }

    /// Reads an error body; also whether to try again.
    async fn refusal(&self, response: Response<Incoming>, call: &Call) -> (ClientError, bool) {
        let status = response.status().as_u16();
        if let Some(to) = response.headers().get("location") {
            return (
                self.protocol(format!("status {status}, a redirect to {to:?}")),
                false,
            );
        }
        let is_invited = response.headers().contains_key("retry-after");
        let body = match Limited::new(response.into_body(), 1 << 20).collect().await {
            Ok(body) => body.to_bytes(),
            Err(e) => return (self.lost(None, e.to_string()), false),
        };
        match serde_json::from_slice::<ErrorBody>(&body) {
            Ok(body) => {
                let again = body.retryable
                    && matches!(status, 429 | 503)
                    && match body.outcome {
                        Outcome::NotApplied => true,
                        Outcome::Unknown => call.repeatable,
                        Outcome::Applied => false,
                    };
                let body = Box::new(body);
                (ClientError::Api { status, body }, again)
            }
            Err(_) if body.starts_with(b"this port speaks TLS") => {
                let (address, why) = (
                    self.inner.base.clone(),
                    "its address begins with https://".to_owned(),
                );
                (ClientError::Tls { address, why }, false)
            }
            Err(_) if matches!(status, 413 | 429) => {
                let why = match status {
                    413 => {
                        "a proxy refuses a request of this size (413): let it take 24 MiB, in nginx with client_max_body_size"
                    }
                    _ => "a proxy refuses so many requests (429)",
                };
                let rejection = prism_types::Rejection {
                    retryable: status == 429,
                    ..prism_types::Rejection::new(prism_types::Reason::Overloaded, why)
                };
                let body = Box::new(ErrorBody::new(&rejection, ""));
                (ClientError::Api { status, body }, rejection.retryable)
            }
            // A proxy whose server is away. Whether it has passed the request on is not known.
            Err(_) if matches!(status, 502..=504) => {
                let why = format!("a proxy answers {status} in the server's place");
                let again =
                    call.repeatable && (is_invited || self.inner.served.load(Ordering::Relaxed));
                (self.lost(call.key.clone(), why), again)
            }
            Err(_) => (
                self.protocol(format!("status {status} without an error body")),
                false,
            ),
        }
    }

    pub(crate) fn lost(&self, key: Option<String>, why: String) -> ClientError {
        ClientError::Lost {
            address: self.inner.base.clone(),
            why,
            key,
        }
    }

    fn mistrust(&self, verdict: Verdict) -> ClientError {
        let address = self.inner.base.clone();
        match verdict {
            Verdict::NotTheServer(why) => ClientError::NotTheServer { address, why },
            Verdict::NotTheClient(why) => ClientError::NotTheClient { address, why },
            Verdict::ClearText => in_clear_text(address),
        }
    }

    fn unreachable(&self, why: String) -> ClientError {
        ClientError::Unreachable {
            address: self.inner.base.clone(),
            why,
        }
    }

    pub(crate) fn protocol(&self, why: String) -> ClientError {
        ClientError::Protocol {
            address: self.inner.base.clone(),
            why,
        }
    }

    /// Reads every page of a list.
    pub(crate) async fn every<T, F>(&self, mut query: ListQuery, page: F) -> Result<Vec<T>>
    where
        F: AsyncFn(&ListQuery) -> Result<Page<T>>,
    {
        query.limit = query.limit.or(Some(prism_api::LIMIT_MAX));
        let mut all = Vec::new();
        loop {
            let mut got = page(&query).await?;
            all.append(&mut got.items);
            match got.next {
                Some(next) => query.cursor = Some(next),
                None => return Ok(all),
            }
        }
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

fn in_clear_text(address: String) -> ClientError {
    let why = crate::tls::ClearText.to_string();
    ClientError::Tls { address, why }
}
