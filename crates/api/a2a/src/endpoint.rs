//! The HTTP endpoint at `/a2a/NAMESPACE/TYPE`.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use a2a::JsonRpcId;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::{ALLOW, AUTHORIZATION};
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use http_body_util::LengthLimitError;
use prism_frontend::{ApiConnection, Frontend};
use tokio::time::timeout;

use crate::address::{ServerAddress, TypeResource};
use crate::client::TaskClient;
use crate::error::{RpcError, RpcResult};
use crate::response::failure;
use crate::{card, operations, request};

const REQUEST_MAX: usize = 4 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates the `/a2a` endpoints. Cards advertise `public_url`, or else the address of the request.
pub fn frontend(public_url: Option<String>) -> Arc<dyn Frontend> {
    Arc::new(A2aFrontend(ServerAddress::new(public_url.as_deref())))
}

#[derive(Debug)]
struct A2aFrontend(ServerAddress);

impl Frontend for A2aFrontend {
    fn handles(&self, path: &str) -> bool {
        self.0.below_prefix(path).is_some()
    }

    fn serve(
        &self,
        request: Request<Body>,
        api: ApiConnection,
        tls: bool,
    ) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            let response = self.route(request, api, tls).await;
            response.unwrap_or_else(|error| failure(JsonRpcId::Null, error))
        })
    }
}

impl A2aFrontend {
    async fn route(
        &self,
        request: Request<Body>,
        api: ApiConnection,
        tls: bool,
    ) -> RpcResult<Response> {
        let (head, body) = request.into_parts();
        let Some((address, resource)) = self.0.resolve(head.uri.path()) else {
            let why = "an agent is at /a2a/NAMESPACE/TYPE, and its card at /a2a/NAMESPACE/TYPE/.well-known/agent-card.json";
            return Err(RpcError::refused(StatusCode::NOT_FOUND, why));
        };
        match resource {
            TypeResource::Card if [Method::GET, Method::HEAD].contains(&head.method) => {
                let url = self.0.endpoint(&address, &head, tls).ok_or_else(|| {
                    RpcError::refused(StatusCode::BAD_REQUEST, "the Host header is not valid")
                })?;
                let found = TaskClient::new(api, address, None).card().await?;
                card::respond(&found, url, &head.headers)
            }
            TypeResource::Endpoint if head.method == Method::POST => {
                let token = head.headers.get(AUTHORIZATION).cloned();
                call(TaskClient::new(api, address, token), &head, body).await
            }
            TypeResource::Card => Ok(wrong_method("GET, HEAD", "get the card with GET")),
            TypeResource::Endpoint => Ok(wrong_method(
                "POST",
                "send JSON-RPC requests with POST; the card is at .well-known/agent-card.json below this URL",
            )),
        }
    }
}

fn wrong_method(allowed: &'static str, advice: &str) -> Response {
    let error = RpcError::refused(StatusCode::METHOD_NOT_ALLOWED, advice);
    ([(ALLOW, allowed)], failure(JsonRpcId::Null, error)).into_response()
}

async fn call(client: TaskClient, head: &Parts, body: Body) -> RpcResult<Response> {
    // Authenticating first keeps anonymous bodies out of memory.
    client.authenticate().await?;
    let (id, request) = request::decode(head, &read_body(body).await?);
    let reply = async { operations::perform(client, request?).await };
    Ok(match reply.await {
        Ok(reply) => reply.respond(id).await,
        Err(error) => failure(id, error),
    })
}

async fn read_body(body: Body) -> RpcResult<Bytes> {
    let (status, why) = match timeout(UPLOAD_TIMEOUT, to_bytes(body, REQUEST_MAX)).await {
        Ok(Ok(bytes)) => return Ok(bytes),
        Ok(Err(error)) if error.source().is_some_and(|it| it.is::<LengthLimitError>()) => (
            StatusCode::PAYLOAD_TOO_LARGE,
            "the request exceeds 4 MiB; send large files by URL",
        ),
        Ok(Err(_)) => (StatusCode::BAD_REQUEST, "the request was interrupted"),
        Err(_) => (
            StatusCode::REQUEST_TIMEOUT,
            "the request did not arrive within 120 s",
        ),
    };
    Err(RpcError::refused(status, why))
}
