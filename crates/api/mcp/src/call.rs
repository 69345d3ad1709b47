//! One tool call: its validated arguments, its deadline and its API requests.

use std::sync::Arc;
use std::time::Duration;

use prism_api::{ApiRequest, ApiTransport, Op, ResponseFuture, routes};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::api::NativeApi;
use crate::error::{ToolError, ToolResult};
use crate::excerpt::Excerpt;
use crate::parameter::ValueType::{Count, Name};
use crate::parameter::{Parameter, optional};

/// Many clients abandon a call after 60 s, even if it reports progress.
const DEADLINE: Duration = Duration::from_secs(55);
const WAIT_SECONDS_MAX: u64 = 45;
pub(crate) const WAIT_SECONDS_DEFAULT: u64 = 30;
const RESPONSE_MAX: usize = 8 << 20;

pub(crate) const NAMESPACE: Parameter =
    optional("namespace", Name, "Namespace, if not the default");
pub(crate) const WAIT: Parameter = optional(
    "wait_seconds",
    Count,
    "Longest wait before the current state is returned; the work continues. Default 30, at most 45",
);
pub(crate) const KEY: Parameter = optional(
    "idempotency_key",
    Name,
    "A unique string. Repeating the call with the same key does not start the work again",
);

pub(crate) struct ToolCall {
    api: Arc<dyn NativeApi>,
    pub arguments: Value,
    started: Instant,
}

impl ToolCall {
    pub(crate) fn new(api: Arc<dyn NativeApi>, arguments: Value) -> Self {
        Self {
            api,
            arguments,
            started: Instant::now(),
        }
    }

    /// Returns a required string argument.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_default()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<&str> {
        self.arguments[name].as_str()
    }

    pub(crate) fn count(&self, name: &str) -> Option<u64> {
        self.arguments[name].as_u64()
    }

    /// Returns the namespace that the call or the user has selected.
    pub(crate) fn namespace(&self) -> Option<&str> {
        let in_spec = self.arguments["spec"]["namespace"].as_str();
        self.optional("namespace")
            .or(in_spec)
            .or(self.api.namespace())
    }

    /// Returns the token's namespace, unless the call selects one. Older servers do not imply it.
    pub(crate) async fn implied_namespace(&self) -> ToolResult<Option<String>> {
        if self.namespace().is_some() {
            return Ok(None);
        }
        let caller = routes::CallerGet.call(self).await?;
        Ok(caller
            .namespaces
            .map(|all| prism_types::implied_namespace(&all).to_owned())
            // Selecting `default` would conflict with a namespace in the spec.
            .filter(|name| name != "default"))
    }

    /// Returns the unused part of `wait_seconds`, as a `wait` query parameter.
    pub(crate) fn remaining_wait(&self) -> Option<String> {
        self.remaining_wait_or(WAIT_SECONDS_DEFAULT)
    }

    /// Like [`Self::remaining_wait`], for a tool with another default.
    pub(crate) fn remaining_wait_or(&self, default_seconds: u64) -> Option<String> {
        let seconds = self.count("wait_seconds").unwrap_or(default_seconds);
        let total = Duration::from_secs(seconds.min(WAIT_SECONDS_MAX));
        let left = total.saturating_sub(self.started.elapsed()).as_millis();
        (left > 0).then(|| format!("{left}ms"))
    }

    /// Returns a response for the model, including fields that this release does not know.
    pub(crate) async fn json<B, R>(&self, request: ApiRequest<B, R>) -> ToolResult {
        request.returning().call(self).await
    }

    /// Sends a request with the call's namespace and key, and reads up to `limit` bytes.
    pub(crate) async fn read(
        &self,
        request: ApiRequest,
        offset: Option<u64>,
        limit: usize,
    ) -> ToolResult<Excerpt> {
        let is_scoped = request.route().has_param("namespace");
        let namespace = self.namespace().filter(|_| is_scoped);
        let mut request = request
            .maybe("namespace", namespace)
            .maybe("offset", offset);
        // A cell's key belongs to the request that starts its command, and a task's is in its body.
        let takes_key = ![Op::ExecInput, Op::AgentTaskCreate].contains(&request.route().op);
        if request.route().is_mutating() && takes_key {
            request.key = self.optional("idempotency_key").map(str::to_owned);
        }
        let exchange = async {
            let response = self.api.send(request).await?;
            response.read(offset.unwrap_or(0), limit).await
        };
        timeout_at(self.started + DEADLINE, exchange).await.map_err(|_| {
            ToolError::new("the cluster did not respond within 55 s; a change may still be applied, so check before repeating it")
        })?
    }
}

impl ApiTransport for ToolCall {
    type Error = ToolError;

    fn exchange(&self, request: ApiRequest) -> ResponseFuture<'_, ToolError> {
        Box::pin(async move {
            let body = self.read(request, None, RESPONSE_MAX).await?;
            if body.more {
                return Err(ToolError::new(
                    "the request succeeded, but its response exceeds 8 MiB; use a lower `limit`, or prismctl",
                ));
            }
            Ok(body.bytes)
        })
    }

    fn invalid_response(&self, error: serde_json::Error) -> ToolError {
        ToolError::new(format!("cannot parse the API response: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use serde_json::json;

    use super::*;
    use crate::ApiResponse;

    struct SilentApi;

    impl NativeApi for SilentApi {
        fn send(&self, _: ApiRequest) -> BoxFuture<'_, ToolResult<ApiResponse>> {
            Box::pin(std::future::pending())
        }
    }

    fn started_ago(seconds: u64) -> ToolCall {
        let mut call = ToolCall::new(Arc::new(SilentApi), json!({"wait_seconds": 3600}));
        call.started -= Duration::from_secs(seconds);
        call
    }

    #[test]
    fn a_long_wait_is_shortened() {
        assert!(started_ago(0).remaining_wait().is_some());
        assert_eq!(started_ago(45).remaining_wait(), None);
    }

    #[tokio::test]
    async fn a_call_fails_within_a_minute_if_the_cluster_is_silent() {
        let call = started_ago(59);
        let request = call.json(routes::JobList);
        let result = tokio::time::timeout(Duration::from_secs(1), request).await;
        assert!(result.unwrap().is_err());
    }
}
