//! Calls any route by operation and returns the server's JSON, for callers that print it unchanged.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use prism_api::{Op, Route};
use serde::Serialize;
use serde_json::Value;

use crate::transport::Call;
use crate::url::Target;
use crate::{Client, Result};

/// An untyped API request: an operation with its parameters and body.
#[derive(Clone, Debug)]
pub struct RawRequest {
    op: Op,
    path: Vec<String>,
    query: Vec<(&'static str, String)>,
    body: Bytes,
    key: Option<String>,
    extra_timeout: Duration,
}

impl RawRequest {
    /// Creates a request with no parameters or body.
    pub const fn new(op: Op) -> Self {
        Self {
            op,
            path: Vec::new(),
            query: Vec::new(),
            body: Bytes::new(),
            key: None,
            extra_timeout: Duration::ZERO,
        }
    }

    /// The request's operation.
    pub const fn op(&self) -> Op {
        self.op
    }

    /// Whether it has this query parameter.
    pub fn has(&self, name: &str) -> bool {
        self.query.iter().any(|(n, _)| *n == name)
    }

    /// Fills the next `{name}` placeholder in the path. Pass the value unescaped.
    #[must_use]
    pub fn at(mut self, part: impl Into<String>) -> Self {
        self.path.push(part.into());
        self
    }

    /// Whether any path parameter is empty.
    pub fn has_empty_name(&self) -> bool {
        self.path.iter().any(String::is_empty)
    }

    /// Adds a query parameter. Pass the value unescaped.
    #[must_use]
    pub fn query(mut self, name: &'static str, value: impl ToString) -> Self {
        self.query.push((name, value.to_string()));
        self
    }

    /// Adds a query parameter if there is a value.
    #[must_use]
    pub fn maybe(self, name: &'static str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Sets a JSON body, omitting top-level `null` fields.
    #[must_use]
    pub fn json(mut self, body: &impl Serialize) -> Self {
        let mut body = serde_json::to_value(body).expect("wire types have only text keys");
        if let Value::Object(fields) = &mut body {
            fields.retain(|_, value| !value.is_null());
        }
        self.body = body.to_string().into();
        self
    }

    /// Sets a raw body.
    #[must_use]
    pub fn bytes(mut self, body: Vec<u8>) -> Self {
        self.body = body.into();
        self
    }

    /// Sets the idempotency key. By default, each mutating request gets a random one.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Allows the server this much time on top of the client's timeout.
    #[must_use]
    pub const fn extra_timeout(mut self, extra_timeout: Duration) -> Self {
        self.extra_timeout = extra_timeout;
        self
    }

    /// Like [`Self::json`], but keeps `null` fields and the spelling of numbers.
    #[must_use]
    pub fn exact_json(self, body: &impl Serialize) -> Self {
        self.bytes(serde_json::to_vec(body).expect("wire types have only text keys"))
    }

    /// Makes the request a long poll of at most `wait`.
    #[must_use]
    pub fn waiting(self, wait: Duration) -> Self {
        self.query("wait", format!("{}ms", wait.as_millis()))
            .extra_timeout(wait)
    }

    #[doc(hidden)]
    pub fn call(self) -> Call {
        let route = Route::of(self.op);
        let mut parts = self.path.iter();
        let mut target = Target::new("");
        for segment in route.path.split('/').skip(1) {
            target = match segment.strip_prefix('{') {
                Some(name) => target.push(parts.next().map_or(name, String::as_str)),
                None => target.push(segment),
            };
        }
        for (name, value) in &self.query {
            target = target.query(name, value);
        }
        let mut call = match route.method {
            prism_api::Method::Get => Call::get(target),
            prism_api::Method::Post => Call::post(target),
            prism_api::Method::Put => Call::change(Method::PUT, target),
            prism_api::Method::Delete => Call::change(Method::DELETE, target),
        };
        if !self.body.is_empty() {
            call = call.raw(
                self.body,
                match route.request {
                    prism_api::Payload::Raw => "application/octet-stream",
                    _ => "application/json",
                },
            );
        }
        call.with_key(self.key).extra_timeout(self.extra_timeout)
    }
}

impl Client {
    /// Downloads a file, starting at byte `offset`.
    pub async fn download(&self, request: RawRequest, offset: u64) -> Result<crate::ByteStream> {
        let mut call = request.call();
        call.headers
            .extend((offset > 0).then(|| ("range", format!("bytes={offset}-"))));
        Ok(crate::ByteStream::new(self.clone(), self.send(call).await?))
    }

    /// Sends a request and returns the JSON response unchanged, or `null` if it is empty.
    pub async fn request(&self, request: RawRequest) -> Result<Value> {
        self.request_with(request, |text| serde_json::from_str(text))
            .await
    }

    /// Sends a request and parses the response with `parse`. Use this for numbers that exceed the
    /// 64 bits of a [`Value`].
    pub async fn request_with<T>(
        &self,
        request: RawRequest,
        parse: impl FnOnce(&str) -> serde_json::Result<T>,
    ) -> Result<T> {
        let bytes = self.bytes(request.call()).await?;
        let text = match bytes.is_empty() {
            true => "null".into(),
            false => String::from_utf8_lossy(&bytes),
        };
        parse(&text).map_err(|e| self.protocol(format!("cannot parse the response: {e}")))
    }
}
