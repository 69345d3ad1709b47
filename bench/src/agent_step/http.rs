//! Sends plain JSON requests, without retries or idempotency keys.

use anyhow::{Context, Result, ensure};
use http_body_util::BodyExt;
use hyper::http::request::Builder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;

use super::TIMEOUT;

pub struct JsonClient(Client<HttpConnector, String>);

impl JsonClient {
    pub fn new() -> Self {
        Self(Client::builder(TokioExecutor::new()).build_http())
    }

    pub async fn send(&self, request: Builder, body: Option<Value>) -> Result<Value> {
        let request = request
            .header("accept", "application/json")
            .header("content-type", "application/json")
            .body(body.as_ref().map(Value::to_string).unwrap_or_default())?;
        let url = request.uri().clone();
        let exchange = async {
            let (head, body) = self.0.request(request).await?.into_parts();
            anyhow::Ok((head.status, body.collect().await?.to_bytes()))
        };
        let (status, body) = tokio::time::timeout(TIMEOUT, exchange)
            .await
            .with_context(|| format!("{url} did not answer"))??;
        ensure!(
            status.is_success(),
            "{url} returned {status}: {}",
            String::from_utf8_lossy(&body)
        );
        Ok(serde_json::from_slice(&body)?)
    }
}
