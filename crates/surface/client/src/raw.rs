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

/// A question: which operation, about what, with which body.
#[derive(Clone, Debug)]
pub struct RawRequest {
    op: Op,
    path: Vec<String>,
    query: Vec<(&'static str, String)>,
    body: Bytes,
    key: Option<String>,
    patience: Duration,
}

impl RawRequest {
    /// A question without anything.
    pub const fn new(op: Op) -> Self {
        Self {
            op,
            path: Vec::new(),
            query: Vec::new(),
            body: Bytes::new(),
            key: None,
            patience: Duration::ZERO,
        }
    }

    /// Which operation it is.
    pub const fn op(&self) -> Op {
        self.op
    }

    /// Whether it has this query parameter.
    pub fn has(&self, name: &str) -> bool {
        self.query.iter().any(|(n, _)| *n == name)
    }

    /// What stands for the next `{name}` of its path, not escaped.
    #[must_use]
    pub fn at(mut self, part: impl Into<String>) -> Self {
        self.path.push(part.into());
        self
    }

    /// Whether a name in its path is empty.
    pub fn has_empty_name(&self) -> bool {
        self.path.iter().any(String::is_empty)
    }

    /// With a query parameter, not escaped.
    #[must_use]
    pub fn query(mut self, name: &'static str, value: impl ToString) -> Self {
        self.query.push((name, value.to_string()));
        self
    }

    /// With a query parameter, if there is a value.
    #[must_use]
    pub fn maybe(self, name: &'static str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// With a JSON body; fields that are `null` are left out.
    #[must_use]
    pub fn json(mut self, body: &impl Serialize) -> Self {
        let mut body = serde_json::to_value(body).expect("wire types have only text keys");
        if let Value::Object(fields) = &mut body {
            fields.retain(|_, value| !value.is_null());
        }
        self.body = body.to_string().into();
        self
    }

    /// With a body of bytes.
    #[must_use]
    pub fn bytes(mut self, body: Vec<u8>) -> Self {
        self.body = body.into();
        self
    }

    /// Under this idempotency key; one is made for every change that has none.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// The server may think so much longer than the client's timeout.
    #[must_use]
    pub const fn patient(mut self, patience: Duration) -> Self {
        self.patience = patience;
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
            .patient(wait)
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
        call.keyed(self.key).patient(self.patience)
    }
}

impl Client {
    /// Asks for a file from an offset on.
    ///
    /// # Errors
    /// As [`Client::ask`].
    pub async fn download(&self, ask: RawRequest, offset: u64) -> Result<crate::ByteStream> {
        let mut call = ask.call();
        call.headers
            .extend((offset > 0).then(|| ("range", format!("bytes={offset}-"))));
        Ok(crate::ByteStream::new(self.clone(), self.send(call).await?))
    }

    /// Asks, and answers with the JSON as it came; `null` for an empty answer.
    ///
    /// # Errors
    /// As the server says, or when it cannot be reached.
    pub async fn ask(&self, ask: RawRequest) -> Result<Value> {
        self.ask_with(ask, |text| serde_json::from_str(text)).await
    }

    /// The same, read by `read`: a [`Value`] holds numbers of 64 bits only.
    ///
    /// # Errors
    /// As [`Client::ask`].
    pub async fn ask_with<T>(
        &self,
        ask: RawRequest,
        read: impl FnOnce(&str) -> serde_json::Result<T>,
    ) -> Result<T> {
        let bytes = self.bytes(ask.call()).await?;
        let text = match bytes.is_empty() {
            true => "null".into(),
            false => String::from_utf8_lossy(&bytes),
        };
        read(&text).map_err(|e| self.protocol(format!("cannot parse the response: {e}")))
    }
}
