//! Gets a follower's gauges of the cluster state from the leader. `/metrics` needs no token, and
//! computing them locally means decoding the whole state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Request;
use prism_control::{LeaderState, READ_ONLY_PIN_TIME};

use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::listener::leader_router::LeaderRouter;

/// Minimum time between requests to the leader.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the leader's gauges are reused while no leader responds.
const MAX_AGE: Duration = Duration::from_secs(60);
/// How long a local copy of the state is reused. Every scrape of it must end while its cold records are
/// pinned, or the gauges would mix two revisions.
const LOCAL_MAX_AGE: Duration = Duration::from_secs(READ_ONLY_PIN_TIME.as_secs() / 2);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(crate) struct FollowerMetrics(tokio::sync::Mutex<Option<CachedApp>>);

struct CachedApp {
    app: Arc<App>,
    expires: Instant,
    last_attempt: Instant,
}

impl FollowerMetrics {
    /// Returns the handler state for a scrape. Decodes the state only if there is neither a leader
    /// nor a recent result, because the gauges must remain available in an outage.
    pub(crate) async fn app(&self, router: &LeaderRouter) -> ApiResult<Arc<App>> {
        let mut cached = self.0.lock().await;
        if let Some(cached) = &*cached
            && cached.last_attempt.elapsed() < REFRESH_INTERVAL
        {
            return Ok(cached.app.clone());
        }
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, fetch(router)).await;
        let (app, expires) = match (fetched, &*cached) {
            (Ok(Some(text)), _) => {
                let app = router.stateless_app();
                app.leader_metrics.get_or_init(|| text);
                (app, Instant::now() + MAX_AGE)
            }
            (_, Some(old)) if Instant::now() < old.expires => (old.app.clone(), old.expires),
            _ => (router.load_app().await?, Instant::now() + LOCAL_MAX_AGE),
        };
        *cached = Some(CachedApp {
            app: app.clone(),
            expires,
            last_attempt: Instant::now(),
        });
        Ok(app)
    }
}

async fn fetch(router: &LeaderRouter) -> Option<String> {
    let watch = &router.deps.leader_watch;
    let LeaderState::Remote(leader) = watch.current() else {
        return None;
    };
    let request = Request::get("/metrics").body(Body::empty()).ok()?;
    let sent = router.forwarder.send((&leader, watch), request, None).await;
    let response = sent
        .ok()
        .filter(|response| response.status().is_success())?;
    let body = axum::body::to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
    String::from_utf8(body.ok()?.into()).ok()
}
