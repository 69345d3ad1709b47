//! Encodes JSON-RPC responses, and keeps slow ones alive.

use std::convert::Infallible;
use std::time::Duration;

use a2a::{JsonRpcId, JsonRpcResponse};
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use prism_api::agent::Json;
use serde_json::Value;
use tokio::time::timeout;

use crate::error::{RpcError, RpcResult};
use crate::updates::TaskUpdates;

/// The official Python client gives up after 5 s of silence by default.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
const JSON: &str = "application/json";

/// The outcome of an operation that was accepted.
pub(crate) enum RpcReply {
    Ready(Value),
    /// A result that can take as long as a task.
    Pending(BoxFuture<'static, RpcResult<Value>>),
    Stream(Box<TaskUpdates>),
}

impl RpcReply {
    pub async fn respond(self, id: JsonRpcId) -> Response {
        match self {
            Self::Ready(result) => complete(id, Ok(result)),
            Self::Pending(mut result) => match timeout(KEEPALIVE_INTERVAL, &mut result).await {
                Ok(result) => complete(id, result),
                Err(_) => {
                    // Whitespace in front of a JSON document does not change it.
                    let body = result.map(|result| encode(id, result)).into_stream();
                    let body = stream::iter([" ".to_owned()]).chain(body);
                    kept_alive(JSON, " ", body.boxed())
                }
            },
            Self::Stream(updates) => {
                kept_alive("text/event-stream", ": alive\n\n", events(id, updates))
            }
        }
    }
}

pub(crate) fn failure(id: JsonRpcId, error: RpcError) -> Response {
    complete(id, Err(error))
}

fn complete(id: JsonRpcId, result: RpcResult<Value>) -> Response {
    let status = result.as_ref().err().map_or(StatusCode::OK, |it| it.status);
    let headers = [(CONTENT_TYPE, JSON), (CACHE_CONTROL, "no-store")];
    let mut response = (status, headers, encode(id, result)).into_response();
    let (name, advice) = match status {
        StatusCode::UNAUTHORIZED => (WWW_AUTHENTICATE, "Bearer"),
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => (RETRY_AFTER, "1"),
        _ => return response,
    };
    let advice = HeaderValue::from_static(advice);
    response.headers_mut().insert(name, advice);
    response
}

fn encode(id: JsonRpcId, result: RpcResult<Value>) -> String {
    let response = match result {
        Ok(result) => JsonRpcResponse::success(id, result),
        Err(error) => JsonRpcResponse::error(id, error.error.to_jsonrpc_error()),
    };
    Json::of(&response).into_string()
}

/// An error is the last event of its stream.
fn events(id: JsonRpcId, updates: Box<TaskUpdates>) -> BoxStream<'static, String> {
    let results = stream::try_unfold(updates, |mut updates| async move {
        let event = updates.next_event().await?;
        RpcResult::Ok(event.map(|event| (serde_json::json!(event), updates)))
    });
    let events = results.map(move |result| format!("data: {}\n\n", encode(id.clone(), result)));
    events.boxed()
}

fn kept_alive(
    media_type: &'static str,
    filler: &'static str,
    chunks: BoxStream<'static, String>,
) -> Response {
    let chunks = stream::unfold(chunks, move |mut chunks| async move {
        let chunk = timeout(KEEPALIVE_INTERVAL, chunks.next()).await;
        let chunk = chunk.unwrap_or_else(|_| Some(filler.to_owned()))?;
        Some((Ok::<_, Infallible>(chunk), chunks))
    });
    let headers = [
        ("content-type", media_type),
        ("cache-control", "no-store"),
        ("x-accel-buffering", "no"),
    ];
    (headers, Body::from_stream(chunks)).into_response()
}
