//! The per-request context, and the client for the native API.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::FromRequestParts;
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use axum::http::request::{Builder, Parts};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prism_frontend::ApiConnection;
use prism_types::TimeMs;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Config;
use crate::error::{Error, Result};

const JSON_BYTES_MAX: usize = 4 << 20;
const JSON_TIMEOUT: Duration = Duration::from_secs(30);

/// The sandbox and port that a request's host name or headers select.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) sandbox: String,
    pub(crate) port: u16,
}

/// The facts that the router knows about a request. Extracting it authenticates nothing.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) config: Arc<Config>,
    /// Has no credentials.
    pub(crate) connection: ApiConnection,
    pub(crate) target: Option<Target>,
    /// The address by which the client reached this API, such as `http://127.0.0.1:7700/e2b`.
    pub(crate) base_url: String,
}

impl Context {
    pub(crate) fn of(parts: &Parts) -> Result<Self> {
        let context = parts.extensions.get::<Self>().cloned();
        context.ok_or_else(|| Error::internal("the request has no context"))
    }
}

impl<S: Sync> FromRequestParts<S> for Context {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        Self::of(parts)
    }
}

/// Sends native API requests with one client's credential. Paths omit `/api/v1`.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    pub(crate) connection: ApiConnection,
    pub(crate) authorization: Option<HeaderValue>,
}

impl Api {
    /// Returns the streamed response, or an error unless its status is 2xx.
    pub(crate) async fn send(&self, mut head: Builder, body: Body) -> Result<Response> {
        if let Some(value) = &self.authorization {
            head = head.header(AUTHORIZATION, value);
        }
        // A follower decides by these headers whether to buffer a body before forwarding it.
        if head.headers_ref().is_some_and(|headers| {
            !headers.contains_key(CONTENT_LENGTH) && !headers.contains_key(TRANSFER_ENCODING)
        }) {
            head = match body.size_hint().exact() {
                Some(length) => head.header(CONTENT_LENGTH, length),
                None => head.header(TRANSFER_ENCODING, "chunked"),
            };
        }
        let request = head
            .body(body)
            .map_err(|error| Error::invalid(format!("invalid request: {error}")))?;
        let response = self.connection.send(request).await;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => Err(Error::from_native(status, decode(response).await?)),
        }
    }

    /// Sends `body` as JSON. `()` sends no body, and also decodes an empty response.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        head: Builder,
        body: &(impl Serialize + Sync),
    ) -> Result<T> {
        decode(self.send_json(head, body).await?).await
    }

    pub(crate) async fn send_json(
        &self,
        head: Builder,
        body: &(impl Serialize + Sync),
    ) -> Result<Response> {
        let json = serde_json::to_vec(body).map_err(Error::internal)?;
        if json == b"null" {
            return self.send(head, Body::empty()).await;
        }
        let head = head.header(CONTENT_TYPE, "application/json");
        self.send(head, json.into()).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T> {
        self.call(request(Method::GET, path, query), &()).await
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
        body: &(impl Serialize + Sync),
    ) -> Result<T> {
        self.call(request(Method::POST, path, query), body).await
    }

    /// Writes all of `data` to the channel at `path`.
    pub(crate) async fn write_channel(
        &self,
        path: &str,
        mut data: bytes::Bytes,
        query: &[(&str, &str)],
    ) -> Result<()> {
        loop {
            let head =
                request(Method::POST, path, query).header(CONTENT_TYPE, "application/octet-stream");
            let taken: prism_api::ChannelTaken =
                decode(self.send(head, data.clone().into()).await?).await?;
            match usize::try_from(taken.bytes) {
                Ok(taken) if taken < data.len() => data = data.slice(taken..),
                _ => return Ok(()),
            }
        }
    }

    pub(crate) async fn delete(&self, path: &str, query: &[(&str, &str)]) -> Result<()> {
        self.send(request(Method::DELETE, path, query), Body::empty())
            .await
            .map(drop)
    }
}

/// Starts a native request. Parameters with empty values are omitted.
pub(crate) fn request(method: Method, path: &str, query: &[(&str, &str)]) -> Builder {
    ApiConnection::request(method, path, query)
}

/// Escapes a client's text for use as one segment of a native path.
pub(crate) fn segment(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Decodes a native JSON response. An empty body is `null`.
pub(crate) async fn decode<T: DeserializeOwned>(response: Response) -> Result<T> {
    let body = to_bytes(response.into_body(), prism_api::BODY_MAX_LARGE)
        .await
        .map_err(Error::internal)?;
    let json: &[u8] = if body.is_empty() { b"null" } else { &body };
    serde_json::from_slice(json).map_err(Error::internal)
}

/// Reads a client's JSON body, bounded in size and time. An empty body is `{}`.
pub(crate) async fn read_json<T: DeserializeOwned>(body: Body) -> Result<T> {
    let body = tokio::time::timeout(JSON_TIMEOUT, to_bytes(body, JSON_BYTES_MAX))
        .await
        .map_err(|_| {
            Error::new(
                StatusCode::REQUEST_TIMEOUT,
                "timed out reading the request body",
            )
        })?
        .map_err(|error| {
            Error::invalid(format!(
                "cannot read the request body (at most {JSON_BYTES_MAX} bytes): {error}"
            ))
        })?;
    let json: &[u8] = if body.is_empty() { b"{}" } else { &body };
    serde_json::from_slice(json)
        .map_err(|error| Error::invalid(format!("invalid request body: {error}")))
}

/// The first value of a client's query parameter.
pub(crate) fn query_param(uri: &Uri, name: &str) -> Option<String> {
    let mut pairs = url::form_urlencoded::parse(uri.query()?.as_bytes());
    pairs
        .find(|(key, _)| key == name)
        .map(|(_, value)| value.into_owned())
}

pub(crate) fn json_response(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_vec(body) {
        Ok(json) => (status, [(CONTENT_TYPE, "application/json")], json).into_response(),
        Err(error) => Error::internal(error).into_response(),
    }
}

pub(crate) fn rfc3339(time: TimeMs) -> String {
    let millis = i64::try_from(time.0).unwrap_or(i64::MAX);
    format!(
        "{:.3}",
        jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX)
    )
}

pub(crate) fn parse_param<T: std::str::FromStr>(uri: &Uri, name: &str) -> Result<Option<T>> {
    let value = query_param(uri, name).map(|text| text.parse()).transpose();
    value.map_err(|_| Error::invalid(format!("query parameter {name} is invalid")))
}

/// The value of a header, unless it is empty or not ASCII.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers
        .get(name)?
        .to_str()
        .ok()
        .filter(|value| !value.is_empty())
}

pub(crate) fn with_idempotency_key(head: Builder, key: Option<&str>) -> Builder {
    match key {
        Some(key) => head.header("idempotency-key", key),
        None => head,
    }
}
