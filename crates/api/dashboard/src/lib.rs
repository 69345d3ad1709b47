//! The dashboard: HTML pages rendered on the server. It has no state or rights of its own: each
//! page and action becomes HTTP API requests from the logged-in user.

#![forbid(unsafe_code)]

mod api;
mod assets;
mod auth;
mod body;
mod context;
mod error;
mod form;
mod format;
mod pages;
mod permissions;
mod router;
mod ui;
mod urls;

use std::sync::Arc;

pub use auth::PublicUrl;
use context::PageContext;
use error::{PageError, PageResult};
use form::FormData;

/// Returns the dashboard, for the gateway to serve at `/` and under `/ui/`.
pub fn frontend(public_url: Option<PublicUrl>) -> Arc<dyn prism_frontend::Frontend> {
    auth::protect(router::router(), public_url)
}
