//! The interface between the gateway and the leader's services, such as stacks or backups.
//!
//! A service implements [`LeaderService`], and is listed in [`crate::GatewayConfig::services`].
//! Its handlers get an [`App`] and an [`ApiRequest`] that is already authenticated and authorised.
//! This module and [`crate::resources`] are all that a service can use of the gateway.

pub(crate) mod absent;

use std::fmt::Debug;
use std::sync::{Arc, Weak};

use axum::http::Extensions;
use futures::future::BoxFuture;
use prism_control::Control;
use tokio_util::sync::CancellationToken;

pub use crate::app::{App, run_to_completion};
pub use crate::handler::api_error::{ApiError, ApiResult, unexpected_reply};
pub use crate::handler::api_request::ApiRequest;
pub use crate::handler::effect::EffectTracker;
pub use crate::handler::query::Query;
pub use crate::handler::registry::{Handler, HandlerFn, HandlerFuture, dispatch};
pub use crate::listener::leader_router::now;
pub use crate::middleware::auth::Caller;
pub use crate::middleware::conditions::precondition_failed;
pub use crate::middleware::idempotency::is_repeat;
pub use crate::middleware::pipeline::{check_disk_space, inner_route};

/// Checks a caller again, for work that outlasts a request.
pub mod auth {
    pub use crate::middleware::auth::{is_still_valid, reauthorize};
}

/// Filters and pages lists.
pub mod list {
    pub use crate::handler::list::{Filter, Search, cursor, limit, page, paginate};
}

/// Builds successful responses.
pub mod response {
    pub use crate::handler::accept::EVENTS;
    pub use crate::handler::response::{json, line, no_content, with_type};
    pub use crate::middleware::conditions::with_etag;
}

/// Streams response bodies.
pub mod stream {
    pub use crate::handler::stream::{Sink, response};
}

/// Waits on behalf of a caller.
pub mod watch {
    pub use crate::handler::watch::{bounded, job_end, until};
}

/// A feature of the leader, with its routes, state and background work.
///
/// The value lives as long as the server, so its fields hold settings and any state that must
/// outlast a term of leadership.
pub trait LeaderService: Debug + Send + Sync {
    /// The routes that this service serves. Build the list with [`crate::handlers!`].
    fn handlers(&self) -> &'static [Handler] {
        &[]
    }

    /// Adds the values that handlers read with [`App::state`]. A follower also calls this for the
    /// requests that it answers itself, so it must be cheap and start no work.
    fn add_state(self: Arc<Self>, _term: &mut TermState<'_>) {}

    /// The background work of one term. The future is dropped when the term ends.
    fn run(&self, _app: Arc<App>) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// A handler that sees requests before their route's handler, and passes on with [`dispatch`]
    /// those that it does not answer. At most one service may have one.
    fn interceptor(&self) -> Option<HandlerFn> {
        None
    }
}

/// Collects the state of all services for a new [`App`].
#[derive(Debug)]
pub struct TermState<'a> {
    /// The term's leader.
    pub control: &'a Control,
    /// Cancelled when the term ends.
    pub stop: &'a CancellationToken,
    pub(crate) app: &'a Weak<App>,
    pub(crate) values: Extensions,
}

impl TermState<'_> {
    /// Stores a value under its type.
    pub fn insert<T: Send + Sync + 'static>(&mut self, value: Arc<T>) {
        self.values.insert(value);
    }
}
