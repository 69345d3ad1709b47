//! State shared by all handlers, the router built from the route table, and handler dispatch.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{RawPathParams, State};
use axum::http::{Request, Response};
use axum::routing::{MethodFilter, on};
use bytes::Bytes;
use prism_api::{Method, Op, ROUTES, Route};
use prism_control::Control;
use prism_state::{Command, Reply, Subject};
use prism_types::{Outcome, Reason, Rejection, TimeMs};
use tokio_util::sync::CancellationToken;

use crate::ask::Ask;
use crate::desk::{self, Desk};
use crate::idempotency::Replays;
use crate::metrics::Metrics;
use crate::refuse::Answered;
use crate::room::Room;
use crate::stream::Streams;
use crate::{
    GatewayConfig, answer, backups, ca, cluster, events, execs, explain, files, gossip_keys,
    health, images, jobs, join_tokens, namespaces, nodes, peers, pipeline, results, sandboxes,
    snapshots, submit, sweeps, tasks, tokens,
};

/// Shared by every request, whoever leads.
#[derive(Debug)]
pub(crate) struct Common {
    pub(crate) config: GatewayConfig,
    pub(crate) metrics: Metrics,
    pub(crate) replays: Replays,
    pub(crate) removed_jobs: crate::webhooks::RemovedJobs,
    /// The OpenAPI document, rendered on first use.
    openapi: std::sync::OnceLock<Bytes>,
    /// Room for large request bodies, and for small ones.
    pub(crate) bodies: Room,
    pub(crate) small_bodies: Room,
    /// Held while a large submission is read: one at a time.
    pub(crate) reader: tokio::sync::Mutex<()>,
    /// Held while a managed volume is made or removed.
    pub(crate) volumes: tokio::sync::Mutex<()>,
    /// Room for whole answers that are being sent.
    pub(crate) answers: Room,
    /// Answers that are written while they are sent.
    pub(crate) streams: Streams,
    /// Places for those who follow: fewer than connections, so that others are still answered.
    pub(crate) followers: Arc<tokio::sync::Semaphore>,
    /// Held while one thing is looked at and then changed.
    pub(crate) locks: crate::locks::Locks,
    /// Room on disk for bodies that come in.
    pub(crate) spooled: Room,
    /// The backup that comes in.
    pub(crate) incoming: backups::Incoming,
    pub(crate) address: String,
    pub(crate) started: TimeMs,
}

/// What answers for one leader.
#[derive(Debug)]
pub(crate) struct App {
    pub(crate) control: Control,
    common: Arc<Common>,
    /// Ends open streams when the server stops, or leads no more.
    pub(crate) stop: CancellationToken,
    since: std::time::Instant,
}

impl std::ops::Deref for App {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl App {
    pub(crate) fn new(control: Control, common: Arc<Common>, stop: CancellationToken) -> Self {
        Self {
            control,
            common,
            stop,
            since: std::time::Instant::now(),
        }
    }

    /// Nodes take a moment to find a new leader.
    pub(crate) async fn await_node(&self, id: prism_types::NodeId) {
        while self.control.node(id).is_none() && self.since.elapsed().as_secs() < 3 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
}

impl Common {
    pub(crate) fn new(config: GatewayConfig, address: String) -> Self {
        Self {
            started: desk::now(),
            openapi: std::sync::OnceLock::new(),
            bodies: Room::new("large request bodies", config.bodies_max, config.room_wait),
            small_bodies: Room::new("request bodies", config.small_bodies_max, config.room_wait),
            volumes: tokio::sync::Mutex::default(),
            reader: tokio::sync::Mutex::default(),
            answers: Room::new("answers", config.answers_max, config.room_wait),
            streams: Streams::default(),
            locks: crate::locks::Locks::default(),
            spooled: Room::new("uploads", config.spool_max, config.room_wait),
            followers: Arc::new(tokio::sync::Semaphore::new(
                config.connections_max - config.connections_max / 8,
            )),
            incoming: backups::Incoming::default(),
            metrics: Metrics::default(),
            replays: Replays::default(),
            removed_jobs: Default::default(),
            config,
            address,
        }
    }
}

/// Where requests come in: from people and programs, or from another server that hands them on.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) desk: Arc<Desk>,
    pub(crate) handed_on: bool,
}

impl App {
    /// Proposes a change for whoever asks: with their key, and with an audit event.
    pub(crate) async fn propose(&self, ask: &Ask, command: Command) -> Result<Reply, Rejection> {
        let (key, origin) = (ask.key.clone(), ask.origin());
        ask.effect
            .record(self.control.propose_for(command, key, origin).await)
    }

    /// The namespace that a request works in.
    pub(crate) async fn namespace(&self, ask: &Ask) -> Answered<prism_types::Name> {
        let own = ask
            .caller
            .as_ref()
            .and_then(|caller| caller.scope.namespaces.as_ref())
            .filter(|all| all.len() == 1)
            .and_then(|all| all.first());
        let text = ask
            .query
            .text("namespace")
            .or(own.map(prism_types::Name::as_str))
            .unwrap_or("default");
        Ok(self
            .control
            .read(|s| {
                s.find_namespace(text, &ask.sight())
                    .map(|found| found.name.clone())
            })
            .await?)
    }

    /// Does a thing on a node for whoever asks, and has an audit event kept unless it was certainly not done.
    pub(crate) async fn on_node<T>(
        &self,
        ask: &Ask,
        subject: Subject,
        work: impl Future<Output = Result<T, Rejection>>,
    ) -> Answered<T> {
        let done = ask.effect.record(work.await);
        let outcome = match &done {
            Ok(_) => Outcome::Applied,
            Err(why) => why.outcome,
        };
        if outcome != Outcome::NotApplied
            && let Some(origin) = ask.origin()
        {
            self.control
                .note(Command::Note { subject, outcome }, origin)
                .await?;
        }
        Ok(done?)
    }
}

/// Goes on when the client hangs up: a node finishes what it was asked, and the audit and the quota must hear of it.
pub(crate) async fn to_the_end(
    work: impl Future<Output = Answered<Response<Body>>> + Send + 'static,
) -> Answered<Response<Body>> {
    tokio::spawn(work).await.unwrap_or_else(|_| {
        let why = "the server aborted the request; it is not known whether it was applied";
        Err(Rejection {
            outcome: Outcome::Unknown,
            ..Rejection::new(Reason::Lost, why)
        }
        .into())
    })
}

/// A router with exactly the rows of the table.
pub(crate) fn router(entry: Entry) -> Router {
    let mut router = Router::new();
    for route in ROUTES {
        let filter = match route.method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Delete => MethodFilter::DELETE,
        };
        let handler = move |State(entry): State<Entry>, params: Params, request: Request<Body>| {
            pipeline::run(entry, Some(route), params.0, request)
        };
        // The name of an image has slashes, which a proxy may have unescaped.
        router = router.route(
            &route.path.replace("images/{", "images/{*"),
            on(filter, handler),
        );
    }
    let unknown = move |State(entry): State<Entry>, request: Request<Body>| {
        pipeline::run(entry, None, Ok(Vec::new()), request)
    };
    router
        .fallback(unknown)
        .method_not_allowed_fallback(unknown)
        .with_state(entry)
}

/// Names in the path, decoded; or why they cannot be.
pub(crate) struct Params(pub(crate) Result<Vec<(String, String)>, String>);

impl<S: Send + Sync> axum::extract::FromRequestParts<S> for Params {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(
        parts: &mut axum::http::request::Parts,
        state: &S,
    ) -> Result<Self, Self::Rejection> {
        let found = RawPathParams::from_request_parts(parts, state).await;
        Ok(Self(match found {
            Ok(params) => Ok(params
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()),
            Err(e) => Err(e.to_string()),
        }))
    }
}

fn openapi(app: &App) -> Response<Body> {
    let document = app.openapi.get_or_init(|| {
        let document = prism_api::openapi(&app.config.version);
        serde_json::to_vec_pretty(&document)
            .unwrap_or_default()
            .into()
    });
    answer::of("application/json", document.clone())
}

/// Runs the handler of an operation.
#[expect(
    clippy::too_many_lines,
    reason = "a table, with a line for each and no catch-all"
)]
pub(crate) async fn dispatch(app: &Arc<App>, route: &Route, ask: Ask) -> Answered<Response<Body>> {
    match route.op {
        Op::Health => health::get(app, &ask).await,
        Op::Metrics => health::metrics(app).await,
        Op::OpenApi | Op::OpenApiVersioned => Ok(openapi(app)),
        Op::ClusterGet => cluster::get(app, &ask).await,
        Op::ClusterMembers => cluster::members(app, &ask).await,
        Op::PeerList | Op::PeerRemove => peers::serve(app, route.op, ask).await,
        Op::KeyList => gossip_keys::list(app).await,
        Op::KeyInstall | Op::KeyUse | Op::KeyRemove => gossip_keys::act(app, route.op, ask).await,
        Op::ClusterResources => cluster::resources(app).await,
        Op::ClusterBackup | Op::ClusterRestore => backups::act(app, &ask).await,
        Op::NodeList => nodes::list(app, &ask).await,
        Op::NodeGet => nodes::get(app, &ask).await,
        Op::NodeResources => nodes::resources(app, &ask).await,
        Op::NodeHealth => nodes::health(app, &ask).await,
        Op::NodeLabel => nodes::label(app, ask).await,
        Op::NodeDrain => nodes::drain(app, ask).await,
        Op::NodeCordon | Op::NodeUncordon => nodes::cordon(app, route.op, ask).await,
        Op::NodeRemove => nodes::remove(app, ask).await,
        Op::JobSubmit => submit::job(app, ask).await,
        Op::JobList => jobs::list(app, &ask).await,
        Op::JobGet => jobs::get(app, &ask).await,
        Op::JobTasks => tasks::list(app, &ask).await,
        Op::JobResults => results::stream(app, &ask).await,
        Op::JobLogs | Op::SandboxLogs | Op::ExecOutput => crate::log_events::serve(app, ask).await,
        Op::JobCancel | Op::JobRetry | Op::JobPause | Op::JobResume => jobs::act(app, ask).await,
        Op::JobRemove | Op::SweepRemove => jobs::remove(app, &ask).await,
        Op::SweepSubmit => submit::sweep(app, ask).await,
        Op::SweepList => sweeps::list(app, &ask).await,
        Op::SweepGet => sweeps::get(app, &ask).await,
        Op::SweepResults => sweeps::results(app, &ask).await,
        Op::SweepCancel | Op::SweepPause | Op::SweepResume => sweeps::act(app, ask).await,
        Op::SweepExtend | Op::SweepFinish => sweeps::act(app, ask).await,
        Op::SandboxCreate => submit::sandbox(app, ask).await,
        Op::SandboxList => sandboxes::list(app, &ask).await,
        Op::SandboxGet => sandboxes::get(app, &ask).await,
        Op::SandboxDelete => sandboxes::delete(app, ask).await,
        Op::SandboxTimeout => sandboxes::timeout(app, ask).await,
        Op::ExecStart => execs::start(app, ask).await,
        Op::ExecList => execs::list(app, &ask).await,
        Op::ExecGet => execs::get(app, &ask).await,
        Op::ExecInput => execs::input(app, ask).await,
        Op::ExecSignal => execs::signal(app, &ask).await,
        Op::ExecResize => execs::resize(app, &ask).await,
        Op::SandboxSignal => execs::signal_all(app, &ask).await,
        Op::FileGet | Op::FileEntries => files::get(app, &ask).await,
        Op::FilePut => files::put(app, ask).await,
        Op::FileDelete => files::delete(app, &ask).await,
        Op::SandboxStop => sandboxes::stop(app, &ask).await,
        Op::SandboxStart => sandboxes::start(app, &ask).await,
        Op::ExecEvents => execs::events(app, ask).await,
        Op::ArchiveGet => files::pack(app, &ask).await,
        Op::ArchivePut => files::unpack(app, &ask).await,
        Op::ChannelOpen => crate::channels::open(app, &ask).await,
        Op::ChannelRead => crate::channels::read(app, &ask).await,
        Op::ChannelWrite => crate::channels::write(app, &ask).await,
        Op::ChannelClose => crate::channels::close(app, &ask).await,
        Op::SnapshotListAll => snapshots::list_all(app, &ask).await,
        Op::SnapshotDelete => to_the_end(snapshots::delete(app.clone(), ask)).await,
        Op::SnapshotList => snapshots::list(app, &ask).await,
        Op::SnapshotCreate => to_the_end(snapshots::create(app.clone(), ask)).await,
        Op::TokenCreate => tokens::create(app, ask).await,
        Op::TokenList => tokens::list(app, &ask).await,
        Op::TokenRevoke => tokens::revoke(app, ask).await,
        Op::NamespaceList => namespaces::list(app, &ask).await,
        Op::NamespaceGet => namespaces::get(app, &ask).await,
        Op::NamespacePut => namespaces::put(app, ask).await,
        Op::NamespaceRetention => namespaces::retention(app, &ask).await,
        Op::NamespaceRemove => namespaces::remove(app.clone(), ask).await,
        Op::CaGet => ca::get(app).await,
        Op::CaDeny | Op::CaAllow | Op::CaIssue | Op::CaRotate => ca::act(app, ask).await,
        Op::JoinTokenCreate => join_tokens::create(app, ask).await,
        Op::JoinTokenList => join_tokens::list(app, &ask).await,
        Op::JoinTokenRevoke => join_tokens::revoke(app, ask).await,
        Op::EventList => events::list(app, &ask).await,
        Op::EventVerify => events::verify(app).await,
        Op::Explain => explain::get(app, &ask).await,
        Op::ImageLoad => images::load(app, &ask).await,
        Op::ContentMissing => crate::contents::missing(app, &ask).await,
        Op::ContentWrite => crate::contents::write(app, &ask).await,
        Op::JobFiles => crate::outputs::list(app, &ask).await,
        Op::JobFile => crate::outputs::get(app, &ask).await,
        Op::SecretList => crate::secrets::list(app, &ask).await,
        Op::SecretGet => crate::secrets::get(app, &ask).await,
        Op::SecretSet => crate::secrets::set(app, &ask).await,
        Op::SecretRemove => crate::secrets::remove(app, &ask).await,
        Op::VolumeList => crate::volumes::list(app, &ask).await,
        Op::VolumeGet => crate::volumes::get(app, &ask).await,
        Op::VolumePut => crate::volumes::put(app, &ask).await,
        Op::VolumeRemove => crate::volumes::remove(app, &ask).await,
        Op::ImagePull => crate::pulls::pull(app, &ask).await,
        Op::PullList => crate::pulls::list(app, &ask).await,
        Op::ImageGet => crate::pulls::get(app, &ask).await,
        Op::ImageRemove => crate::pulls::remove(app, &ask).await,
        Op::JobSubmissionGet | Op::SweepSubmissionGet => crate::resubmit::get(app, &ask).await,
        Op::WebhookList => crate::webhooks::list(app, &ask).await,
        Op::WebhookGet => crate::webhooks::get(app, &ask).await,
        Op::WebhookPut => crate::webhooks::put(app, &ask).await,
        Op::WebhookRemove => crate::webhooks::remove(app, &ask).await,
        Op::WebhookTest => crate::webhooks::test(app, &ask).await,
        Op::ImageList => images::list(app, &ask).await,
    }
}
