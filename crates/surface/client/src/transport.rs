//! The connection pool for one server, and buffered responses.

mod attempt;
pub(crate) mod call;
mod retry;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
pub(crate) use call::{Call, fresh_key};
use http_body_util::{BodyExt, Full, Limited};
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use serde::de::DeserializeOwned;

use crate::tls::{Connector, TlsOptions};
use crate::{ClientError, Result};

/// Largest answer that is read whole.
const ANSWER_MAX: usize = 256 << 20;
/// Longest time that a connection may take.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(5);

/// How much longer a read waits for a server that went away, and what says so.
type OutagePolicy = (Duration, fn(&str, &ClientError));
type Pool = hyper_util::client::legacy::Client<Connector, Full<Bytes>>;

/// A client of one server. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    namespace: Option<Arc<str>>,
    outage: Option<OutagePolicy>,
    notify: fn(&str),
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

impl Client {
    /// A client for `base`, such as `http://127.0.0.1:8008`, that waits `timeout` for each answer (or for its start, when it
    /// is a stream).
    ///
    /// # Errors
    /// When the address or the token has a form that cannot be sent.
    pub fn new(base: &str, token: Option<&str>, timeout: Duration) -> Result<Self> {
        Self::secured(base, token, timeout, &TlsOptions::default())
    }

    /// The same for a `base` that may begin with `https://`.
    ///
    /// # Errors
    /// As of [`Client::new`], or when it is not known how that server proves who it is.
    pub fn secured(
        base: &str,
        token: Option<&str>,
        timeout: Duration,
        security: &TlsOptions,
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
            _ => return Err(wrong("the scheme is missing or unsupported")),
        };
        if uri.authority().is_none() || uri.path().len() > 1 {
            return Err(wrong("it must have a host and no path"));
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
                let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
                    wrong("the token contains characters that are invalid in an HTTP header")
                })?;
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
            notify: |_| {},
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
            notify: |_| {},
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
            .map_err(|e| self.protocol(format!("cannot parse the response: {e}")))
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
            Err(_) => Err(self.lost(key, "timed out".to_owned())),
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

    /// Sets the function that shows the user the server's warnings, and the reasons for long waits.
    #[must_use]
    pub fn with_notices(mut self, notify: fn(&str)) -> Self {
        self.notify = notify;
        self
    }

    pub(crate) fn lost(&self, key: Option<String>, why: String) -> ClientError {
        ClientError::Lost {
            address: self.inner.base.clone(),
            why,
            key,
        }
    }

    pub(crate) fn protocol(&self, why: String) -> ClientError {
        ClientError::Protocol {
            address: self.inner.base.clone(),
            why,
        }
    }
}

fn in_clear_text(address: String) -> ClientError {
    let why = crate::tls::ClearText.to_string();
    ClientError::Tls { address, why }
}
