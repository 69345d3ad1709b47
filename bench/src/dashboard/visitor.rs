//! An HTTP client that is logged in to the dashboard.

use anyhow::{Context, Result, ensure};
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

pub struct Visitor {
    client: Client<HttpConnector, String>,
    origin: String,
    cookies: String,
}

impl Visitor {
    pub async fn log_in(origin: &str, token: &str) -> Result<Self> {
        let client: Client<HttpConnector, String> =
            Client::builder(TokioExecutor::new()).build_http();
        let request = Request::post(format!("{origin}/ui/login"))
            .header("origin", origin)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(format!("token={token}"))?;
        let response = client.request(request).await?;
        ensure!(
            response.status().is_redirection(),
            "the login returned {}",
            response.status()
        );
        let headers = response.headers().get_all("set-cookie");
        let cookies: Vec<&str> = headers
            .iter()
            .filter_map(|value| value.to_str().ok()?.split(';').next())
            .collect();
        Ok(Self {
            client,
            origin: origin.to_owned(),
            cookies: cookies.join("; "),
        })
    }

    async fn get(&self, path: &str, accept: &str) -> Result<Incoming> {
        let request = Request::get(format!("{}{path}", self.origin))
            .header("accept", accept)
            .header("cookie", self.cookies.as_str())
            .body(String::new())?;
        let response = self.client.request(request).await?;
        ensure!(
            response.status().is_success(),
            "{path} returned {}",
            response.status()
        );
        Ok(response.into_body())
    }

    /// Fetches a page and returns its uncompressed size in bytes.
    pub async fn page(&self, path: &str) -> Result<usize> {
        let body = self.get(path, "text/html").await?;
        Ok(body.collect().await?.to_bytes().len())
    }

    /// Reads the change stream until `end`, fetching `refresh` after each notice. Returns the number
    /// of notices.
    pub async fn follow(&self, end: tokio::time::Instant, refresh: Option<&str>) -> Result<usize> {
        let mut stream = self.get("/ui/live", "text/event-stream").await?;
        let mut notices = 0;
        while let Ok(frame) = tokio::time::timeout_at(end, stream.frame()).await {
            let data = frame
                .context("the change stream ended")??
                .into_data()
                .unwrap_or_default();
            notices += String::from_utf8_lossy(&data)
                .matches("event: change")
                .count();
            if tokio::time::Instant::now() >= end {
                break;
            }
            if let Some(path) = refresh {
                self.page(path).await?;
            }
        }
        Ok(notices)
    }
}
