//! State shared by all handlers, the router built from the route table, and handler dispatch.

use std::sync::{Arc, Weak};

use axum::Router;
use axum::body::Body;
use axum::extract::{RawPathParams, State};
use axum::http::{Request, Response};
use axum::routing::{MethodFilter, on};
use bytes::Bytes;
use prism_agent_service::AgentService;
use prism_api::{Method, Op, ROUTES, Route};
use prism_control::Control;
use prism_state::{AccessCommand, Command, Reply, Subject};
use prism_telemetry::trace;
use prism_types::{Outcome, Reason, Rejection, TimeMs};
use tokio_util::sync::CancellationToken;

use crate::GatewayConfig;
use crate::api_cluster::{
    backups, ca, cluster, explain, gossip_keys, join_tokens, namespaces, nodes, peers, tokens,
};
use crate::api_data::{events, images};
use crate::api_instances::{
    agents, execs, files, sandbox_start, sandboxes, snapshots, stacks, workloads,
};
use crate::api_jobs::{jobs, results, submit, sweeps, tasks};
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::memory_budget::MemoryBudget;
use crate::handler::response;
use crate::handler::stream::StreamCounter;
use crate::listener::counters::Metrics;
use crate::listener::health;
use crate::listener::leader_router::{self, LeaderRouter};
use crate::middleware::idempotency::ReplayCache;
use crate::middleware::pipeline;
use crate::remote::{NoRemoteClusters, RemoteClusters};

/// State shared by all requests, across leadership terms.
#[derive(Debug)]
pub(crate) struct GatewayShared {
    pub(crate) config: GatewayConfig,
    pub(crate) metrics: Metrics,
    pub(crate) replays: ReplayCache,
    pub(crate) removed_jobs: crate::handler::removed_views::RemovedViews<prism_api::JobView>,
    pub(crate) removed_workloads:
        crate::handler::removed_views::RemovedViews<prism_api::WorkloadView>,
    pub(crate) image_lookups: workloads::SuspendedLookups,
    pub(crate) stack_loads: stacks::BackgroundLoads,
    pub(crate) pushes: stacks::PushQueue,
    /// The OpenAPI document, rendered on first use.
    openapi: std::sync::OnceLock<Bytes>,
    /// Memory budgets for large and for small request bodies.
    pub(crate) bodies: MemoryBudget,
    pub(crate) small_bodies: MemoryBudget,
    /// Ensures that large submissions are parsed one at a time.
    pub(crate) submission_lock: tokio::sync::Mutex<()>,
    /// Held while a managed volume is created or removed.
    pub(crate) volumes: tokio::sync::Mutex<()>,
    /// Memory budget for buffered responses that are being sent.
    pub(crate) responses: MemoryBudget,
    /// Counts the open streaming responses.
    pub(crate) streams: StreamCounter,
    /// Slots for clients that follow a stream. There are fewer than connections, so other requests are still served.
    pub(crate) followers: Arc<tokio::sync::Semaphore>,
    /// Per-object locks for read-modify-write operations.
    pub(crate) locks: crate::handler::locks::Locks,
    pub(crate) sandbox_key: crate::middleware::sandbox_credential::keys::KeyCache,
    /// Disk budget for spooled request bodies.
    pub(crate) spooled: MemoryBudget,
    /// The backup being uploaded.
    pub(crate) incoming_backup: backups::IncomingBackup,
    pub(crate) address: String,
    pub(crate) started: TimeMs,
}

/// Handler state for one leadership term.
#[derive(Debug)]
pub(crate) struct App {
    pub(crate) control: Control,
    pub(crate) agents: Arc<AgentService>,
    pub(crate) federation: Arc<dyn RemoteClusters>,
    common: Arc<GatewayShared>,
    /// Closes open streams when the server stops or loses leadership.
    pub(crate) stop: CancellationToken,
    pub(crate) sweep_caches: sweeps::SweepCaches,
    leader_since: std::time::Instant,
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
    ) -> Arc<Self> {
        let federation: Arc<dyn RemoteClusters> = match common.config.federation {
            Some(create) => create(control.clone()),
            None => Arc::new(NoRemoteClusters),
        };
        Arc::new_cyclic(|app| Self {
            agents: Arc::new(AgentService::new(control.clone(), Weak::<Self>::clone(app))),
            federation,
            control,
            common,
            stop,
            sweep_caches: sweeps::SweepCaches::default(),
            leader_since: std::time::Instant::now(),
        })
    }

    /// Waits briefly for a node early in a term, because nodes take a moment to find a new leader.
    pub(crate) async fn await_node(&self, id: prism_types::NodeId) {
        while self.control.node(id).is_none() && self.leader_since.elapsed().as_secs() < 3 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
}

impl GatewayShared {
    pub(crate) fn new(config: GatewayConfig, address: String) -> Self {
        Self {
            started: leader_router::now(),
            openapi: std::sync::OnceLock::new(),
            bodies: MemoryBudget::new(
                "large request bodies",
                config.bodies_max,
                config.budget_timeout,
            ),
            small_bodies: MemoryBudget::new(
                "request bodies",
                config.small_bodies_max,
                config.budget_timeout,
            ),
            volumes: tokio::sync::Mutex::default(),
            submission_lock: tokio::sync::Mutex::default(),
            responses: MemoryBudget::new("answers", config.responses_max, config.budget_timeout),
            streams: StreamCounter::default(),
            locks: crate::handler::locks::Locks::default(),
            sandbox_key: crate::middleware::sandbox_credential::keys::KeyCache::default(),
            spooled: MemoryBudget::new("uploads", config.spool_max, config.budget_timeout),
            followers: Arc::new(tokio::sync::Semaphore::new(
                config.connections_max - config.connections_max / 8,
            )),
            incoming_backup: backups::IncomingBackup::default(),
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

/// The router state for requests from clients, or for requests forwarded by another server.
#[derive(Clone, Debug)]
pub(crate) struct EntryPoint {
    pub(crate) router: Arc<LeaderRouter>,
    pub(crate) is_forwarded: bool,
}

impl App {
    /// Proposes a change for the caller, with the request's idempotency key and an audit event.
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

    /// The namespace that a request operates in.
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

    /// Runs an operation on a node for the caller, and records an audit event unless it definitely had no effect.
    pub(crate) async fn on_node<T>(
        &self,
        request: &ApiRequest,
        subject: Subject,
        work: impl Future<Output = Result<T, Rejection>>,
    ) -> ApiResult<T> {
        let result = request.effect.record(work.await);
        let outcome = match &result {
            Ok(_) => Outcome::Applied,
            Err(why) => why.outcome,
        };
        if outcome != Outcome::NotApplied
            && let Some(origin) = request.origin()
        {
            self.control
                .record_audit(
                    Command::Access(AccessCommand::RecordAudit { subject, outcome }),
                    origin,
                )
                .await?;
        }
        Ok(result?)
    }
}

/// Runs `work` to completion even if the client disconnects. The node finishes the operation
/// anyway, so the audit log and quota must record it.
pub(crate) async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = ApiResult<T>> + Send + 'static,
) -> ApiResult<T> {
    let work = trace::in_context(trace::current(), Box::pin(work));
    prism_spawn::task(work).await.unwrap_or_else(|_| {
        let why = "the server aborted the request; it is not known whether it was applied";
        Err(Rejection {
            outcome: Outcome::Unknown,
            ..Rejection::new(Reason::Lost, why)
        }
        .into())
    })
}

/// Builds the HTTP router from the route table.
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
        // Image names contain slashes, which a proxy may have unescaped. Forwarded paths contain them too.
        let path = route
            .path
            .replace("images/{", "images/{*")
            .replace("{path}", "{*path}");
        http_router = http_router.route(&path, on(filter, handler));
    }
    let unknown = move |State(entry): State<EntryPoint>, request: Request<Body>| {
        pipeline::run(entry, None, Ok(Vec::new()), request)
    };
    http_router
        .fallback(unknown)
        .method_not_allowed_fallback(unknown)
        .with_state(entry)
}

/// The decoded path parameters, or the decoding error.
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
    response::with_type("application/json", document.clone())
}

/// Creates a handler's future in a stack frame of its own. In an unoptimised build, the frame of
/// [`dispatch`] would otherwise hold the futures of all handlers and overflow the stack.
fn boxed<F: Future>(handler: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(handler())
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
        Op::Health => boxed(|| health::get(app, &request)).await,
        Op::Metrics => boxed(|| crate::api_cluster::metrics::get(app)).await,
        Op::OpenApi | Op::OpenApiVersioned => Ok(openapi(app)),
        Op::ClusterGet => boxed(|| cluster::get(app, &request)).await,
        Op::ClusterMembers => boxed(|| cluster::members(app, &request)).await,
        Op::PeerList | Op::PeerRemove => boxed(|| peers::serve(app, route.op, request)).await,
        Op::KeyList => boxed(|| gossip_keys::list(app)).await,
        Op::KeyInstall | Op::KeyUse | Op::KeyRemove => {
            boxed(|| gossip_keys::handle(app, route.op, request)).await
        }
        Op::ClusterResources => boxed(|| cluster::resources(app)).await,
        Op::ClusterBackup | Op::ClusterRestore => boxed(|| backups::handle(app, &request)).await,
        Op::OverviewGet => boxed(|| crate::api_cluster::overview::get(app, &request)).await,
        Op::ChangeFeed => Ok(crate::api_cluster::changes::serve(app, &request)),
        Op::NodeList => boxed(|| nodes::list_nodes(app, &request)).await,
        Op::NodeWorkList => boxed(|| nodes::list_work(app, &request)).await,
        Op::NodeGet => boxed(|| nodes::get(app, &request)).await,
        Op::NodeResources => boxed(|| nodes::resources(app, &request)).await,
        Op::NodeHealth => boxed(|| nodes::health(app, &request)).await,
        Op::NodeLabel => boxed(|| nodes::label(app, request)).await,
        Op::NodeDrain => boxed(|| nodes::drain(app, request)).await,
        Op::NodeCordon | Op::NodeUncordon => boxed(|| nodes::cordon(app, route.op, request)).await,
        Op::NodeRemove => boxed(|| nodes::remove(app, request)).await,
        Op::JobSubmit => boxed(|| submit::job(app, request)).await,
        Op::JobList => boxed(|| jobs::list(app, &request)).await,
        Op::JobGet => boxed(|| jobs::get(app, &request)).await,
        Op::JobProgress => boxed(|| crate::api_jobs::job_progress::get(app, &request)).await,
        Op::JobTasks => boxed(|| tasks::list(app, &request)).await,
        Op::JobResults => boxed(|| results::stream(app, &request)).await,
        Op::JobLogs | Op::SandboxLogs | Op::ExecOutput | Op::WorkloadLogs | Op::AgentLogs => {
            boxed(|| crate::api_instances::log_events::serve(app, request)).await
        }
        Op::JobCancel | Op::JobRetry | Op::JobPause | Op::JobResume => {
            boxed(|| jobs::handle_change(app, request)).await
        }
        Op::JobRemove | Op::SweepRemove => boxed(|| jobs::remove(app, &request)).await,
        Op::SweepSubmit => boxed(|| submit::sweep(app, request)).await,
        Op::SweepList => boxed(|| sweeps::list(app, &request)).await,
        Op::SweepGet => boxed(|| sweeps::get(app, &request)).await,
        Op::SweepBeams => boxed(|| sweeps::beams(app, &request)).await,
        Op::SweepAnalysis => boxed(|| sweeps::analysis(app, &request)).await,
        Op::SweepResults => boxed(|| sweeps::results(app, &request)).await,
        Op::SweepCancel | Op::SweepPause | Op::SweepResume => {
            boxed(|| sweeps::act(app, request)).await
        }
        Op::SweepExtend | Op::SweepFinish => boxed(|| sweeps::act(app, request)).await,
        Op::SandboxCreate => boxed(|| sandbox_start::sandbox(app, request)).await,
        Op::SandboxList => boxed(|| sandboxes::list(app, &request)).await,
        Op::SandboxGet => boxed(|| sandboxes::get(app, &request)).await,
        Op::SandboxDelete => boxed(|| sandboxes::delete(app, request)).await,
        Op::SandboxTimeout => boxed(|| sandboxes::timeout(app, request)).await,
        Op::ExecStart | Op::WorkloadExecStart => boxed(|| execs::start(app, request)).await,
        Op::ExecList => boxed(|| execs::list(app, &request)).await,
        Op::ExecGet | Op::WorkloadExecGet => boxed(|| execs::get(app, &request)).await,
        Op::ExecInput | Op::WorkloadExecInput => boxed(|| execs::input(app, request)).await,
        Op::ExecSignal | Op::WorkloadExecSignal => boxed(|| execs::signal(app, &request)).await,
        Op::ExecResize | Op::WorkloadExecResize => boxed(|| execs::resize(app, &request)).await,
        Op::SandboxSignal => boxed(|| execs::signal_all(app, &request)).await,
        Op::FileGet | Op::FileEntries => boxed(|| files::get(app, &request)).await,
        Op::FilePut => boxed(|| files::put(app, request)).await,
        Op::FileDelete => boxed(|| files::delete(app, &request)).await,
        Op::SandboxPause | Op::SandboxResume => {
            boxed(|| run_to_completion(sandboxes::pause::set_paused(app.clone(), request))).await
        }
        Op::SandboxFork => {
            boxed(|| run_to_completion(crate::api_instances::forks::fork(app.clone(), request)))
                .await
        }
        Op::SandboxUpdate => {
            boxed(|| run_to_completion(sandboxes::settings::update(app.clone(), request))).await
        }
        Op::SandboxUsage => boxed(|| sandboxes::usage::get(app, &request)).await,
        Op::SandboxStop => boxed(|| sandboxes::stop(app, &request)).await,
        Op::SandboxStart => boxed(|| sandboxes::start(app, &request)).await,
        Op::ExecEvents | Op::WorkloadExecEvents => boxed(|| execs::events(app, request)).await,
        Op::ArchiveGet => boxed(|| files::pack(app, &request)).await,
        Op::ArchivePut => boxed(|| files::unpack(app, &request)).await,
        Op::ChannelOpen => boxed(|| crate::api_instances::channels::open(app, &request)).await,
        Op::ChannelRead | Op::WorkloadConsoleRead => {
            boxed(|| crate::api_instances::channels::read(app, &request)).await
        }
        Op::ChannelWrite | Op::WorkloadConsoleWrite => {
            boxed(|| crate::api_instances::channels::write(app, &request)).await
        }
        Op::ChannelClose | Op::WorkloadConsoleClose => {
            boxed(|| crate::api_instances::channels::close(app, &request)).await
        }
        Op::SnapshotListAll => boxed(|| snapshots::list_all(app, &request)).await,
        Op::SnapshotDelete => {
            boxed(|| run_to_completion(snapshots::delete(app.clone(), request))).await
        }
        Op::SnapshotList => boxed(|| snapshots::list(app, &request)).await,
        Op::WorkloadConsoleOpen => {
            boxed(|| crate::api_instances::channels::open_console(app, &request)).await
        }
        Op::WorkloadSnapshotList => boxed(|| workloads::snapshots::list(app, &request)).await,
        Op::WorkloadSnapshotCreate | Op::WorkloadSnapshotRestore | Op::WorkloadSnapshotDelete => {
            boxed(|| run_to_completion(workloads::snapshots::change(app.clone(), request))).await
        }
        Op::SnapshotCreate => {
            boxed(|| run_to_completion(snapshots::create(app.clone(), request))).await
        }
        Op::WorkloadList => boxed(|| workloads::list(app, &request)).await,
        Op::WorkloadApply => boxed(|| workloads::apply(app, &request)).await,
        Op::WorkloadGet => boxed(|| workloads::get(app, &request)).await,
        Op::WorkloadPlan => boxed(|| workloads::plan(app, &request)).await,
        Op::WorkloadRevisions => boxed(|| workloads::revisions::list(app, &request)).await,
        Op::WorkloadInstances => boxed(|| workloads::instances::list(app, &request)).await,
        Op::WorkloadScale
        | Op::WorkloadStop
        | Op::WorkloadStart
        | Op::WorkloadRestart
        | Op::WorkloadRollback => boxed(|| workloads::change(app, &request)).await,
        Op::WorkloadDelete => boxed(|| workloads::delete(app, &request)).await,
        Op::WorkloadExplain => boxed(|| workloads::explain(app, &request)).await,
        Op::AgentList => boxed(|| agents::read::list(app, &request)).await,
        Op::AgentGet => boxed(|| agents::read::get(app, &request)).await,
        Op::AgentSteps => boxed(|| agents::read::steps(app, &request)).await,
        Op::AgentPut => boxed(|| agents::apply::put(app, &request)).await,
        Op::AgentUpgrade => boxed(|| agents::apply::upgrade(app, &request)).await,
        Op::AgentDelete => boxed(|| agents::lifecycle::delete(app, &request)).await,
        Op::AgentPause | Op::AgentResume | Op::AgentCancel => {
            boxed(|| agents::lifecycle::change(app, &request)).await
        }
        Op::AgentStateGet => boxed(|| agents::directory::state(app, &request)).await,
        Op::AgentFileGet => boxed(|| agents::directory::file(app, &request)).await,
        Op::AgentStreamGet => boxed(|| agents::step_stream::get(app, &request)).await,
        Op::AgentStart
        | Op::AgentStep
        | Op::AgentFinish
        | Op::AgentWait
        | Op::AgentCancelSteps
        | Op::AgentStash
        | Op::AgentComplete
        | Op::AgentFail => boxed(|| agents::program::call(app, &request)).await,
        Op::AgentSend => boxed(|| agents::messages::send(app, &request)).await,
        Op::AgentCallCreate => boxed(|| agents::messages::call(app, &request)).await,
        Op::AgentCallGet => boxed(|| agents::messages::get_call(app, &request)).await,
        Op::TopicPublish => boxed(|| agents::messages::publish(app, &request)).await,
        Op::ApprovalList => boxed(|| agents::approvals::list(app, &request)).await,
        Op::AgentApprove => boxed(|| agents::approvals::decide(app, &request)).await,
        Op::SharedKeyList => boxed(|| agents::keys::list(app, &request)).await,
        Op::SharedKeyGet => boxed(|| agents::keys::get(app, &request)).await,
        Op::SharedKeyPut => boxed(|| agents::keys::put(app, &request)).await,
        Op::SharedKeyDelete => boxed(|| agents::keys::delete(app, &request)).await,
        Op::StackList => boxed(|| stacks::list(app, &request)).await,
        Op::StackGet => boxed(|| stacks::get(app, &request)).await,
        Op::StackApply => boxed(|| stacks::apply(app, request)).await,
        Op::StackPlan => boxed(|| stacks::plan(app, &request)).await,
        Op::StackBinds => boxed(|| stacks::locate_binds(app, &request)).await,
        Op::StackRedeploy => boxed(|| stacks::redeploy(app, request)).await,
        Op::StackDelete => boxed(|| stacks::delete(app, &request)).await,
        Op::StackWebhookGet => boxed(|| stacks::webhook(app, &request)).await,
        Op::StackPush => boxed(|| stacks::receive_push(app, &request)).await,
        Op::TokenCreate => boxed(|| tokens::create(app, request)).await,
        Op::TokenList => boxed(|| tokens::list(app, &request)).await,
        Op::TokenRevoke => boxed(|| tokens::revoke(app, request)).await,
        Op::SandboxKeyGet => {
            boxed(|| crate::middleware::sandbox_credential::keys::get_key(app, &request)).await
        }
        Op::CallerGet => crate::api_cluster::logins::get_caller(&request),
        Op::LoginLinkCreate => {
            boxed(|| crate::api_cluster::logins::create_link(app, &request)).await
        }
        Op::SessionCreate => {
            boxed(|| crate::api_cluster::logins::create_session(app, &request)).await
        }
        Op::SessionDelete => {
            boxed(|| crate::api_cluster::logins::end_sessions(app, &request)).await
        }
        Op::NamespaceList => boxed(|| namespaces::list(app, &request)).await,
        Op::NamespaceGet => boxed(|| namespaces::get(app, &request)).await,
        Op::NamespacePut => boxed(|| namespaces::put(app, request)).await,
        Op::NamespaceRetention => boxed(|| namespaces::retention(app, &request)).await,
        Op::NamespaceRemove => boxed(|| namespaces::remove(app.clone(), request)).await,
        Op::CaGet => boxed(|| ca::get(app)).await,
        Op::CaDeny | Op::CaAllow | Op::CaIssue | Op::CaRotate => {
            boxed(|| ca::handle(app, request)).await
        }
        Op::JoinTokenCreate => boxed(|| join_tokens::create(app, request)).await,
        Op::JoinTokenList => boxed(|| join_tokens::list(app, &request)).await,
        Op::JoinTokenRevoke => boxed(|| join_tokens::revoke(app, request)).await,
        Op::EventList => boxed(|| events::list(app, &request)).await,
        Op::EventVerify => boxed(|| events::verify(app)).await,
        Op::DataImpactGet => boxed(|| crate::api_cluster::impact_preview::get(app, request)).await,
        Op::Explain => boxed(|| explain::get(app, &request)).await,
        Op::ImageLoad => boxed(|| images::load(app, &request)).await,
        Op::ContentMissing => boxed(|| crate::api_data::contents::missing(app, &request)).await,
        Op::ContentWrite => boxed(|| crate::api_data::contents::write(app, &request)).await,
        Op::JobFiles => boxed(|| crate::api_jobs::outputs::list(app, &request)).await,
        Op::JobFile => boxed(|| crate::api_jobs::outputs::get(app, &request)).await,
        Op::SecretList => boxed(|| crate::api_data::secrets::list(app, &request)).await,
        Op::SecretGet => boxed(|| crate::api_data::secrets::get(app, &request)).await,
        Op::ScheduleList => boxed(|| crate::api_jobs::schedules::list(app, &request)).await,
        Op::ScheduleGet => boxed(|| crate::api_jobs::schedules::get(app, &request)).await,
        Op::ScheduleApply => boxed(|| crate::api_jobs::schedules::apply(app, &request)).await,
        Op::SchedulePause | Op::ScheduleResume | Op::ScheduleRun | Op::ScheduleRemove => {
            boxed(|| crate::api_jobs::schedules::change(app, &request)).await
        }
        Op::SecretLink => boxed(|| crate::api_data::vault_secrets::link(app, &request)).await,
        Op::SecretSet => boxed(|| crate::api_data::secrets::set(app, &request)).await,
        Op::SecretRemove => boxed(|| crate::api_data::secrets::remove(app, &request)).await,
        Op::VolumeList => boxed(|| crate::api_data::volumes::list(app, &request)).await,
        Op::VolumeGet => boxed(|| crate::api_data::volumes::get(app, &request)).await,
        Op::VolumePut => boxed(|| crate::api_data::volumes::put(app, &request)).await,
        Op::VolumeRemove => boxed(|| crate::api_data::volumes::remove(app, &request)).await,
        Op::ImagePull => boxed(|| crate::api_data::pulls::pull(app, &request)).await,
        Op::PullList => boxed(|| crate::api_data::pulls::list(app, &request)).await,
        Op::ImageGet => boxed(|| crate::api_data::pulls::get(app, &request)).await,
        Op::ImageRemove => boxed(|| crate::api_data::pulls::remove(app, &request)).await,
        Op::JobSubmissionGet | Op::SweepSubmissionGet => {
            boxed(|| crate::api_jobs::resubmit::get(app, &request)).await
        }
        Op::TemplateList => boxed(|| crate::api_instances::templates::list(app, &request)).await,
        Op::TemplateGet => boxed(|| crate::api_instances::templates::get(app, &request)).await,
        Op::TemplatePut => boxed(|| crate::api_instances::templates::put(app, &request)).await,
        Op::TemplateDelete => {
            boxed(|| crate::api_instances::templates::delete(app, &request)).await
        }
        Op::WebhookList => boxed(|| crate::api_cluster::webhooks::list(app, &request)).await,
        Op::WebhookGet => boxed(|| crate::api_cluster::webhooks::get(app, &request)).await,
        Op::WebhookPut => boxed(|| crate::api_cluster::webhooks::put(app, &request)).await,
        Op::WebhookRemove => boxed(|| crate::api_cluster::webhooks::remove(app, &request)).await,
        Op::WebhookTest => boxed(|| crate::api_cluster::webhooks::test(app, &request)).await,
        Op::PoolList => boxed(|| crate::api_cluster::pools::list(app, &request)).await,
        Op::PoolGet => boxed(|| crate::api_cluster::pools::get(app, &request)).await,
        Op::PoolApply => boxed(|| crate::api_cluster::pools::apply(app, &request)).await,
        Op::PoolPause | Op::PoolResume => {
            boxed(|| crate::api_cluster::pools::change(app, &request)).await
        }
        Op::PoolRemove => boxed(|| crate::api_cluster::pools::remove(app, &request)).await,
        Op::RemoteClusterList
        | Op::RemoteClusterGet
        | Op::RemoteClusterPut
        | Op::RemoteClusterRemove
        | Op::RemoteForwardGet
        | Op::RemoteForwardPost
        | Op::RemoteForwardPut
        | Op::RemoteForwardDelete => boxed(|| crate::api_jobs::clusters::serve(app, request)).await,
        Op::ImageList => boxed(|| images::list(app, &request)).await,
        _ => unreachable!("every route has a handler"),
    }
}
