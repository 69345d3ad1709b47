//! Starts, finds and ends sessions through the API.

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::{Request, StatusCode};
use prism_api::{BODY_MAX, CallerView, ErrorBody, Op, Route, SessionCreated};
use prism_frontend::ApiConnection;

use super::{Refusal, Visit, cookie};

/// Request extension with the logged-in caller.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    /// Sends API requests as the caller.
    pub api: ApiConnection,
    pub caller: CallerView,
}

impl Session {
    /// Finds the session of a request's cookie. An unavailable API is an error, not a logout.
    pub(super) async fn find(visit: &Visit) -> Result<Option<Self>, Refusal> {
        for secret in cookie::read(&visit.address, &visit.head.headers) {
            match Self::load(visit.api.with_login(&secret)).await {
                Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => {}
                result => return result.map(Some),
            }
        }
        Ok(None)
    }

    pub(super) async fn load(api: ApiConnection) -> Result<Self, Refusal> {
        let body = call(&api, Op::CallerGet, None).await?;
        let caller = serde_json::from_slice(&body).map_err(failed)?;
        Ok(Self { api, caller })
    }
}

pub(super) async fn start_with_token(
    visit: &Visit,
    token: &str,
) -> Result<SessionCreated, Refusal> {
    let token = token.trim_start_matches('\u{feff}').trim();
    if prism_frontend::read_token(token).is_none() {
        let message = "This token is incomplete or mistyped. Paste all of it, starting with pt_.";
        return Err(Refusal::new(StatusCode::UNAUTHORIZED, message));
    }
    let body = call(&visit.api, Op::SessionCreate, Some(token)).await?;
    serde_json::from_slice(&body).map_err(failed)
}

pub(super) async fn start_with_link(visit: &Visit, code: &str) -> Result<SessionCreated, Refusal> {
    let body = call(&visit.api.with_login(code), Op::SessionCreate, None).await?;
    serde_json::from_slice(&body).map_err(failed)
}

pub(super) async fn end(visit: &Visit) -> Result<(), Refusal> {
    for secret in cookie::read(&visit.address, &visit.head.headers) {
        if let Err(refusal) = call(&visit.api.with_login(&secret), Op::SessionDelete, None).await
            && refusal.status != StatusCode::UNAUTHORIZED
        {
            return Err(refusal);
        }
    }
    Ok(())
}

async fn call(api: &ApiConnection, op: Op, token: Option<&str>) -> Result<Bytes, Refusal> {
    let route = Route::of(op);
    let mut request = Request::builder()
        .method(route.method.as_str())
        .uri(route.path);
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    let request = request.body(Body::empty()).map_err(failed)?;
    let (head, body) = api.send(request).await.into_parts();
    let body = to_bytes(body, BODY_MAX).await.map_err(failed)?;
    match head.status {
        status if status.is_success() => Ok(body),
        StatusCode::NOT_FOUND => {
            let message = "The leader is too old for the dashboard. Upgrade all servers first.";
            Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message))
        }
        status => {
            let error: ErrorBody = serde_json::from_slice(&body).map_err(failed)?;
            Err(Refusal::new(status, error.message))
        }
    }
}

fn failed(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(
        StatusCode::BAD_GATEWAY,
        format!("The API request failed: {error}"),
    )
}
