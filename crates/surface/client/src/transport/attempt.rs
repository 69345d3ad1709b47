//! Sends one attempt of a request and classifies its errors.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Request, Response};
use prism_api::ErrorBody;
use prism_types::Outcome;

use super::{Call, Client, in_clear_text};
use crate::ClientError;
use crate::tls::{TlsFailure, verdict};

/// How one try ended without an answer.
struct AttemptError {
    sent: bool,
    why: String,
    verdict: Option<TlsFailure>,
}

impl Client {
    /// One try: an answer that is a success, or what it was instead and whether to try again. `pause` grows to what `Retry-After` says.
    pub(super) async fn tried(
        &self,
        call: &Call,
        pause: &mut Duration,
    ) -> std::result::Result<Response<Incoming>, (ClientError, bool)> {
        match self.attempt(call).await {
            Ok(response) if response.status().is_success() => {
                for warning in response.headers().get_all(prism_api::WARNING_HEADER) {
                    let text = String::from_utf8_lossy(warning.as_bytes());
                    (self.notify)(&format!("warning: {text}"));
                }
                Ok(response)
            }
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
            Err(AttemptError {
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

    async fn attempt(&self, call: &Call) -> std::result::Result<Response<Incoming>, AttemptError> {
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
            .map_err(|e| AttemptError {
                sent: false,
                why: e.to_string(),
                verdict: None,
            })?;
        match self.inner.pool.request(request).await {
            Ok(response) => {
                self.inner.met.store(true, Ordering::Relaxed);
                Ok(response)
            }
            Err(e) => Err(AttemptError {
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
        let needs_tls = response.headers().contains_key("x-prism-tls-required");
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
                let body = Box::new(crate::legacy::with_error_cause(body));
                (ClientError::Api { status, body }, again)
            }
            Err(_) if needs_tls || crate::legacy::is_tls_hint(&body) => {
                let (address, why) = (
                    self.inner.base.clone(),
                    "use an address that starts with https://".to_owned(),
                );
                (ClientError::Tls { address, why }, false)
            }
            Err(_) if matches!(status, 413 | 429) => {
                let why = match status {
                    413 => {
                        "a proxy rejected the request as too large (413): raise its limit to 24 MiB (client_max_body_size in nginx)"
                    }
                    _ => "a proxy is rate-limiting requests (429)",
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
                let why = format!("a proxy returned {status}");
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

    fn mistrust(&self, verdict: TlsFailure) -> ClientError {
        let address = self.inner.base.clone();
        match verdict {
            TlsFailure::NotTheServer(why) => ClientError::NotTheServer { address, why },
            TlsFailure::NotTheClient(why) => ClientError::NotTheClient { address, why },
            TlsFailure::ClearText => in_clear_text(address),
        }
    }

    fn unreachable(&self, why: String) -> ClientError {
        ClientError::Unreachable {
            address: self.inner.base.clone(),
            why,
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
