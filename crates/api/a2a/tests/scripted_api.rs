//! An API that gives prepared responses in order, and records the requests.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode, request};
use axum::response::IntoResponse;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prism_api::{ErrorBody, status_of};
use prism_frontend::{ApiConnection, ApiHandler};
use prism_types::{Reason, Rejection};
use serde_json::{Value, json};

pub const TOKEN: &str = "Bearer secret";

#[derive(Clone, Default)]
pub struct ScriptedApi {
    responses: Arc<Mutex<VecDeque<Response<Body>>>>,
    requests: Arc<Mutex<Vec<(String, Value)>>>,
    pub public_url: Option<String>,
}

impl ApiHandler for ScriptedApi {
    fn handle(
        &self,
        request: Request<Body>,
        _: Option<Arc<str>>,
    ) -> BoxFuture<'static, Response<Body>> {
        let api = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let token = head.headers.get("authorization");
            if !head.uri.path().ends_with("/card") && token.is_none_or(|it| it != TOKEN) {
                return refusal(Reason::Unauthenticated);
            }
            if head.uri.path() == "/api/v1/caller" {
                return ok(json!({}));
            }
            let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
            let body = serde_json::from_slice(&body).unwrap_or_default();
            api.requests.lock().push((head.uri.to_string(), body));
            let response = api.responses.lock().pop_front();
            response.unwrap_or_else(|| panic!("unexpected request for {}", head.uri))
        })
    }
}

impl ScriptedApi {
    pub fn new(responses: impl IntoIterator<Item = Response<Body>>) -> Self {
        let api = Self::default();
        api.responses.lock().extend(responses);
        api
    }

    /// The target and body of each request, without those that only check the token.
    pub fn requests(&self) -> Vec<(String, Value)> {
        self.requests.lock().clone()
    }

    pub async fn serve(&self, head: request::Builder, body: impl Into<Body>) -> Response<Body> {
        let request = head.body(body.into()).expect("the request is valid");
        let frontend = prism_a2a::frontend(self.public_url.clone());
        assert!(frontend.handles(request.uri().path()));
        let connection = ApiConnection::new(Arc::new(self.clone()));
        frontend.serve(request, connection, false).await
    }

    pub async fn post(&self, method: &str, params: Value) -> Response<Body> {
        self.serve(rpc_head("1.0"), rpc_body(method, params)).await
    }

    pub async fn call(&self, method: &str, params: Value) -> Value {
        json_of(self.post(method, params).await).await
    }

    /// Returns the JSON-RPC responses of a stream, once it has closed.
    pub async fn stream(&self, method: &str, params: Value) -> Vec<Value> {
        let response = self.post(method, params).await;
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        let text = text_of(response).await;
        let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
        data.map(|data| serde_json::from_str(data).expect("an event is JSON"))
            .collect()
    }
}

pub fn rpc_head(version: &str) -> request::Builder {
    Request::post("/a2a/team/desk")
        .header("authorization", TOKEN)
        .header("content-type", "application/json")
        .header("a2a-version", version)
}

pub fn rpc_body(method: &str, params: Value) -> String {
    json!({"jsonrpc": "2.0", "id": 7, "method": method, "params": params}).to_string()
}

pub async fn text_of(response: Response<Body>) -> String {
    let body = to_bytes(response.into_body(), usize::MAX).await;
    String::from_utf8_lossy(&body.expect("the body is whole")).into_owned()
}

pub async fn json_of(response: Response<Body>) -> Value {
    serde_json::from_str(&text_of(response).await).expect("the body is JSON")
}

pub fn ok(body: Value) -> Response<Body> {
    body.to_string().into_response()
}

pub fn refusal(reason: Reason) -> Response<Body> {
    let mut body = ErrorBody::new(&Rejection::new(reason, "refused"), "request-1");
    body.retryable = matches!(reason, Reason::NotLeader | Reason::Overloaded);
    let status = StatusCode::from_u16(status_of(reason)).expect("the status is valid");
    (status, json!(body).to_string()).into_response()
}

/// Returns `base` with the fields of `changes`.
pub fn with(mut base: Value, changes: Value) -> Value {
    for (name, value) in changes.as_object().into_iter().flatten() {
        base[name] = value.clone();
    }
    base
}

pub fn type_card(settings: Value) -> Value {
    let a2a = with(json!({"url": "", "raw": false, "files": []}), settings);
    json!({"name": "desk", "namespace": "team", "version": 3, "methods": {}, "a2a": a2a})
}

pub fn view(state: &str, changes: Value) -> Value {
    let view = json!({
        "id": "t1", "context": "c1", "agent": "desk/c1", "state": state,
        "updated": 1_800_000_000_250_u64, "note": "value:m1", "approvals": [],
    });
    with(view, changes)
}

/// The parameters of a send.
pub fn message(parts: Value, changes: Value) -> Value {
    let message = json!({"messageId": "m1", "role": "ROLE_USER", "parts": parts});
    json!({"message": with(message, changes)})
}

pub fn hello() -> Value {
    message(json!([{"text": "hello"}]), json!({}))
}
