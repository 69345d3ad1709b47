//! Starts, finds and ends sessions through the API.

use axum::http::StatusCode;
use prism_api::{CallerView, SessionCreated, routes};
use prism_frontend::{ApiClient, ApiConnection, ApiError};

use super::{Refusal, Visit, cookie};

type Client = ApiClient<Refusal>;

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
        let caller = routes::CallerGet.call(&Client::new(api.clone())).await?;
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
    let request = routes::SessionCreate.header("authorization", format!("Bearer {token}"));
    request.call(&Client::new(visit.api.clone())).await
}

pub(super) async fn start_with_link(visit: &Visit, code: &str) -> Result<SessionCreated, Refusal> {
    routes::SessionCreate
        .call(&Client::new(visit.api.with_login(code)))
        .await
}

pub(super) async fn end(visit: &Visit) -> Result<(), Refusal> {
    for secret in cookie::read(&visit.address, &visit.head.headers) {
        if let Err(refusal) = Client::new(visit.api.with_login(&secret))
            .open(routes::SessionDelete)
            .await
            && refusal.status != StatusCode::UNAUTHORIZED
        {
            return Err(refusal);
        }
    }
    Ok(())
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        match error.status {
            StatusCode::NOT_FOUND => {
                let message = "The leader is too old for the dashboard. Upgrade all servers first.";
                Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
            }
            status if error.body.is_some() => Self::new(status, error.message),
            _ => Self::new(
                StatusCode::BAD_GATEWAY,
                format!("The API request failed: {}", error.message),
            ),
        }
    }
}
