//! Encodes server-sent events.

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use futures::StreamExt;
use prism_types::Reason;
use serde::Serialize;

use crate::handler::accept::EVENTS;
use crate::handler::api_error::ApiError;
use crate::handler::response;

/// An event whose data is a line of JSON, with its end. Without a name it goes to a page's `onmessage`.
pub(crate) fn of_line(id: &str, name: &str, line: &[u8]) -> Bytes {
    let field = |field: &str, value: &str| match value {
        "" => String::new(),
        _ => format!("{field}: {value}\n"),
    };
    let mut event = format!("{}{}data: ", field("id", id), field("event", name)).into_bytes();
    // In JSON these are white space; here they would end the field.
    event.extend(line.iter().filter(|byte| !b"\r\n".contains(byte)));
    event.extend(b"\n\n");
    event.into()
}

pub(crate) fn event(id: &str, name: &str, data: &impl Serialize) -> Bytes {
    of_line(id, name, &response::line(data))
}

/// Says from where a client is to go on that has had no event yet, or none for long.
pub(crate) fn position(id: &str) -> Bytes {
    of_line(id, "position", b"{}")
}

/// Clients differ in what they make of the same stream.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Client {
    /// Gives a named event to the listeners of that name only, and an unnamed one to `onmessage` only; gives up at any status but 200.
    EventSource,
    /// Hands a block without data over as an event.
    Httpx,
    #[default]
    Other,
}

impl Client {
    pub(crate) fn of(headers: &axum::http::HeaderMap) -> Self {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let is_javascript = header("sec-fetch-mode").is_some()
            || header("user-agent").is_none_or(|name| name.starts_with("Mozilla/"));
        match (
            header("accept"),
            header("cache-control"),
            header("user-agent"),
        ) {
            (Some(EVENTS), Some("no-cache"), _) if is_javascript => Self::EventSource,
            (_, _, Some(name)) if name.starts_with("python-httpx") => Self::Httpx,
            _ => Self::Other,
        }
    }
}

/// A refusal that will pass, as a stream that breaks at once.
pub(crate) async fn try_again(refusal: Response<Body>) -> Response<Body> {
    let why = axum::body::to_bytes(refusal.into_body(), 1 << 20)
        .await
        .unwrap_or_default();
    response::with_type(EVENTS, of_line("", "broken", &why))
}

pub(crate) fn foreign_id() -> ApiError {
    ApiError::invalid("Last-Event-ID is not valid for this stream; start again without it")
        .detail("field", "last_event_id")
}

pub(crate) fn expired(why: &str) -> ApiError {
    ApiError::new(
        Reason::Expired,
        format!("cannot resume the stream: {why}; start again without Last-Event-ID"),
    )
}

/// Has an answer say why it breaks off, in an event `broken`.
pub(crate) fn with_last_words(answer: Response<Body>) -> Response<Body> {
    answer.map(|body| {
        let pieces = body.into_data_stream().flat_map(|piece| {
            let why = piece.as_ref().err().map(|why| {
                Ok(event(
                    "",
                    "broken",
                    &serde_json::json!({"message": why.to_string()}),
                ))
            });
            futures::stream::iter(why.into_iter().chain([piece]))
        });
        Body::from_stream(pieces)
    })
}
