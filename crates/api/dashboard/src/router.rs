//! Routes requests to pages, gives each its context and renders errors.

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prism_api::routes;

use crate::api::PageRequest;
use crate::{PageContext, PageError, PageResult, assets, pages};

pub(crate) fn router() -> Router {
    pages::routes()
        .route("/ui/live", get(changes))
        // Scripts ask this when a stream breaks. Without a session, the request ends earlier with 401.
        .route("/ui/session", get(StatusCode::NO_CONTENT))
        .route("/ui", get(home))
        .route("/ui/", get(home))
        .route("/ui/resume", get(home))
        .fallback(unknown_page)
        .layer(from_fn(with_context))
        .route("/ui/assets/{*path}", get(assets::serve))
}

async fn with_context(request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let Some(cx) = PageContext::load(&mut head).await else {
        return unknown_page().await.into_response();
    };
    head.extensions.insert(cx.clone());
    let mut response = next.run(Request::from_parts(head, body)).await;
    response = match response.extensions_mut().remove::<PageError>() {
        Some(error) if cx.is_navigation() => error.page(&cx).into_response(),
        _ => response,
    };
    cx.add_trace_id(response.headers_mut());
    response
}

async fn changes(cx: PageContext) -> PageResult {
    let feed = routes::ChangeFeed.query("follow", true);
    feed.events(&cx).await
}

async fn home(cx: PageContext) -> PageResult {
    cx.redirect(&cx.url("/"))
}

async fn unknown_page() -> PageError {
    PageError::not_found("there is no page at this address")
}
