//! Builds successful HTTP responses.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use axum::http::{Response, StatusCode};
use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::api_error::{ApiError, ApiResult};

/// Offset of the first byte of an answer that is a piece of output.
pub(crate) const X_OFFSET: HeaderName = HeaderName::from_static("x-offset");
/// Which attempt of a task an output is of.
pub(crate) const X_ATTEMPT: HeaderName = HeaderName::from_static("x-attempt");

/// Names the workload instance that an output or exec belongs to.
pub(crate) fn set_instance(response: &mut Response<Body>, id: prism_types::InstanceId) {
    let value = HeaderValue::from_str(&id.to_string()).expect("an ID is ASCII");
    response.headers_mut().insert("x-instance", value);
}

/// JSON with the status that the table says for success (the pipeline sets it).
pub(crate) fn json(value: &impl Serialize) -> ApiResult<Response<Body>> {
    let bytes = serde_json::to_vec(value).map_err(|e| {
        ApiError::new(
            prism_types::Reason::Internal,
            format!("cannot encode the response as JSON: {e}"),
        )
    })?;
    Ok(of("application/json", bytes))
}

/// A body of a type.
pub(crate) fn of(kind: &'static str, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Nothing: 204.
pub(crate) fn nothing() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// One line of JSON.
pub(crate) fn line(value: &impl Serialize) -> Bytes {
    one_line(serde_json::to_string(value).unwrap_or_default()).into()
}

/// JSON with its line end, and without the characters at which Python ends a line too.
pub(crate) fn one_line(mut json: String) -> String {
    for end in ['\u{85}', '\u{2028}', '\u{2029}'] {
        if json.contains(end) {
            json = json.replace(end, &format!("\\u{:04x}", u32::from(end)));
        }
    }
    json + "\n"
}

/// A page of items that are JSON already, and may have numbers that 64 bits do not hold.
pub(crate) fn page_of_texts(
    items: impl Iterator<Item = String>,
    next: Option<String>,
) -> ApiResult<Response<Body>> {
    let items = verbatim(items)?;
    json(&prism_api::Page { items, next })
}

/// Wraps JSON texts so that they are serialized unchanged.
pub(crate) fn verbatim(items: impl Iterator<Item = String>) -> ApiResult<Vec<Box<RawValue>>> {
    let items: Result<Vec<_>, _> = items.map(RawValue::from_string).collect();
    items.map_err(|why| ApiError::new(prism_types::Reason::Internal, why.to_string()))
}
