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

use crate::api_error::ApiResult;
use crate::api_request::ApiRequest;
use crate::idempotency::ReplayCache;
use crate::leader_router::{self, LeaderRouter};
use crate::memory_budget::MemoryBudget;
use crate::metrics::Metrics;
use crate::stream::StreamCounter;
use crate::{
    GatewayConfig, answer, backups, ca, cluster, events, execs, explain, files, gossip_keys,
    health, images, jobs, join_tokens, namespaces, nodes, peers, pipeline, results, sandboxes,
    snapshots, stacks, submit, sweeps, tasks, tokens, workloads,
};

/// Shared by every request, whoever leads.
#[derive(Debug)]
pub(crate) struct GatewayShared {
    pub(crate) config: GatewayConfig,
    pub(crate) metrics: Metrics,
    pub(crate) replays: ReplayCache,
    pub(crate) removed_jobs: crate::webhooks::RemovedViews<prism_api::JobView>,
    pub(crate) removed_workloads: crate::webhooks::RemovedViews<prism_api::WorkloadView>,
    pub(crate) image_lookups: workloads::SuspendedLookups,
    pub(crate) stack_loads: stacks::BackgroundLoads,
    pub(crate) pushes: stacks::PushQueue,
    /// The OpenAPI document, rendered on first use.
    openapi: std::sync::OnceLock<Bytes>,
    /// Room for large request bodies, and for small ones.
    pub(crate) bodies: MemoryBudget,
    pub(crate) small_bodies: MemoryBudget,
    /// Held while a large submission is read: one at a time.
    pub(crate) reader: tokio::sync::Mutex<()>,
    /// Held while a managed volume is made or removed.
    pub(crate) volumes: tokio::sync::Mutex<()>,
    /// Room for whole answers that are being sent.
    pub(crate) answers: MemoryBudget,
    /// Answers that are written while they are sent.
    pub(crate) streams: StreamCounter,
    /// Places for those who follow: fewer than connections, so that others are still answered.
    pub(crate) followers: Arc<tokio::sync::Semaphore>,
    /// Held while one thing is looked at and then changed.
    pub(crate) locks: crate::locks::Locks,
    /// Room on disk for bodies that come in.
    pub(crate) spooled: MemoryBudget,
    /// The backup that comes in.
    pub(crate) incoming: backups::IncomingBackup,
    pub(crate) address: String,
    pub(crate) started: TimeMs,
}

/// What answers for one leader.
#[derive(Debug)]
pub(crate) struct App {
    pub(crate) control: Control,
    common: Arc<GatewayShared>,
    /// Ends open streams when the server stops, or leads no more.
    pub(crate) stop: CancellationToken,
    since: std::time::Instant,
}

impl std::ops::Deref for App {
    type Target = GatewayShared;

    fn deref(&self) -> &GatewayShared {
        &self.common
    }
}

impl App {
    pub(crate) fn new(
        control: Control,
        common: Arc<GatewayShared>,
        stop: CancellationToken,
    ) -> Self {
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

impl GatewayShared {
    pub(crate) fn new(config: GatewayConfig, address: String) -> Self {
        Self {
            started: leader_router::now(),
            openapi: std::sync::OnceLock::new(),
            bodies: MemoryBudget::new("large request bodies", config.bodies_max, config.room_wait),
            small_bodies: MemoryBudget::new(
                "request bodies",
                config.small_bodies_max,
                config.room_wait,
            ),
            volumes: tokio::sync::Mutex::default(),
            reader: tokio::sync::Mutex::default(),
            answers: MemoryBudget::new("answers", config.answers_max, config.room_wait),
            streams: StreamCounter::default(),
            locks: crate::locks::Locks::default(),
            spooled: MemoryBudget::new("uploads", config.spool_max, config.room_wait),
            followers: Arc::new(tokio::sync::Semaphore::new(
                config.connections_max - config.connections_max / 8,
            )),
            incoming: backups::IncomingBackup::default(),
            metrics: Metrics::default(),
            replays: ReplayCache::default(),
            removed_jobs: Default::default(),
            image_lookups: Default::default(),
            stack_loads: Default::default(),
            pushes: Default::default(),
            removed_workloads: Default::default(),
            config,
            address,
        }
    }
}

/// Where requests come in: from people and programs, or from another server that hands them on.
#[derive(Clone, Debug)]
pub(crate) struct EntryPoint {
    pub(crate) router: Arc<LeaderRouter>,
    pub(crate) handed_on: bool,
}

impl App {
    /// Proposes a change for whoever asks: with their key, and with an audit event.
    pub(crate) async fn propose(
        &self,
        request: &ApiRequest,
        command: Command,
    ) -> Result<Reply, Rejection> {
        let (key, origin) = (request.key.clone(), request.origin());
        request
            .effect
            .record(self.control.propose_for(command, key, origin).await)
    }

    /// Like [`Self::propose`], but leaves the request's idempotency key unused.
    pub(crate) async fn propose_step(
        &self,
        request: &ApiRequest,
        command: Command,
    ) -> Result<Reply, Rejection> {
        request.effect.record(
            self.control
                .propose_for(command, None, request.origin())
                .await,
        )
    }

    /// The namespace that a request works in.
    pub(crate) async fn namespace(&self, request: &ApiRequest) -> ApiResult<prism_types::Name> {
        let own = request
            .caller
            .as_ref()
            .and_then(|caller| caller.scope.namespaces.as_ref())
            .filter(|all| all.len() == 1)
            .and_then(|all| all.first());
        let text = request
            .query
            .text("namespace")
            .or(own.map(prism_types::Name::as_str))
            .unwrap_or("default");
        Ok(self
            .control
            .read(|s| {
                s.find_namespace(text, &request.visibility())
                    .map(|found| found.name.clone())
            })
            .await?)
    }

    /// Does a thing on a node for whoever asks, and has an audit event kept unless it was certainly not done.
    pub(crate) async fn on_node<T>(
        &self,
        request: &ApiRequest,
        subject: Subject,
        work: impl Future<Output = Result<T, Rejection>>,
    ) -> ApiResult<T> {
        let done = request.effect.record(work.await);
        let outcome = match &done {
            Ok(_) => Outcome::Applied,
            Err(why) => why.outcome,
        };
        if outcome != Outcome::NotApplied
            && let Some(origin) = request.origin()
        {
            self.control
                .note(Command::Note { subject, outcome }, origin)
                .await?;
        }
        Ok(done?)
    }
}

/// Goes on when the client hangs up: a node finishes what it was asked, and the audit and the quota must hear of it.
pub(crate) async fn to_the_end<T: Send + 'static>(
    work: impl Future<Output = ApiResult<T>> + Send + 'static,
) -> ApiResult<T> {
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
pub(crate) fn http_router(entry: EntryPoint) -> Router {
    let mut http_router = Router::new();
    for route in ROUTES {
        let filter = match route.method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Delete => MethodFilter::DELETE,
        };
        let handler =
            move |State(entry): State<EntryPoint>, params: Params, request: Request<Body>| {
                pipeline::run(entry, Some(route), params.0, request)
            };
        // The name of an image has slashes, which a proxy may have unescaped.
        http_router = http_router.route(
            &route.path.replace("images/{", "images/{*"),
            on(filter, handler),
        );
    }
    let unknown = move |State(entry): State<EntryPoint>, request: Request<Body>| {
        pipeline::run(entry, None, Ok(Vec::new()), request)
    };
    http_router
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
pub(crate) async fn dispatch(
    app: &Arc<App>,
    route: &Route,
    request: ApiRequest,
) -> ApiResult<Response<Body>> {
    match route.op {
        Op::Health => health::get(app, &request).await,
        Op::Metrics => health::metrics(app).await,
        Op::OpenApi | Op::OpenApiVersioned => Ok(openapi(app)),
        Op::ClusterGet => cluster::get(app, &request).await,
        Op::ClusterMembers => cluster::members(app, &request).await,
        Op::PeerList | Op::PeerRemove => peers::serve(app, route.op, request).await,
        Op::KeyList => gossip_keys::list(app).await,
        Op::KeyInstall | Op::KeyUse | Op::KeyRemove => {
            gossip_keys::act(app, route.op, request).await
        }
        Op::ClusterResources => cluster::resources(app).await,
        Op::ClusterBackup | Op::ClusterRestore => backups::act(app, &request).await,
        Op::NodeList => nodes::list(app, &request).await,
        Op::NodeGet => nodes::get(app, &request).await,
        Op::NodeResources => nodes::resources(app, &request).await,
        Op::NodeHealth => nodes::health(app, &request).await,
        Op::NodeLabel => nodes::label(app, request).await,
        Op::NodeDrain => nodes::drain(app, request).await,
        Op::NodeCordon | Op::NodeUncordon => nodes::cordon(app, route.op, request).await,
        Op::NodeRemove => nodes::remove(app, request).await,
        Op::JobSubmit => submit::job(app, request).await,
        Op::JobList => jobs::list(app, &request).await,
        Op::JobGet => jobs::get(app, &request).await,
        Op::JobTasks => tasks::list(app, &request).await,
        Op::JobResults => results::stream(app, &request).await,
        Op::JobLogs | Op::SandboxLogs | Op::ExecOutput | Op::WorkloadLogs => {
            crate::log_events::serve(app, request).await
        }
        Op::JobCancel | Op::JobRetry | Op::JobPause | Op::JobResume => {
            jobs::act(app, request).await
        }
        Op::JobRemove | Op::SweepRemove => jobs::remove(app, &request).await,
        Op::SweepSubmit => submit::sweep(app, request).await,
        Op::SweepList => sweeps::list(app, &request).await,
        Op::SweepGet => sweeps::get(app, &request).await,
        Op::SweepResults => sweeps::results(app, &request).await,
        Op::SweepCancel | Op::SweepPause | Op::SweepResume => sweeps::act(app, request).await,
        Op::SweepExtend | Op::SweepFinish => sweeps::act(app, request).await,
        Op::SandboxCreate => submit::sandbox(app, request).await,
        Op::SandboxList => sandboxes::list(app, &request).await,
        Op::SandboxGet => sandboxes::get(app, &request).await,
        Op::SandboxDelete => sandboxes::delete(app, request).await,
        Op::SandboxTimeout => sandboxes::timeout(app, request).await,
        Op::ExecStart | Op::WorkloadExecStart => execs::start(app, request).await,
        Op::ExecList => execs::list(app, &request).await,
        Op::ExecGet | Op::WorkloadExecGet => execs::get(app, &request).await,
        Op::ExecInput | Op::WorkloadExecInput => execs::input(app, request).await,
        Op::ExecSignal | Op::WorkloadExecSignal => execs::signal(app, &request).await,
        Op::ExecResize | Op::WorkloadExecResize => execs::resize(app, &request).await,
        Op::SandboxSignal => execs::signal_all(app, &request).await,
        Op::FileGet | Op::FileEntries => files::get(app, &request).await,
        Op::FilePut => files::put(app, request).await,
        Op::FileDelete => files::delete(app, &request).await,
        Op::SandboxStop => sandboxes::stop(app, &request).await,
        Op::SandboxStart => sandboxes::start(app, &request).await,
        Op::ExecEvents | Op::WorkloadExecEvents => execs::events(app, request).await,
        Op::ArchiveGet => files::pack(app, &request).await,
        Op::ArchivePut => files::unpack(app, &request).await,
        Op::ChannelOpen => crate::channels::open(app, &request).await,
        Op::ChannelRead => crate::channels::read(app, &request).await,
        Op::ChannelWrite => crate::channels::write(app, &request).await,
        Op::ChannelClose => crate::channels::close(app, &request).await,
        Op::SnapshotListAll => snapshots::list_all(app, &request).await,
        Op::SnapshotDelete => to_the_end(snapshots::delete(app.clone(), request)).await,
        Op::SnapshotList => snapshots::list(app, &request).await,
        Op::SnapshotCreate => to_the_end(snapshots::create(app.clone(), request)).await,
        Op::WorkloadList => workloads::list(app, &request).await,
        Op::WorkloadApply => workloads::apply(app, &request).await,
        Op::WorkloadGet => workloads::get(app, &request).await,
        Op::WorkloadPlan => workloads::plan(app, &request).await,
        Op::WorkloadRevisions => workloads::revisions::list(app, &request).await,
        Op::WorkloadInstances => workloads::instances::list(app, &request).await,
        Op::WorkloadScale
        | Op::WorkloadStop
        | Op::WorkloadStart
        | Op::WorkloadRestart
        | Op::WorkloadRollback => workloads::change(app, &request).await,
        Op::WorkloadDelete => workloads::delete(app, &request).await,
        Op::WorkloadExplain => workloads::explain(app, &request).await,
        Op::StackList => stacks::list(app, &request).await,
        Op::StackGet => stacks::get(app, &request).await,
        Op::StackApply => stacks::apply(app, request).await,
        Op::StackPlan => stacks::plan(app, &request).await,
        Op::StackRedeploy => stacks::redeploy(app, request).await,
        Op::StackDelete => stacks::delete(app, &request).await,
        Op::StackWebhookGet => stacks::webhook(app, &request).await,
        Op::StackPush => stacks::receive_push(app, &request).await,
        Op::TokenCreate => tokens::create(app, request).await,
        Op::TokenList => tokens::list(app, &request).await,
        Op::TokenRevoke => tokens::revoke(app, request).await,
        Op::NamespaceList => namespaces::list(app, &request).await,
        Op::NamespaceGet => namespaces::get(app, &request).await,
        Op::NamespacePut => namespaces::put(app, request).await,
        Op::NamespaceRetention => namespaces::retention(app, &request).await,
        Op::NamespaceRemove => namespaces::remove(app.clone(), request).await,
        Op::CaGet => ca::get(app).await,
        Op::CaDeny | Op::CaAllow | Op::CaIssue | Op::CaRotate => ca::act(app, request).await,
        Op::JoinTokenCreate => join_tokens::create(app, request).await,
        Op::JoinTokenList => join_tokens::list(app, &request).await,
        Op::JoinTokenRevoke => join_tokens::revoke(app, request).await,
        Op::EventList => events::list(app, &request).await,
        Op::EventVerify => events::verify(app).await,
        Op::Explain => explain::get(app, &request).await,
        Op::ImageLoad => images::load(app, &request).await,
        Op::ContentMissing => crate::contents::missing(app, &request).await,
        Op::ContentWrite => crate::contents::write(app, &request).await,
        Op::JobFiles => crate::outputs::list(app, &request).await,
        Op::JobFile => crate::outputs::get(app, &request).await,
        Op::SecretList => crate::secrets::list(app, &request).await,
        Op::SecretGet => crate::secrets::get(app, &request).await,
        Op::ScheduleList => crate::schedules::list(app, &request).await,
        Op::ScheduleGet => crate::schedules::get(app, &request).await,
        Op::ScheduleApply => crate::schedules::apply(app, &request).await,
        Op::SchedulePause | Op::ScheduleResume | Op::ScheduleRun | Op::ScheduleRemove => {
            crate::schedules::change(app, &request).await
        }
        Op::SecretLink => crate::vault_secrets::link(app, &request).await,
        Op::SecretSet => crate::secrets::set(app, &request).await,
        Op::SecretRemove => crate::secrets::remove(app, &request).await,
        Op::VolumeList => crate::volumes::list(app, &request).await,
        Op::VolumeGet => crate::volumes::get(app, &request).await,
        Op::VolumePut => crate::volumes::put(app, &request).await,
        Op::VolumeRemove => crate::volumes::remove(app, &request).await,
        Op::ImagePull => crate::pulls::pull(app, &request).await,
        Op::PullList => crate::pulls::list(app, &request).await,
        Op::ImageGet => crate::pulls::get(app, &request).await,
        Op::ImageRemove => crate::pulls::remove(app, &request).await,
        Op::JobSubmissionGet | Op::SweepSubmissionGet => crate::resubmit::get(app, &request).await,
        Op::WebhookList => crate::webhooks::list(app, &request).await,
        Op::WebhookGet => crate::webhooks::get(app, &request).await,
        Op::WebhookPut => crate::webhooks::put(app, &request).await,
        Op::WebhookRemove => crate::webhooks::remove(app, &request).await,
        Op::WebhookTest => crate::webhooks::test(app, &request).await,
        Op::ImageList => images::list(app, &request).await,
    }
}
