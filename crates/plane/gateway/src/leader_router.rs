//! Routes each request by current leadership: handle it locally, forward it, or report that there
//! is no leader. Clients can opt in to reading local state, which is marked as stale.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderValue, Request, Response};
use prism_control::{Control, LeaderState, LeaderWatch};
use prism_store::{BoxFuture, Store};
use prism_types::{Reason, TimeMs};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use crate::api_error::{ApiError, ApiResult};
use crate::app::{App, GatewayShared};
use crate::config::StoreTrouble;
use crate::forward::Forwarder;

/// How long a request waits for somebody to lead.
const ELECTION: Duration = Duration::from_secs(5);
/// How old what a server knows without leading may be, before it is read anew.
const STALE: Duration = Duration::from_secs(1);

/// A stream to another server.
pub trait ServerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ServerStream for T {}

/// Makes a stream for requests to the server at an address.
pub type ServerDialer =
    Arc<dyn Fn(String) -> BoxFuture<'static, std::io::Result<Box<dyn ServerStream>>> + Send + Sync>;

/// What the gateway stands on.
#[derive(Clone)]
pub struct GatewayDeps {
    /// Who leads.
    pub seats: LeaderWatch,
    /// What this server knows.
    pub store: Arc<dyn Store>,
    /// The way to the leader, if there may be another.
    pub reach: Option<ServerDialer>,
}

impl std::fmt::Debug for GatewayDeps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ground")
            .field("seats", &self.seats)
            .finish_non_exhaustive()
    }
}

impl GatewayDeps {
    /// For a server that leads for ever.
    pub fn alone(control: Control) -> Self {
        Self {
            store: control.store().clone(),
            seats: LeaderWatch::fixed(control),
            reach: None,
        }
    }
}

/// Who answers a request.
pub(crate) enum RouteTarget {
    Here(Arc<App>),
    There(String),
}

/// See the module.
pub(crate) struct LeaderRouter {
    pub(crate) common: Arc<GatewayShared>,
    pub(crate) deps: GatewayDeps,
    pub(crate) forwarder: Forwarder,
    pub(crate) stop: CancellationToken,
    current: Mutex<Option<(Control, Arc<App>)>>,
    stale: tokio::sync::Mutex<Option<(Instant, Arc<App>)>>,
}

impl std::fmt::Debug for LeaderRouter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaderRouter").finish_non_exhaustive()
    }
}

impl LeaderRouter {
    pub(crate) fn new(common: GatewayShared, deps: GatewayDeps, stop: CancellationToken) -> Self {
        Self {
            common: Arc::new(common),
            forwarder: Forwarder::new(deps.reach.clone()),
            deps,
            stop,
            current: Mutex::default(),
            stale: tokio::sync::Mutex::default(),
        }
    }

    /// What answers for a leader; its streams end when it leads no more.
    fn app(&self, control: Control) -> Arc<App> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((of, app)) = &*current
            && of.is(&control)
        {
            return app.clone();
        }
        let stop = self.stop.child_token();
        let app = App::new(control.clone(), self.common.clone(), stop.clone());
        *current = Some((control.clone(), app.clone()));
        let (seats, all) = (self.deps.seats.clone(), self.stop.clone());
        prism_spawn::task(async move {
            tokio::select! {
                () = seats.over(&control) => stop.cancel(),
                () = all.cancelled() => {}
            }
        });
        app
    }

    /// Runs the agent and federation services during each leadership of this server.
    pub(crate) async fn serve_agents(self: Arc<Self>) {
        let mut seats = self.deps.seats.clone();
        while let Some(control) = self.stop.run_until_cancelled(seats.control()).await {
            let app = self.app(control);
            let federation = app.federation.clone().run();
            prism_spawn::task(app.stop.clone().run_until_cancelled_owned(federation));
            app.stop.run_until_cancelled(app.agents.clone().run()).await;
        }
    }

    /// Who answers; waits for an election that is held now.
    pub(crate) async fn place(&self) -> ApiResult<RouteTarget> {
        let mut seats = self.deps.seats.clone();
        let settled = async {
            loop {
                match seats.look() {
                    LeaderState::Here(control) => return RouteTarget::Here(self.app(control)),
                    LeaderState::There(address) => return RouteTarget::There(address),
                    LeaderState::Nowhere => seats.changed().await,
                }
            }
        };
        // Of what has no room left it is known that it takes longer.
        let wait = match self.trouble() {
            Some(StoreTrouble::Full(_)) => Duration::ZERO,
            _ => ELECTION,
        };
        let settled = tokio::time::timeout(wait, settled).await;
        settled.map_err(|_| self.nobody())
    }

    /// Why nobody can lead, if what keeps the state says so.
    fn trouble(&self) -> Option<StoreTrouble> {
        self.common.config.store.as_ref()?.read().trouble
    }

    /// No server leads, and why.
    pub(crate) fn nobody(&self) -> ApiError {
        match self.trouble() {
            None => nobody(),
            Some(StoreTrouble::Away(why)) => ApiError::new(
                Reason::NotLeader,
                format!("the cluster has no leader: {why}. Running work continues. To read this server's last known state, add ?stale=true"),
            )
            .retryable(),
            Some(StoreTrouble::Full(why)) => {
                ApiError::new(Reason::Pressure, format!("{why}. Running work continues"))
                    .with_status(507)
                    .retryable()
            }
        }
    }

    /// Returns when this leader's state is locked by a commit that waits for servers which are gone. All requests would wait with it.
    pub(crate) async fn without_majority(&self, control: &Control) -> ApiError {
        loop {
            tokio::time::sleep(STALE).await;
            let is_locked = tokio::time::timeout(ELECTION, control.read(|_| ()))
                .await
                .is_err();
            if is_locked && control.confirm().await.is_err() {
                return self.nobody();
            }
        }
    }

    /// Whether this server leads now.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.deps.seats.now(), LeaderState::Here(_))
    }

    /// What this server knows without leading.
    pub(crate) async fn known(&self) -> ApiResult<Arc<App>> {
        let mut stale = self.stale.lock().await;
        if let Some((read, app)) = &*stale
            && read.elapsed() < STALE
        {
            return Ok(app.clone());
        }
        let control = prism_control::frozen(self.deps.store.clone()).await;
        let control = control.map_err(|why| ApiError::new(Reason::Internal, why.to_string()))?;
        let app = App::new(control, self.common.clone(), self.stop.child_token());
        *stale = Some((Instant::now(), app.clone()));
        Ok(app)
    }

    /// Marks an answer that may no longer be true, and says how old it is.
    pub(crate) async fn marked(&self, mut response: Response<Body>) -> Response<Body> {
        let read = self.stale.lock().await.as_ref().map(|(read, _)| *read);
        let age = read.map_or(0, |read| read.elapsed().as_millis());
        let revision = self.deps.store.status().revision;
        let mark = format!("age_ms={age}; revision={revision}");
        if let Ok(value) = HeaderValue::from_str(&mark) {
            response.headers_mut().insert("x-prism-stale", value);
        }
        response
    }
}

/// No server leads.
fn nobody() -> ApiError {
    ApiError::new(
        Reason::NotLeader,
        "the cluster has no leader that this server knows of: too few servers can reach each other; nothing was changed, and running work continues. If this server's log shows that it alone is disconnected or rejected, use another server. Otherwise start the servers that are down (with --join if addresses have changed). If a majority is permanently lost, run prismctl server recover. To read this server's last known state, add ?stale=true",
    )
    .retryable()
}

/// Whether a reader is content with what this server knows.
pub(crate) fn content(request: &Request<Body>) -> bool {
    let query = request.uri().query().unwrap_or_default();
    request.method() == axum::http::Method::GET && query.split('&').any(|pair| pair == "stale=true")
}

/// The same request without the word that it is content with what this server knows.
pub(crate) fn without_stale(mut request: Request<Body>) -> Request<Body> {
    let mut parts = request.uri().clone().into_parts();
    let path = request.uri().path().to_owned();
    let query = request.uri().query().unwrap_or_default();
    let rest: Vec<&str> = query.split('&').filter(|p| *p != "stale=true").collect();
    let text = if rest.is_empty() {
        path
    } else {
        format!("{path}?{}", rest.join("&"))
    };
    parts.path_and_query = text.parse().ok();
    if let Ok(uri) = axum::http::Uri::from_parts(parts) {
        *request.uri_mut() = uri;
    }
    request
}

/// The time by this server's clock, which need not be the leader's.
pub(crate) fn now() -> TimeMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let ms = since.map_or(0, |since| since.as_millis());
    TimeMs(u64::try_from(ms).unwrap_or(u64::MAX))
}
