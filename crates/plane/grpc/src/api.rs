//! Sends API requests on behalf of one gRPC call.

use std::time::{Duration, Instant};

use axum::body::{Body, to_bytes};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Builder;
use axum::http::{HeaderValue, Method};
use prism_frontend::ApiConnection;
use serde::de::DeserializeOwned;
use tonic::Status;

use crate::CALL_TIMEOUT;
use crate::error::{CallError, no_certificate};

/// Time that is left for the response to reach the client before its deadline.
const DEADLINE_MARGIN: Duration = Duration::from_millis(500);

pub(crate) struct ApiCaller {
    connection: ApiConnection,
    deadline: Instant,
    traceparent: Option<HeaderValue>,
}

impl ApiCaller {
    pub(crate) fn split<T>(call: tonic::Request<T>) -> Result<(Self, T), Status> {
        let (metadata, mut extensions, message) = call.into_parts();
        let connection = extensions
            .remove::<ApiConnection>()
            .ok_or_else(no_certificate)?;
        if metadata.contains_key("authorization") {
            return Err(Status::unauthenticated(
                "this service identifies callers by certificate only; remove the authorization metadata",
            ));
        }
        let timeout = metadata
            .get("grpc-timeout")
            .and_then(|value| parse_timeout(value.to_str().ok()?));
        let timeout = timeout.unwrap_or(CALL_TIMEOUT).min(CALL_TIMEOUT);
        let deadline = Instant::now() + timeout.saturating_sub(DEADLINE_MARGIN);
        Ok((
            Self {
                connection,
                deadline,
                traceparent: metadata.into_headers().remove("traceparent"),
            },
            message,
        ))
    }

    /// How long the call can still wait.
    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, CallError> {
        self.send(request(Method::GET, path, query), String::new())
            .await
    }

    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        mut head: Builder,
        json: String,
    ) -> Result<T, CallError> {
        if let Some(parent) = &self.traceparent {
            head = head.header("traceparent", parent.clone());
        }
        if !json.is_empty() {
            head = head
                .header(CONTENT_TYPE, "application/json")
                .header(CONTENT_LENGTH, json.len());
        }
        let request = head.body(Body::from(json)).map_err(|error| CallError {
            status: Status::invalid_argument(format!("invalid namespace or page_token: {error}")),
            cause: None,
        })?;
        let (head, body) = self.connection.send(request).await.into_parts();
        let body = to_bytes(body, prism_api::BODY_MAX_LARGE)
            .await
            .map_err(CallError::internal)?;
        if head.status.is_success() {
            return serde_json::from_slice(&body).map_err(CallError::internal);
        }
        let error = serde_json::from_slice(&body).map_err(CallError::internal)?;
        Err(CallError::new(head.status.as_u16(), error))
    }
}

/// Omits empty parameters, which is how Protobuf represents unset strings.
pub(crate) fn request(method: Method, path: &str, query: &[(&str, &str)]) -> Builder {
    ApiConnection::request(method, path, query)
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_add_query_parameters() {
        let head = request(
            Method::GET,
            "/workloads",
            &[("namespace", "a&b=c"), ("cursor", "")],
        );
        assert_eq!(head.uri_ref().unwrap().query(), Some("namespace=a%26b%3Dc"));
    }

    #[test]
    fn a_timeout_needs_a_count_and_a_unit() {
        assert_eq!(parse_timeout("1500m"), Some(Duration::from_millis(1_500)));
        for text in ["", "S", "15", "-1S", "1é"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }
}
