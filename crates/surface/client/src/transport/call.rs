//! Describes a request to be sent.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde::Serialize;

use crate::url::Target;
use crate::{ClientError, Result};

/// A request before it is sent.
#[derive(Debug)]
pub struct Call {
    pub(crate) method: Method,
    #[doc(hidden)]
    pub target: Target,
    pub(crate) body: Bytes,
    pub(crate) content_type: Option<&'static str>,
    /// The idempotency key. Mutating calls get a random one by default.
    pub key: Option<String>,
    /// Whether the call is idempotent.
    pub(crate) idempotent: bool,
    /// Time allowed for the server on top of the client's timeout.
    pub(crate) extra_timeout: Duration,
    pub(crate) headers: Vec<(&'static str, String)>,
}

impl Call {
    pub(crate) fn get(target: Target) -> Self {
        Self::new(Method::GET, target, Bytes::new(), None)
    }

    /// Creates a mutating call with a new idempotency key.
    pub(crate) fn change(method: Method, target: Target) -> Self {
        let mut call = Self::new(method, target, Bytes::new(), None);
        call.key = Some(fresh_key());
        call
    }

    pub(crate) fn post(target: Target) -> Self {
        Self::change(Method::POST, target)
    }

    /// Sets a JSON body.
    pub(crate) fn json(mut self, body: &impl Serialize) -> Result<Self> {
        self.body = serde_json::to_vec(body)
            .map_err(|e| ClientError::Protocol {
                address: self.target.as_str().to_owned(),
                why: format!("cannot encode the request as JSON: {e}"),
            })?
            .into();
        self.content_type = Some("application/json");
        Ok(self)
    }

    /// Sets a raw body.
    pub(crate) fn raw(mut self, body: Bytes, content_type: &'static str) -> Self {
        self.body = body;
        self.content_type = Some(content_type);
        self
    }

    pub(crate) fn with_key(mut self, key: Option<String>) -> Self {
        if key.is_some() {
            self.key = key;
        }
        self
    }

    pub(crate) fn extra_timeout(mut self, extra_timeout: Duration) -> Self {
        self.extra_timeout = extra_timeout;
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
            idempotent: true,
            extra_timeout: Duration::ZERO,
            headers: Vec::new(),
        }
    }
}

/// A new idempotency key: 128 random bits as hexadecimal digits.
pub(crate) fn fresh_key() -> String {
    let mut bytes = [0u8; 16];
    // The system RNG does not fail once seeded. If it does, a timestamp key is only more likely to collide.
    if getrandom::fill(&mut bytes).is_err() {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        bytes = now.as_nanos().to_be_bytes();
    }
    hex::encode(bytes)
}
