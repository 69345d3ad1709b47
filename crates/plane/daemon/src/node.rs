//! Starts the leader loop, worker session and gateway in order, and stops them in reverse.

pub(crate) mod standalone;

use std::fs;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use prism_control::{ControlError, LeaderState, LeaderWatch};
use prism_faults::point;
use prism_gateway::{Gateway, GatewayConfig};
use prism_gossip::mdns::Announcement;
use prism_proxy::ProxyClient;
use prism_runtime::Runtime;
use prism_sandbox::ProcessRuntime;
use prism_store::BoxFuture;
use prism_types::{Bytes, NodeId};
use prism_worker::{PlainInstead, Worker};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::NodeConfig;
use crate::credentials::{self, Credentials};
use crate::error::NodeError;
use crate::extension::ServiceTask;
use crate::grpc::GrpcListener;
use crate::host_files::EngineFiles;
use crate::introduction::ServerAnnouncer;
use crate::members::{self, StartingServer};
use crate::peer_dialer::PeerDialer;
use crate::services::{self, CredentialSource};
use crate::session::RemoteLeader;
use crate::store_backend::{self, StoreBackend};
use crate::{
    bootstrap, disk, forget, format, format_upgrade, gossip, identity, leadership, open_files,
    retention, saved_addresses, session,
};

/// How long the parts of a node may take to stop.
pub(crate) const STOP_WAIT: Duration = Duration::from_secs(10);
/// So long a leader that is to stop may wait for its last commit, which never comes without a majority.
const LAST_COMMIT: Duration = Duration::from_secs(3);
/// After so long work that ends with the node is asked to, whatever else has not stopped.
const WORK_FIRST: Duration = Duration::from_secs(1);
/// The exit status of a process in which a part of the node panicked.
const EXIT_PANIC: i32 = 70;
/// Logs kept on a node.
const LOGS_TOTAL: Bytes = Bytes(4 << 30);

/// Held by a part without which the node only seems to live. When that part panics, the process ends as it does when the disk
/// fails: the next start reads back what is true.
pub(crate) struct PanicGuard(pub(crate) &'static str);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // A closed stderr must not keep the process alive.
            let _said = writeln!(
                io::stderr(),
                "error: {} has panicked, which is a bug in Prism; the node is exiting; acknowledged changes are on disk and running work continues\n  next: restart the node\n  more: prismctl explain PRISM-I001",
                self.0
            );
            std::process::exit(EXIT_PANIC)
        }
    }
}

/// A node that runs.
#[derive(Debug)]
pub struct Node {
    /// Where its API is.
    pub api: SocketAddr,
    /// Whether that is with TLS.
    pub tls: bool,
    /// Address of the gRPC node service, if it is enabled.
    pub grpc: Option<SocketAddr>,
    /// Where members come to, if they may.
    pub serf: Option<String>,
    /// The same, if nobody named it and it was picked among the machine's addresses.
    pub guessed_address: Option<SocketAddr>,
    /// What those who use it from here need.
    pub credentials: watch::Receiver<Credentials>,
    /// Its name.
    pub name: prism_types::Name,
    /// Its id.
    pub id: NodeId,
    seats: LeaderWatch,
    store: StoreBackend,
    runtime: Arc<ProcessRuntime>,
    runs_end: bool,
    extension: Option<Arc<dyn crate::NodeExtension>>,
    data_dir: PathBuf,
    stop_serving: CancellationToken,
    stop_leading: CancellationToken,
    serving: Vec<JoinHandle<()>>,
    leading: JoinHandle<Result<(), ControlError>>,
    _lock: Option<fs::File>,
    _announced: Option<Announcement>,
}

/// Starts a node and waits until it takes work. A server that has joined others waits until one of them leads, for a moment.
///
/// # Errors
/// When a part of it does not start; nothing is left running.
pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<Node, NodeError>> {
    Box::pin(async move {
        let data = &config.data_dir;
        crate::mount_check::check(&config.data_dir)?;
        prepare_directory(&config)?;
        let kept =
            crate::unused::kept_unless_joining_another(&config, members::kept(data)?).await?;
        let mut opening = members::prepare(&config, kept).await?;
        let peer_dialer = PeerDialer::new(&opening.peers);
        let store = StoreBackend::open(&config, &mut opening, &peer_dialer).await?;
        crate::permissions::close_own_folders(data);
        match start_on(&config, store.clone(), peer_dialer, opening).await {
            Ok(node) => Ok(node),
            Err(e) => {
                if config.runs_end_with_node {
                    services::stop_proxy(data).await;
                }
                store.close().await;
                Err(e)
            }
        }
    })
}

/// Creates the data directory, and checks that this server can use it.
fn prepare_directory(config: &NodeConfig) -> Result<(), NodeError> {
    let data = &config.data_dir;
    let directory = |e| NodeError::Directory(data.display().to_string(), e);
    let mut private = fs::DirBuilder::new();
    private.recursive(true).mode(0o700);
    point!("node.dir.before_make")
        .and_then(|()| private.create(data))
        .and_then(|()| point!("node.dir.after_make"))
        .map_err(directory)?;
    format::check(data, format::OF_SERVERS)?;
    prism_sandbox::drop_default_acl(data);
    store_backend::fits(data, config)
}

/// What a node consists of while it is put together.
struct NodeParts {
    seats: LeaderWatch,
    stop_serving: CancellationToken,
    stop_leading: CancellationToken,
    leading: JoinHandle<Result<(), ControlError>>,
    serving: Vec<JoinHandle<()>>,
    /// Stops the tasks if the start fails, so that they do not run on against a closed store.
    stop_on_failure: [DropGuard; 2],
}

impl NodeParts {
    /// The caller adds the directory's lock and any cluster addresses.
    fn into_node(
        self,
        config: &NodeConfig,
        identity: identity::Identity,
        api: SocketAddr,
        credentials: watch::Receiver<Credentials>,
        store: StoreBackend,
        runtime: Arc<ProcessRuntime>,
    ) -> Node {
        for guard in self.stop_on_failure {
            guard.disarm();
        }
        Node {
            api,
            tls: config.api_tls,
            grpc: None,
            guessed_address: None,
            serf: None,
            credentials,
            name: identity.name,
            id: identity.id,
            seats: self.seats,
            store,
            runtime,
            runs_end: config.runs_end_with_node,
            extension: config.extension.clone(),
            data_dir: config.data_dir.clone(),
            stop_serving: self.stop_serving,
            stop_leading: self.stop_leading,
            serving: self.serving,
            leading: self.leading,
            _lock: None,
            _announced: None,
        }
    }
}

async fn start_on(
    config: &NodeConfig,
    store: StoreBackend,
    dialer: PeerDialer,
    mut opening: StartingServer,
) -> Result<Node, NodeError> {
    let data = &config.data_dir;
    let (listener, api) = listen(config.api, data).await?;
    let mut grpc = GrpcListener::bind(config).await?;
    opening.listen_as_stored(config, &store).await?;
    opening.fits(data, &store).await?;
    let identity = opening.identity(data, config.name.as_ref(), store.is_alone())?;
    let token_name = config.token_name.filter(|_| opening.number() == 1);
    let proxy = services::proxy_client(config, identity.id, opening.exposure()).await?;
    let mut parts = lead(config, &store, dialer.clone(), identity.id).await?;
    let (worker, runtime) = open_apart(config, &identity, proxy.clone()).await?;
    opening.found(data, &parts.seats, &identity).await?;
    bootstrap::admit(data, config.expect, &parts.seats).await?;
    let desk = crate::api::AuthorityHandle::new(data);
    let gateway = gateway_config(config, &store, &identity, &mut parts, (&opening, &desk))?;
    let deps = dialer.deps(&parts.seats, &store);
    let gateway = Gateway::new(api, deps, gateway, parts.stop_serving.clone());
    let announced = opening.announce(config, &identity);
    let serf = opening.advertised.clone().filter(|_| opening.me.is_some());
    let (seats, stop) = (&parts.seats, (&parts.stop_serving, &parts.stop_leading));
    let opened = opening.open(&mut parts.serving, seats, &store, &gateway, data, stop);
    let known = opened.await?;
    if let Some(listener) = &known {
        dialer.open_unless_copy(listener, &store).await?;
        look_after_members(config, listener, (&store, &dialer), proxy, &mut parts)?;
    }
    let (told, credentials) = watch::channel(Credentials::default());
    let introduction = ServerAnnouncer {
        seats: parts.seats.clone(),
        store: store.clone(),
        listener: known.clone(),
        peers: opening.peers.clone(),
        name: token_name.map_or_else(|| format!("server-{}", identity.name), str::to_owned),
        credentials: told.clone(),
        data: data.clone(),
    };
    let (tasks, stop) = (&mut parts.serving, parts.stop_serving.clone());
    tasks.extend(introduction.make(stop.clone()).await?);
    store.began(data, &parts.seats).await?;
    let (server, issuer) = ((api, &parts.seats, &store), (&mut opening, known, &*desk));
    let served = crate::api::serve(config, server, issuer, (&mut *tasks, &stop)).await?;
    tasks.extend(grpc.serve(config, identity.id, &gateway, served.face.clone()));
    let face = served.face.filter(|_| config.api_tls);
    let follow = |pin| prism_spawn::task(credentials::follow_pin(told, pin, stop.clone()));
    tasks.extend(served.pin.filter(|_| config.api_tls).map(follow));
    tasks.push(prism_spawn::task(serve_api(listener, gateway, face)));
    let remote = Some(RemoteLeader::new(dialer));
    let session = session::keep(parts.seats.clone(), remote, worker, stop);
    tasks.push(prism_spawn::task(session));
    let mut node = parts.into_node(config, identity, api, credentials, store, runtime);
    node.grpc = grpc.address;
    node.guessed_address = opening.remembered.chosen.filter(|_| serf.is_some());
    node.serf = serf;
    node._lock = opening.lock;
    node._announced = announced;
    Ok(node)
}

/// Begins what a server does once members can come to it.
fn look_after_members(
    config: &NodeConfig,
    listener: &Arc<prism_cluster::ClusterListener>,
    (store, peer_dialer): (&StoreBackend, &PeerDialer),
    proxy: Option<ProxyClient>,
    parts: &mut NodeParts,
) -> Result<(), NodeError> {
    if let Some(token) = config.expect.and_then(|e| e.token) {
        listener.answer_cohort(&token).map_err(NodeError::Member)?;
    }
    let (seats, stop) = (&parts.seats, &parts.stop_serving);
    let source = CredentialSource::Server(listener.clone());
    let follow = proxy.map(|proxy| source.follow(proxy, stop.clone()));
    parts.serving.extend(follow);
    let forget = forget::long_gone(seats.clone(), config.forget_workers_after, stop.clone());
    let room = disk::hand_over_when_full(
        config.data_dir.clone(),
        store.clone(),
        (seats.clone(), peer_dialer.clone()),
        stop.clone(),
    );
    parts
        .serving
        .extend([prism_spawn::task(forget), prism_spawn::task(room)]);
    Ok(())
}

/// Listens for the API, and keeps its port for the next start.
async fn listen(api: SocketAddr, data: &Path) -> Result<(TcpListener, SocketAddr), NodeError> {
    let failed = |e| NodeError::Listen(api, e);
    let kept = data.join("port");
    let before = fs::read_to_string(&kept).ok();
    let before = before.and_then(|text| text.trim_end().parse().ok());
    let (listener, listens) = saved_addresses::listen(api, before).await.map_err(failed)?;
    if before != Some(listens.port()) {
        // Without it the next start is elsewhere.
        let _ = fs::write(kept, format!("{}\n", listens.port()));
    }
    Ok((listener, listens))
}

/// The gateway settings that do not depend on cluster membership.
fn base_gateway_config(
    config: &NodeConfig,
    store: &StoreBackend,
    identity: &identity::Identity,
    seats: &LeaderWatch,
) -> GatewayConfig {
    let name = identity.name.to_string();
    let mut gateway = GatewayConfig::new(name.clone(), env!("CARGO_PKG_VERSION"));
    gateway.token_hint =
        "restart this server: it creates an administrator token if it has none".to_owned();
    gateway.disk = Some(disk::gauge(&config.data_dir, store, &name));
    gateway.peers = Some(store.peers(seats));
    gateway.store = store.gauge();
    gateway.spool = config.data_dir.clone();
    gateway.allow_plain = config.allow_plain;
    gateway.docker_host = config.drivers.docker_host.clone();
    gateway.checkout_dir = config.data_dir.join("stack-sources");
    // A killed server leaves its checkouts and image archives behind.
    let _usually_missing = fs::remove_dir_all(&gateway.checkout_dir);
    gateway.cors_origins = config.cors_origins.clone();
    gateway.tls = config.api_tls;
    gateway.memory = (!config.is_brief).then(retention::memory);
    gateway.connections_max = open_files::for_api();
    gateway
}

/// What the gateway is told of this server; begins the gossip that it tells of, if this server has any.
fn gateway_config(
    config: &NodeConfig,
    store: &StoreBackend,
    identity: &identity::Identity,
    parts: &mut NodeParts,
    (opening, desk): (&StartingServer, &Arc<crate::api::AuthorityHandle>),
) -> Result<GatewayConfig, NodeError> {
    let mut gateway = base_gateway_config(config, store, identity, &parts.seats);
    gateway.joining = opening.joining()?;
    gateway.authority = Some(desk.clone());
    // Beneath an etcd servers need not know each other.
    if let StoreBackend::Raft(raft) = store
        && let Some(gossip_service) = opening.gossip(config, identity, desk)
    {
        gateway.gossip = Some(gossip_service.clone());
        let (seats, stop) = (parts.seats.clone(), parts.stop_serving.clone());
        let keep = gossip::keep(gossip_service, raft.clone(), seats, stop);
        parts.serving.push(prism_spawn::task(keep));
    }
    if let Some(extension) = &config.extension {
        let services = extension.extend_gateway(config, &mut gateway, &parts.seats)?;
        spawn_services(services, &parts.stop_serving, &mut parts.serving);
    }
    Ok(gateway)
}

fn spawn_services(
    services: Vec<ServiceTask>,
    stop: &CancellationToken,
    tasks: &mut Vec<JoinHandle<()>>,
) {
    for service in services {
        let stop = stop.clone();
        tasks.push(prism_spawn::task(async move {
            stop.run_until_cancelled(service).await;
        }));
    }
}

/// Serves the API until its end.
async fn serve_api(
    listener: TcpListener,
    gateway: Gateway,
    face: Option<prism_gateway::TlsProvider>,
) {
    let _vital = PanicGuard("the API");
    match face {
        Some(face) => prism_gateway::serve_tls(listener, gateway, face).await,
        None => {
            if let Err(e) = prism_gateway::serve(listener, gateway).await {
                tracing::error!(error = %e, "the API stopped");
            }
        }
    }
}

/// Begins to lead when it is this server's turn; at once when it is alone.
async fn lead(
    config: &NodeConfig,
    store: &StoreBackend,
    peer_dialer: PeerDialer,
    own: NodeId,
) -> Result<NodeParts, NodeError> {
    let first = store.first().await?;
    let (seat, seats) = LeaderWatch::new();
    if let Some((control, _)) = &first {
        seat.send_replace(LeaderState::Here(control.clone()));
    }
    let stop_leading = CancellationToken::new();
    let stop_serving = CancellationToken::new();
    let tend = store.tend(seats.clone(), peer_dialer.clone(), stop_serving.clone());
    let (store, stop) = (store.clone(), stop_leading.clone());
    let outcast = store.wait_until_removed(seats.clone(), peer_dialer, stop.clone());
    let node_lease = config.timeouts.node_lease;
    let leading = prism_spawn::task(async move {
        let _vital = PanicGuard("the leader");
        tokio::select! {
            ended = leadership::lead(store, first, seat, own, node_lease, stop) => ended,
            taken_out = outcast => Err(taken_out),
        }
    });
    prism_spawn::task(session::hold_lease_until_session(seats.clone(), own));
    format_upgrade::await_first_round(&seats).await;
    let mut serving = vec![tend];
    if let Some(extension) = &config.extension {
        let services = extension.leader_services(&seats);
        spawn_services(services, &stop_serving, &mut serving);
    }
    // `prismctl run` bounds what its runs leave by itself.
    if !config.is_brief {
        let janitor = retention::keep_to(config.retention, seats.clone(), stop_serving.clone());
        serving.push(prism_spawn::task(janitor));
    }
    Ok(NodeParts {
        stop_on_failure: [&stop_serving, &stop_leading].map(|stop| stop.clone().drop_guard()),
        seats,
        stop_serving,
        stop_leading,
        leading,
        serving,
    })
}

/// On a thread that may block: a supervisor that went away tells so while the runtime opens.
pub(crate) async fn open_apart(
    config: &NodeConfig,
    identity: &identity::Identity,
    proxy: Option<ProxyClient>,
) -> Result<(Worker, Arc<ProcessRuntime>), NodeError> {
    let (settings, own) = (config.clone(), identity.clone());
    let opened = prism_spawn::blocking(move || open_worker(&settings, &own, proxy));
    opened.await.expect("opening a worker does not panic")
}

fn open_worker(
    config: &NodeConfig,
    identity: &identity::Identity,
    proxy: Option<ProxyClient>,
) -> Result<(Worker, Arc<ProcessRuntime>), NodeError> {
    let data = &config.data_dir;
    format::raise(data)?;
    let images = config.cache_dir.as_ref().unwrap_or(data).join("images");
    prism_runtime::make_own(&images)
        .map_err(|e| NodeError::Directory(images.display().to_string(), e))?;
    let files = EngineFiles::open(&images).map_err(NodeError::Files)?;
    let files = Arc::new(files.with_max_image_size(config.offers.max_image_size));
    let mut settings =
        prism_worker::Config::new(identity.id, identity.name.clone(), data.join("worker"));
    settings.may_have_runs = |dir| dir.parent().is_some_and(crate::still_runs);
    settings.labels = config.labels.clone();
    settings.capacity = config.capacity;
    settings.granted = config.granted.clone();
    settings.offers = config.offers.clone();
    settings.cache_dir = config.cache_dir.clone().unwrap_or(settings.cache_dir);
    settings.allow_plain = config.allow_plain;
    if config.plain_instead {
        settings.plain_instead = PlainInstead::All;
        settings.passes_own_env = true;
    }
    settings.pressure_memory = config.pressure_threshold;
    settings.pressure_disk = config.pressure_disk;
    settings.heartbeat = settings.heartbeat.min(config.timeouts.max_heartbeat());
    settings.proxy = proxy;
    settings.borrowed = config.borrowed.clone();
    settings.logs_total = LOGS_TOTAL;
    settings.reconcile_interval = config.drivers.reconcile_interval;
    if !config.drivers.native {
        // Workloads of both native kinds require `process`. Sandboxes need only `container`.
        settings.disabled_kinds.push("process".to_owned());
    }
    let docker = match &config.extension {
        Some(extension) => extension.docker_driver(config, identity.id)?,
        None => None,
    };
    let guests = crate::guests::select(config, &mut settings)?;
    let mut opened = None;
    let worker = Worker::open_with_drivers(settings, files.clone(), |sink| {
        let engines = crate::engines::open(config, identity.id, guests, &files, sink)?;
        opened = Some(engines.supervisor);
        let mut drivers = config.extra_drivers.clone();
        drivers.extend(engines.drivers);
        drivers.extend(docker);
        Ok((engines.runtime, drivers))
    });
    let worker = worker.map_err(NodeError::Worker)?;
    let runtime = opened.expect("a worker that opened has its runtime");
    Ok((worker, runtime))
}

impl Node {
    /// Waits until the leader had to stop by itself.
    ///
    /// # Errors
    /// Why it stopped.
    pub fn failed(&mut self) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move {
            match (&mut self.leading).await {
                Ok(outcome) => {
                    // Its work is given to others, and nobody could end it any more.
                    self.runs_end |= matches!(outcome, Err(ControlError::TakenOut(_)));
                    outcome
                }
                Err(panic) => std::panic::resume_unwind(panic.into_panic()),
            }
        })
    }

    /// An administrator's token.
    pub fn token(&self) -> String {
        self.credentials.borrow().token.clone()
    }

    /// Which tasks no sandbox can be made for here.
    pub fn lacking(&self) -> PlainInstead {
        prism_worker::lacking(&self.runtime.capabilities())
    }

    /// Waits until the node's own worker has a session, so that work is placed.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut seats = self.seats.clone();
            loop {
                match seats.look() {
                    LeaderState::Here(control) => {
                        let mut changed = control.changed();
                        if control.node(self.id).is_some() {
                            return;
                        }
                        let _look_again =
                            tokio::time::timeout(Duration::from_millis(20), changed.changed())
                                .await;
                    }
                    // Its session is with another server, which knows.
                    LeaderState::There(_) => return,
                    // Too few servers are there to decide, or it is no server of the cluster yet: it answers, and says so.
                    LeaderState::Nowhere if !self.store.is_alone() => return,
                    LeaderState::Nowhere => seats.changed().await,
                }
            }
        })
    }

    /// Waits a moment until the ends of the tasks are recorded that it had before it was started.
    pub(crate) async fn reported(&self) {
        const PATIENCE: Duration = Duration::from_secs(5);
        let Some(control) = self.seats.here() else {
            return;
        };
        let mut changed = control.changed();
        let has_tasks = || control.read(|s| s.node(self.id).is_some_and(|n| n.tasks() > 0));
        let wait = async { while has_tasks().await && changed.changed().await.is_ok() {} };
        let _else_they_are_shown_as_running = tokio::time::timeout(PATIENCE, wait).await;
    }

    /// Stops in order: no new requests, no reports, then what runs (if it ends with the node), the leader, the store.
    /// Leadership is handed over meanwhile, and the cluster port closes only after that.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_serving.cancel();
            let drained = CancellationToken::new();
            let handover = prism_spawn::task(crate::handover::during_shutdown(
                self.store.clone(),
                self.seats.clone(),
                drained.clone(),
            ));
            let parts = async {
                let end = tokio::time::Instant::now() + STOP_WAIT;
                for part in self.serving {
                    if tokio::time::timeout_at(end, part).await.is_err() {
                        tracing::warn!("a component did not stop in time; continuing shutdown");
                    }
                }
                drained.cancel();
            };
            let mut parts = std::pin::pin!(parts);
            // A part may wait for servers that are gone, and whoever stops a container does not.
            let has_stopped = tokio::time::timeout(WORK_FIRST, &mut parts).await.is_ok();
            let (runtime, runs_end, id) = (self.runtime, self.runs_end, self.id);
            let (extension, data) = (self.extension, self.data_dir.clone());
            let ended = prism_spawn::blocking(move || {
                if runs_end {
                    if let Some(extension) = extension {
                        extension.stop_workloads(&data, &*runtime);
                    }
                    runtime.shutdown();
                    Worker::remove_secrets(id);
                }
            });
            if !has_stopped {
                parts.await;
            }
            let _ended_or_panicked = ended.await;
            if runs_end {
                services::stop_proxy(&self.data_dir).await;
            }
            let _done_or_panicked = handover.await;
            self.stop_leading.cancel();
            if !self.leading.is_finished() {
                let _ended = tokio::time::timeout(LAST_COMMIT, self.leading).await;
            }
            drop(self.seats);
            self.store.close().await;
        })
    }
}
