//! Sends API requests on behalf of the logged-in user.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use prism_api::{ApiRequest, ApiTransport, ResponseFuture};
use prism_frontend::{ApiClient, ApiError, check_status, read_body, resuming_log};
use serde::de::DeserializeOwned;

use crate::urls::segment;
use crate::{PageContext, PageError, PageResult};

/// Rows on one page of a table.
const PAGE_ROWS: u32 = 50;
const EMPTY_PAGE: &[u8] = br#"{"items":[]}"#;

impl PageContext {
    /// Adds the selected namespace, if the route takes one and the request names none.
    fn scoped(&self, request: ApiRequest) -> ApiRequest {
        let applies = request.route().has_param("namespace") && !request.has("namespace");
        request.maybe("namespace", self.namespace().filter(|_| applies))
    }

    fn api_client(&self) -> PageResult<ApiClient> {
        let missing = || PageError::internal("there is no API connection");
        Ok(ApiClient::new(
            self.connection().ok_or_else(missing)?.clone(),
        ))
    }

    /// Opens a raw log, which resumes if its worker restarts.
    pub(crate) async fn open_log(&self, request: ApiRequest) -> PageResult<Body> {
        let response = request.clone().open(self).await?;
        Ok(resuming_log(
            self.api_client()?,
            self.scoped(request),
            response,
        ))
    }

    async fn open(&self, request: ApiRequest) -> PageResult {
        let client = self.api_client()?;
        let response = client.respond(self.scoped(request)).await?;
        self.record_trace_id(response.headers());
        Ok(check_status(response).await?)
    }

    /// Whether a request for a list has a filter from the page's address.
    fn is_filtered_list(&self, request: &ApiRequest) -> bool {
        let route = request.route();
        let mut names = request.query.iter().map(|(name, _)| *name);
        route.has_param("cursor")
            && route.path_params().next().is_none()
            && names.any(|name| name != "namespace" && self.query(name).is_some())
    }

    /// Reads a response. A refused filter gives an empty list, so that its form stays on the page.
    async fn read(&self, request: ApiRequest) -> PageResult<Vec<u8>> {
        let is_filtered = self.is_filtered_list(&request);
        match self.open(request).await {
            Ok(response) => Ok(read_body(response).await?.into()),
            Err(error) if is_filtered && error.status.as_u16() == 400 => {
                self.report_filter_problem(error.message);
                Ok(EMPTY_PAGE.to_vec())
            }
            Err(error) => Err(error),
        }
    }
}

impl ApiTransport for PageContext {
    type Error = PageError;

    fn exchange(&self, request: ApiRequest) -> ResponseFuture<'_, PageError> {
        Box::pin(self.read(request))
    }

    fn invalid_response(&self, error: serde_json::Error) -> PageError {
        ApiError::unreadable(error).into()
    }
}

/// Connects an API request to the page that sends it.
pub(crate) trait PageRequest<B, R>: Into<ApiRequest<B, R>> {
    /// Copies query parameters from the page's address.
    fn forward(self, cx: &PageContext, names: &[&'static str]) -> ApiRequest<B, R> {
        let mut request = self.into();
        for (given, value) in &cx.location().query {
            if let Some(name) = names.iter().find(|name| *name == given) {
                request = request.query(name, value);
            }
        }
        request
    }

    /// Requests the current page of a table.
    fn paged(self, cx: &PageContext) -> ApiRequest<B, R> {
        self.forward(cx, &["cursor"]).query("limit", PAGE_ROWS)
    }

    /// Returns a successful response without reading its body.
    async fn open(self, cx: &PageContext) -> PageResult {
        Box::pin(cx.open(self.into().untyped())).await
    }

    /// Makes a change, and returns the warnings in the response's headers.
    async fn warnings(self, cx: &PageContext) -> PageResult<Vec<String>> {
        let response = self.open(cx).await?;
        let values = response.headers().get_all(prism_api::WARNING_HEADER).iter();
        let texts = values.map(|it| String::from_utf8_lossy(it.as_bytes()));
        Ok(texts.map(|it| crate::format::capitalize(&it)).collect())
    }

    /// Returns `None` for a forbidden, unknown or deleted resource.
    async fn optional(self, cx: &PageContext) -> PageResult<Option<R>>
    where
        R: DeserializeOwned,
    {
        match self.into().call(cx).await {
            Err(error) if matches!(error.status.as_u16(), 403 | 404 | 410) => Ok(None),
            result => result.map(Some),
        }
    }

    async fn download(self, cx: &PageContext, file_name: &str) -> PageResult {
        Ok(attachment(file_name, self.open(cx).await?.into_body()))
    }

    /// Relays server-sent events.
    async fn events(self, cx: &PageContext) -> PageResult {
        const EVENTS: &str = "text/event-stream";
        let response = self.into().header("accept", EVENTS).open(cx).await?;
        let headers = [("content-type", EVENTS), ("x-accel-buffering", "no")];
        Ok((response.status(), headers, response.into_body()).into_response())
    }
}

impl<B, R> PageRequest<B, R> for ApiRequest<B, R> {}

/// Reads every page of a list whose items have no route of their own.
pub(crate) async fn all_items<B, T: DeserializeOwned>(
    cx: &PageContext,
    request: ApiRequest<B, prism_api::Page<T>>,
) -> PageResult<Vec<T>> {
    const PAGES_MAX: usize = 20;
    let request = request.untyped().query("limit", prism_api::LIMIT_MAX);
    let (mut items, mut cursor) = (Vec::new(), None);
    for _ in 0..PAGES_MAX {
        let next = request.clone().maybe("cursor", cursor);
        let page: prism_api::Page<T> = next.returning().call(cx).await?;
        items.extend(page.items);
        cursor = page.next;
        if cursor.is_none() {
            return Ok(items);
        }
    }
    Err(PageError::internal(
        "the list is too long for this page; use prismctl",
    ))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]

    fn the_selected_namespace_is_a_default_for_routes_that_take_one() {
        let cx = PageContext::for_test("/?namespace=lab");
        let jobs = prism_api::routes::JobList.untyped();
        assert_eq!(
            cx.scoped(jobs.clone()).target(),
            "/api/v1/jobs?namespace=lab"
        );
        assert_eq!(cx.scoped(jobs.query("namespace", "")).query.len(), 1);
        assert!(
            !cx.scoped(prism_api::routes::TokenList.untyped())
                .has("namespace")
        );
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
