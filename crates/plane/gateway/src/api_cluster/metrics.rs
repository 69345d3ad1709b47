//! Counts requests and connections, and serves `/metrics`.

mod cluster;
mod gossip;
mod work;

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_api::Route;
use prism_telemetry::{METRICS_CONTENT_TYPE, Registry, catalog, process_metrics};

use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::response;

pub(crate) async fn get(app: &App) -> ApiResult<Response<Body>> {
    let scrape = process_metrics(&app.config.version);
    scrape.merge(&app.metrics.0);
    app.control
        .read(|state| work::collect(app, state, &scrape))
        .await;
    cluster::collect(app, &scrape).await;
    gossip::collect(app, &scrape).await;
    let text = scrape.render(catalog::SERVER_GROUPS);
    Ok(response::with_type(METRICS_CONTENT_TYPE, text))
}

/// The counters of one gateway.
#[derive(Debug, Default)]
pub(crate) struct Metrics(Registry);

fn route_name(route: Option<&'static Route>) -> &'static str {
    route.map_or("unknown", |route| route.op.name())
}

impl Metrics {
    /// Counts a response, with the time until its headers were ready.
    pub(crate) fn observe(&self, route: Option<&'static Route>, status: u16, took: Duration) {
        let (route, status) = (route_name(route), status.to_string());
        self.0
            .add(&catalog::HTTP_REQUESTS, [route, status.as_str()], 1);
        self.0
            .observe(&catalog::HTTP_REQUEST_DURATION, [route], took);
    }

    /// Counts a request that was denied.
    pub(crate) fn denied(&self, route: Option<&'static Route>, reason: &'static str) {
        self.0.add(&catalog::DENIED, [route_name(route), reason], 1);
    }

    /// Counts a connection that was refused before its first request.
    pub(crate) fn refused(&self, reason: &'static str) {
        self.0.add(&catalog::REFUSED, ["api", reason], 1);
    }

    /// Counts a connection that ended because its request was invalid HTTP or incomplete.
    ///
    /// If `had_request` is set, an idle connection is only a keep-alive, and a close means that the
    /// client stopped waiting for a response.
    pub(crate) fn connection_failed(
        &self,
        from: SocketAddr,
        why: &hyper::Error,
        had_request: bool,
    ) {
        let reason = if why.is_parse_too_large() {
            "too_large"
        } else if why.is_parse() {
            "malformed"
        } else if why.is_incomplete_message() && !had_request {
            "broken_off"
        } else {
            // Clients may disconnect at any time.
            return tracing::debug!(%from, error = %why, "connection ended");
        };
        self.log_refused(from, reason, why);
    }

    pub(crate) fn log_refused(
        &self,
        from: SocketAddr,
        reason: &'static str,
        why: &dyn std::fmt::Display,
    ) {
        self.refused(reason);
        tracing::info!(%from, reason, %why, "refused a connection to the API");
    }
}
