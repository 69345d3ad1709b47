//! Sends the tools' requests to the gateway in the same process.

use axum::body::{Body, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Request};
use axum::response::Response;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prism_api::{BODY_MAX, ErrorBody, Route};
use prism_frontend::ApiConnection;

use crate::error::ToolResult;
use crate::{ApiCall, ApiResponse, NativeApi, ToolError};

pub(super) struct InProcessApi {
    pub connection: ApiConnection,
    pub authorization: Option<HeaderValue>,
}

impl InProcessApi {
    pub(super) async fn exchange(&self, call: ApiCall) -> Result<Response, axum::http::Error> {
        let mut request = Request::builder()
            .method(Route::of(call.op).method.as_str())
            .uri(target(&call));
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if let Some(key) = call.key {
            request = request.header("idempotency-key", key);
        }
        let request = request.body(Body::from(call.body))?;
        Ok(self.connection.send(request).await)
    }
}

impl NativeApi for InProcessApi {
    fn send(&self, call: ApiCall) -> BoxFuture<'_, ToolResult<ApiResponse>> {
        Box::pin(async move {
            let response = self.exchange(call).await;
            let response = response.map_err(|error| {
                ToolError::new(format!(
                    "an argument is too long or has invalid characters: {error}"
                ))
            })?;
            let (head, body) = response.into_parts();
            if !head.status.is_success() {
                let bytes = to_bytes(body, BODY_MAX).await.unwrap_or_default();
                return Err(match serde_json::from_slice::<ErrorBody>(&bytes) {
                    Ok(error) => ToolError::from(error),
                    Err(_) => ToolError::new(format!("the API returned {}", head.status)),
                });
            }
            Ok(ApiResponse {
                offset: head
                    .headers
                    .get("x-offset")
                    .and_then(|value| value.to_str().ok()?.parse().ok()),
                body: Box::pin(body.into_data_stream().map_err(ToolError::new)),
            })
        })
    }
}

fn target(call: &ApiCall) -> String {
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let route = Route::of(call.op);
    let mut target = route.path.to_owned();
    for (name, value) in route.path_params().zip(&call.path) {
        target = target.replace(&format!("{{{name}}}"), &encode(value));
    }
    for (index, (name, value)) in call.query.iter().enumerate() {
        let separator = if index == 0 { '?' } else { '&' };
        target.push_str(&format!("{separator}{name}={}", encode(value)));
    }
    target
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_cannot_change_the_route_or_add_parameters() {
        let call = ApiCall::new(prism_api::Op::ExecGet, &["../{exec}", "a?b"]).query("wait", "1&x");
        assert_eq!(
            target(&call),
            "/api/v1/sandboxes/%2E%2E%2F%7Bexec%7D/execs/a%3Fb?wait=1%26x"
        );
    }
}
