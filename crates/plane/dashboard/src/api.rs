//! Sends API requests on behalf of the logged-in user.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::http::request::Builder;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use prism_api::{Op, ROUTES, Route};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::urls::{segment, with_query};
use crate::{PageContext, PageError, PageResult};

/// Rows on one page of a table.
const PAGE_ROWS: u32 = 50;

/// An API request that is being built.
#[derive(Debug)]
#[must_use]
pub(crate) struct ApiCall {
    cx: PageContext,
    route: &'static Route,
    path: PageResult<String>,
    query: Vec<(String, String)>,
    head: Builder,
    body: PageResult<Body>,
}

impl PageContext {
    /// Starts a request, in the selected namespace if the route takes one.
    pub(crate) fn api(&self, op: Op, path_params: &[&str]) -> ApiCall {
        let route = ROUTES
            .iter()
            .find(|route| route.op == op)
            .expect("every operation has a route");
        ApiCall {
            cx: self.clone(),
            route,
            path: fill_path(route.path, path_params),
            query: Vec::new(),
            head: Request::builder().method(route.method.as_str()),
            body: Ok(Body::empty()),
        }
    }
}

impl ApiCall {
    /// Adds a query parameter. An empty value is omitted.
    pub(crate) fn query(mut self, name: &str, value: impl ToString) -> Self {
        self.query.push((name.to_owned(), value.to_string()));
        self
    }

    /// Copies query parameters from the page's address.
    pub(crate) fn forward(mut self, names: &[&str]) -> Self {
        let given = self.cx.location().query.iter();
        self.query.extend(
            given
                .filter(|(name, _)| names.contains(&name.as_str()))
                .cloned(),
        );
        self
    }

    /// Requests the current page of a table.
    pub(crate) fn paged(self) -> Self {
        self.query("limit", PAGE_ROWS).forward(&["cursor"])
    }

    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.head = self.head.header(name, value);
        self
    }

    pub(crate) fn json(self, body: &impl Serialize) -> Self {
        match serde_json::to_vec(body) {
            Ok(json) => self.bytes("application/json", json),
            Err(error) => Self {
                body: Err(PageError::internal(error)),
                ..self
            },
        }
    }

    pub(crate) fn bytes(self, content_type: &str, body: impl Into<Bytes>) -> Self {
        let body: Bytes = body.into();
        self.header("content-type", content_type)
            .header("content-length", &body.len().to_string())
            .stream(Body::from(body))
    }

    pub(crate) fn stream(mut self, body: Body) -> Self {
        self.body = Ok(body);
        self
    }

    fn uri(&self) -> PageResult<String> {
        let mut pairs: Vec<(&str, &str)> = self
            .query
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let takes_namespace = self
            .route
            .query
            .iter()
            .any(|param| param.name == "namespace");
        if takes_namespace && !pairs.iter().any(|(name, _)| *name == "namespace") {
            pairs.push(("namespace", self.cx.namespace().unwrap_or_default()));
        }
        Ok(with_query(self.path.clone()?, &pairs))
    }

    /// Returns a successful response without reading its body.
    pub(crate) async fn send(self) -> PageResult {
        let uri = self.uri()?;
        let request = self
            .head
            .uri(uri)
            .body(self.body?)
            .map_err(PageError::invalid)?;
        let connection = self
            .cx
            .connection()
            .ok_or_else(|| PageError::internal("there is no API connection"))?;
        let response = connection.send(request).await;
        self.cx.record_trace_id(response.headers());
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(PageError::from_api(status, &read_body(response).await?))
    }

    /// Returns the decoded JSON response.
    pub(crate) async fn fetch<T: DeserializeOwned>(self) -> PageResult<T> {
        // Boxed, because a page's future would otherwise hold several copies of each request.
        let response = Box::pin(self.send()).await?;
        serde_json::from_slice(&read_body(response).await?).map_err(unreadable)
    }

    /// Like [`Self::fetch`], but returns `None` for a forbidden, unknown or deleted resource.
    pub(crate) async fn optional<T: DeserializeOwned>(self) -> PageResult<Option<T>> {
        match self.fetch::<T>().await {
            Err(error) if matches!(error.status.as_u16(), 403 | 404 | 410) => Ok(None),
            result => result.map(Some),
        }
    }

    pub(crate) async fn download(self, file_name: &str) -> PageResult {
        Ok(attachment(file_name, self.send().await?.into_body()))
    }

    /// Relays server-sent events.
    pub(crate) async fn events(self) -> PageResult {
        const EVENTS: &str = "text/event-stream";
        let response = self.header("accept", EVENTS).send().await?;
        let headers = [("content-type", EVENTS), ("x-accel-buffering", "no")];
        Ok((response.status(), headers, response.into_body()).into_response())
    }
}

/// Sends a file that the browser saves and never renders in the dashboard's origin.
pub(crate) fn attachment(file_name: &str, body: Body) -> Response {
    let disposition = format!("attachment; filename*=UTF-8''{}", segment(file_name));
    let headers = [
        ("content-type", "application/octet-stream"),
        ("content-disposition", disposition.as_str()),
        ("content-security-policy", "default-src 'none'; sandbox"),
    ];
    (headers, body).into_response()
}

fn fill_path(pattern: &str, params: &[&str]) -> PageResult<String> {
    let mut params = params.iter();
    let segments = pattern.split('/').map(|part| {
        if !part.starts_with('{') {
            return Ok(part.to_owned());
        }
        match params.next().copied().unwrap_or_default() {
            "" | "." | ".." => Err(PageError::invalid("a name or ID is missing or invalid")),
            value => Ok(segment(value)),
        }
    });
    Ok(segments.collect::<PageResult<Vec<_>>>()?.join("/"))
}

pub(crate) async fn read_body(response: Response) -> PageResult<Bytes> {
    to_bytes(response.into_body(), prism_api::BODY_MAX_LARGE)
        .await
        .map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> PageError {
    PageError::internal(format!("cannot read the API's response: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_parameter_cannot_select_another_route() {
        let cx = PageContext::for_test("/");
        let uri = |id: &str| cx.api(Op::JobGet, &[id]).uri();
        assert_eq!(uri("a/logs?b").unwrap(), "/api/v1/jobs/a%2Flogs%3Fb");
        assert!(uri("").is_err());
        assert!(uri("..").is_err());
    }

    #[test]
    fn the_selected_namespace_is_a_default_for_routes_that_take_one() {
        let cx = PageContext::for_test("/?namespace=lab");
        let jobs = cx.api(Op::JobList, &[]);
        assert_eq!(jobs.uri().unwrap(), "/api/v1/jobs?namespace=lab");
        assert_eq!(jobs.query("namespace", "").uri().unwrap(), "/api/v1/jobs");
        assert_eq!(cx.api(Op::TokenList, &[]).uri().unwrap(), "/api/v1/tokens");
    }

    #[test]
    fn a_file_name_cannot_add_headers() {
        let response = attachment("é\"\r\n.html", Body::empty());
        assert_eq!(
            response.headers()["content-disposition"],
            "attachment; filename*=UTF-8''%C3%A9%22%0D%0A.html"
        );
    }
}
