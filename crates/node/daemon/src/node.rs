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
use prism_failpoints::point;
use prism_gateway::{Gateway, GatewayConfig};
use prism_gossip::mdns::Announcement;
use prism_proxy::ProxyClient;
use prism_runtime::Runtime;
use prism_sandbox::ProcessRuntime;
use prism_store::BoxFuture;
use prism_types::{Bytes, NodeId};
use prism_worker::{UnsandboxedFallback, Worker};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::NodeConfig;
use crate::credentials::{self, Credentials};
use crate::error::NodeError;
use crate::grpc::GrpcListener;
use crate::host_files::EngineFiles;
use crate::introduction::ServerAnnouncer;
use crate::members::{self, StartingServer};
use crate::peer_dialer::PeerDialer;
use crate::services::{self, CredentialSource};
use crate::session::RemoteLeader;
use crate::store_backend::{self, StoreBackend};
use crate::{
    bootstrap, disk, format, format_upgrade, gossip, identity, leadership, node_pruning,
    open_files, retention, saved_addresses, session,
};

/// Time limit for a node's components to stop.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a stopping leader waits for its last commit, which never completes without a quorum.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// After this delay, work that ends with the node is stopped even if other components are still running.
const STOP_WORK_AFTER: Duration = Duration::from_secs(1);
/// The exit status of a process in which a part of the node panicked.
const EXIT_PANIC: i32 = 70;
/// Maximum total size of the logs retained on a node.
const LOGS_TOTAL: Bytes = Bytes(4 << 30);

/// Exits the process if the essential component that holds this guard panics, since the node would
/// only appear alive. As after a disk failure, the next start recovers from the persisted state.
pub(crate) struct PanicGuard(pub(crate) &'static str);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // A closed stderr must not keep the process alive.
            let _ = writeln!(
                io::stderr(),
                "error: {} has panicked, which is a bug in Prism; the node is exiting; acknowledged changes are on disk and running work continues\n  next: restart the node\n  more: prismctl explain PRISM-I001",
                self.0
            );
            std::process::exit(EXIT_PANIC)
        }
    }
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    /// The API's address.
    pub api: SocketAddr,
    /// Whether the API uses TLS.
    pub tls: bool,
    /// Address of the gRPC node service, if it is enabled.
    pub grpc: Option<SocketAddr>,
    /// The advertised cluster address, if other nodes can connect.
    pub serf: Option<String>,
    /// The advertised address, if it was detected rather than configured.
    pub guessed_address: Option<SocketAddr>,
    /// Credentials for clients on this machine.
    pub credentials: watch::Receiver<Credentials>,
    /// The node's name.
    pub name: prism_types::Name,
    /// The node's ID.
    pub id: NodeId,
    leader_watch: LeaderWatch,
    store: StoreBackend,
    runtime: Arc<ProcessRuntime>,
    stops_work: bool,
    extension: Option<Arc<dyn crate::NodeExtension>>,
    data_dir: PathBuf,
    stop_serving: CancellationToken,
    stop_leading: CancellationToken,
    serving: Vec<JoinHandle<()>>,
    leading: JoinHandle<Result<(), ControlError>>,
    _lock: Option<fs::File>,
    _announced: Option<Announcement>,
}

/// Starts a node and waits until it accepts work. A server of a multi-server cluster waits briefly for a leader.
///
/// # Errors
/// Fails if a component cannot start. Nothing is left running.
pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<Node, NodeError>> {
    Box::pin(async move {
        let data = &config.data_dir;
        crate::mount_check::check(&config.data_dir)?;
        prepare_directory(&config)?;
        let membership = crate::unused_cluster::membership_unless_switching(
            &config,
            members::stored_membership(data)?,
        )
        .await?;
        let mut starting = members::prepare(&config, membership).await?;
        if let Some(me) = &starting.me {
            crate::upgrade_check::check_members(&config, me).await?;
        }
        let peer_dialer = PeerDialer::new(&starting.peers);
        let store = StoreBackend::open(&config, &mut starting, &peer_dialer).await?;
        crate::permissions::restrict_subdirs(data);
        match start_on(&config, store.clone(), peer_dialer, starting).await {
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
    format::check(data, format::SERVER_FILES)?;
    prism_sandbox::drop_default_acl(data);
    store_backend::check_backend(data, config)
}

/// The components of a node that is being started.
struct NodeParts {
    leader_watch: LeaderWatch,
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
            leader_watch: self.leader_watch,
            store,
            runtime,
            stops_work: config.runs_end_with_node,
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
    mut starting: StartingServer,
) -> Result<Node, NodeError> {
    let data = &config.data_dir;
    let (listener, api) = listen(config.api, data).await?;
    let mut grpc = GrpcListener::bind(config).await?;
    starting.listen_as_stored(config, &store).await?;
    starting.check_can_start(data, &store).await?;
    let identity = starting.identity(data, config.name.as_ref(), store.is_only_server())?;
    let token_name = config.token_name.filter(|_| starting.number() == 1);
    let proxy = services::proxy_client(config, identity.id, starting.exposure()).await?;
    let mut parts = start_leader(config, &store, dialer.clone(), identity.id).await?;
    let bound = config.with_api(api);
    let (worker, runtime) = open_worker_async(&bound, &identity, proxy.clone()).await?;
    starting
        .init_cluster(data, &parts.leader_watch, &identity)
        .await?;
    bootstrap::register_join_token(data, config.bootstrap_expect, &parts.leader_watch).await?;
    let authority = crate::api::AuthorityHandle::new(data);
    let gateway = gateway_config(
        config,
        &store,
        &identity,
        &mut parts,
        (&starting, &authority),
    )?;
    let deps = dialer.deps(&parts.leader_watch, &store);
    let gateway = Gateway::new(api, deps, gateway, parts.stop_serving.clone());
    let announced = starting.announce(config, &identity);
    let serf = starting
        .advertised
        .clone()
        .filter(|_| starting.me.is_some());
    let cluster = start_cluster_listener(&mut starting, &mut parts, &store, &gateway, data).await?;
    if let Some(listener) = &cluster {
        dialer.open_unless_copy(listener, &store).await?;
        start_member_tasks(config, listener, (&store, &dialer), proxy, &mut parts)?;
    }
    let (publisher, credentials) = watch::channel(Credentials::default());
    let announcer = ServerAnnouncer {
        leader_watch: parts.leader_watch.clone(),
        store: store.clone(),
        listener: cluster.clone(),
        peers: starting.peers.clone(),
        name: token_name.map_or_else(|| format!("server-{}", identity.name), str::to_owned),
        credentials: publisher.clone(),
        data: data.clone(),
    };
    let (tasks, stop) = (&mut parts.serving, parts.stop_serving.clone());
    tasks.extend(announcer.announce(stop.clone()).await?);
    store.mark_initialized(data, &parts.leader_watch).await?;
    let (server, issuer) = (
        (api, &parts.leader_watch, &store),
        (&mut starting, cluster, &*authority),
    );
    let served = crate::api::prepare_tls(config, server, issuer, (&mut *tasks, &stop)).await?;
    tasks.extend(grpc.serve(config, identity.id, &gateway, served.grpc, &authority));
    let tls = served.provider.filter(|_| config.api_tls);
    let follow = |pin| prism_spawn::task(credentials::follow_pin(publisher, pin, stop.clone()));
    tasks.extend(served.pin.filter(|_| config.api_tls).map(follow));
    tasks.push(prism_spawn::task(serve_api(listener, gateway, tls)));
    let remote = Some(RemoteLeader::new(dialer));
    let session = session::run(parts.leader_watch.clone(), remote, worker, stop);
    tasks.push(prism_spawn::task(session));
    let mut node = parts.into_node(config, identity, api, credentials, store, runtime);
    node.grpc = grpc.address;
    node.guessed_address = starting.saved_addresses.chosen.filter(|_| serf.is_some());
    node.serf = serf;
    node._lock = starting.lock;
    node._announced = announced;
    Ok(node)
}

async fn start_cluster_listener(
    starting: &mut StartingServer,
    parts: &mut NodeParts,
    store: &StoreBackend,
    gateway: &Gateway,
    data: &Path,
) -> Result<Option<Arc<prism_membership::ClusterListener>>, NodeError> {
    let stop = (&parts.stop_serving, &parts.stop_leading);
    let tasks = &mut parts.serving;
    starting
        .start_listener(tasks, &parts.leader_watch, store, gateway, data, stop)
        .await
}

/// Starts the services of a server that accepts cluster connections.
fn start_member_tasks(
    config: &NodeConfig,
    listener: &Arc<prism_membership::ClusterListener>,
    (store, peer_dialer): (&StoreBackend, &PeerDialer),
    proxy: Option<ProxyClient>,
    parts: &mut NodeParts,
) -> Result<(), NodeError> {
    if let Some(token) = config.bootstrap_expect.and_then(|e| e.token) {
        listener
            .serve_bootstrap_status(&token)
            .map_err(NodeError::Member)?;
    }
    let (leader_watch, stop) = (&parts.leader_watch, &parts.stop_serving);
    let source = CredentialSource::Server(listener.clone());
    let follow = proxy.map(|proxy| source.follow(proxy, stop.clone()));
    parts.serving.extend(follow);
    let forget = node_pruning::prune_offline_workers(
        leader_watch.clone(),
        config.forget_workers_after,
        stop.clone(),
    );
    let disk_monitor = disk::hand_over_when_full(
        config.data_dir.clone(),
        store.clone(),
        (leader_watch.clone(), peer_dialer.clone()),
        stop.clone(),
    );
    parts
        .serving
        .extend([prism_spawn::task(forget), prism_spawn::task(disk_monitor)]);
    Ok(())
}

/// Binds the API listener and saves its port for the next start.
async fn listen(api: SocketAddr, data: &Path) -> Result<(TcpListener, SocketAddr), NodeError> {
    let failed = |e| NodeError::Listen(api, e);
    let port_file = data.join("port");
    let before = fs::read_to_string(&port_file).ok();
    let before = before.and_then(|text| text.trim_end().parse().ok());
    let (listener, bound) = saved_addresses::listen(api, before).await.map_err(failed)?;
    if before != Some(bound.port()) {
        // If this fails, the next start merely uses another port.
        let _ = fs::write(port_file, format!("{}\n", bound.port()));
    }
    Ok((listener, bound))
}

/// The gateway settings that do not depend on cluster membership.
fn base_gateway_config(
    config: &NodeConfig,
    store: &StoreBackend,
    identity: &identity::Identity,
    leader_watch: &LeaderWatch,
) -> GatewayConfig {
    let name = identity.name.to_string();
    let mut gateway = GatewayConfig::new(name.clone(), env!("CARGO_PKG_VERSION"));
    gateway.token_hint =
        "restart this server: it creates an administrator token if it has none".to_owned();
    gateway.disk = Some(disk::gauge(&config.data_dir, store, &name));
    gateway.peers = Some(store.peers(leader_watch));
    gateway.store = store.health_source();
    gateway.spool = config.data_dir.clone();
    gateway.allow_pool_programs = config.allow_pool_programs || config.allow_unsandboxed;
    gateway.cors_origins = config.cors_origins.clone();
    gateway.tls = config.api_tls;
    gateway.memory = (!config.is_ephemeral).then(retention::memory);
    gateway.connections_max = open_files::api_connections_max();
    gateway.services = vec![Arc::new(prism_pipelines::PipelineService)];
    gateway
}

/// Builds the gateway configuration, and starts gossip if this server uses it.
fn gateway_config(
    config: &NodeConfig,
    store: &StoreBackend,
    identity: &identity::Identity,
    parts: &mut NodeParts,
    (starting, authority): (&StartingServer, &Arc<crate::api::AuthorityHandle>),
) -> Result<GatewayConfig, NodeError> {
    let mut gateway = base_gateway_config(config, store, identity, &parts.leader_watch);
    gateway.join_endpoint = starting.joining()?;
    gateway.authority = Some(authority.clone());
    // With etcd, servers do not need gossip.
    if let StoreBackend::Raft(raft) = store
        && let Some(gossip_service) = starting.gossip(config, identity, authority)
    {
        gateway.gossip = Some(gossip_service.clone());
        let (leader_watch, stop) = (parts.leader_watch.clone(), parts.stop_serving.clone());
        let gossip_loop = gossip::run(gossip_service, raft.clone(), leader_watch, stop);
        parts.serving.push(prism_spawn::task(gossip_loop));
    }
    if let Some(extension) = &config.extension {
        extension.extend_gateway(config, &mut gateway)?;
    }
    Ok(gateway)
}

/// Serves the API until shutdown.
async fn serve_api(
    listener: TcpListener,
    gateway: Gateway,
    tls: Option<prism_gateway::TlsProvider>,
) {
    let _panic_guard = PanicGuard("the API");
    match tls {
        Some(tls) => prism_gateway::serve_tls(listener, gateway, tls).await,
        None => {
            if let Err(e) = prism_gateway::serve(listener, gateway).await {
                tracing::error!(error = %e, "the API stopped");
            }
        }
    }
}

/// Starts the task that runs the leader whenever this server is elected. A lone server leads immediately.
async fn start_leader(
    config: &NodeConfig,
    store: &StoreBackend,
    peer_dialer: PeerDialer,
    node_id: NodeId,
) -> Result<NodeParts, NodeError> {
    let first = store.initial_leadership().await?;
    let (leader_tx, leader_watch) = LeaderWatch::new();
    if let Some((control, _)) = &first {
        leader_tx.send_replace(LeaderState::Local(control.clone()));
    }
    let stop_leading = CancellationToken::new();
    let stop_serving = CancellationToken::new();
    let maintenance = store.spawn_maintenance(
        leader_watch.clone(),
        peer_dialer.clone(),
        stop_serving.clone(),
    );
    let (store, stop) = (store.clone(), stop_leading.clone());
    let removal = store.wait_until_removed(leader_watch.clone(), peer_dialer, stop.clone());
    let spool = config.data_dir.clone();
    let settings = (config.timeouts, config.score_weights, spool);
    let leading = prism_spawn::task(async move {
        let _panic_guard = PanicGuard("the leader");
        tokio::select! {
            ended = leadership::lead(store, first, leader_tx, node_id, settings, stop) => ended,
            removed = removal => Err(removed),
        }
    });
    prism_spawn::task(session::hold_lease_until_session(
        leader_watch.clone(),
        node_id,
    ));
    format_upgrade::await_first_round(&leader_watch).await;
    let mut serving = vec![maintenance];
    // `prismctl run` limits its retained data itself.
    if !config.is_ephemeral {
        let janitor =
            retention::enforce(config.retention, leader_watch.clone(), stop_serving.clone());
        serving.push(prism_spawn::task(janitor));
    }
    Ok(NodeParts {
        stop_on_failure: [&stop_serving, &stop_leading].map(|stop| stop.clone().drop_guard()),
        leader_watch,
        stop_serving,
        stop_leading,
        leading,
        serving,
    })
}

/// Opens the worker on a blocking thread, because a supervisor that has exited is reported while the runtime opens.
pub(crate) async fn open_worker_async(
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
    format::raise_version(data)?;
    let images = config.cache_dir.as_ref().unwrap_or(data).join("images");
    prism_runtime::create_dir_with_own_group(&images)
        .map_err(|e| NodeError::Directory(images.display().to_string(), e))?;
    let files = EngineFiles::open(&images).map_err(NodeError::Files)?;
    let files = Arc::new(files.with_max_image_size(config.offers.max_image_size));
    let mut settings =
        prism_worker::Config::new(identity.id, identity.name.clone(), data.join("worker"));
    settings.may_have_runs = |dir| dir.parent().is_some_and(crate::has_running_work);
    settings.report_status = config.report_status;
    settings.labels = config.labels.clone();
    settings.capacity = config.capacity;
    settings.granted = config.granted_capacity.clone();
    settings.offers = config.offers.clone();
    settings.reserved_ports = services::reserved_ports(config);
    settings.cache_dir = config.cache_dir.clone().unwrap_or(settings.cache_dir);
    settings.rights = config.rights.or_all(config.allow_unsandboxed);
    if config.unsandboxed_fallback {
        settings.unsandboxed_fallback = UnsandboxedFallback::All;
        settings.inherits_worker_env = true;
    }
    settings.pressure_memory = config.pressure_threshold;
    settings.pressure_disk = config.pressure_disk;
    settings.heartbeat = settings.heartbeat.min(config.timeouts.max_heartbeat());
    settings.proxy = proxy;
    settings.borrowed = config.borrowed.clone();
    settings.log_limits = config.drivers.log_limits;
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
    /// Tracks the cluster's leader.
    pub fn leader(&self) -> LeaderWatch {
        self.leader_watch.clone()
    }

    /// Waits until the leader task stops on its own.
    ///
    /// # Errors
    /// Returns the reason it stopped.
    pub fn failed(&mut self) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move {
            match (&mut self.leading).await {
                Ok(outcome) => {
                    // A removed server's work is rescheduled, and the cluster could no longer stop the local copy.
                    self.stops_work |= matches!(outcome, Err(ControlError::Removed(_)));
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

    /// The kinds of task that cannot be sandboxed on this machine.
    pub fn unsandboxed_tasks(&self) -> UnsandboxedFallback {
        prism_worker::unsandboxable_tasks(&self.runtime.capabilities())
    }

    /// Waits until the node's own worker has a session, so that work can be scheduled.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut leader_watch = self.leader_watch.clone();
            loop {
                match leader_watch.observe() {
                    LeaderState::Local(control) => {
                        let mut changed = control.changed();
                        if control.node(self.id).is_some() {
                            return;
                        }
                        let _ = tokio::time::timeout(Duration::from_millis(20), changed.changed())
                            .await;
                    }
                    // The session is with a remote leader and cannot be observed here.
                    LeaderState::Remote(_) => return,
                    // There is no quorum, or this server is not in the cluster yet. The API still
                    // responds and reports that.
                    LeaderState::Unknown if !self.store.is_only_server() => return,
                    LeaderState::Unknown => leader_watch.changed().await,
                }
            }
        })
    }

    /// Waits briefly until the outcomes of tasks from before this start are recorded.
    pub(crate) async fn wait_for_old_tasks(&self) {
        const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
        let Some(control) = self.leader_watch.local() else {
            return;
        };
        let mut changed = control.changed();
        let has_tasks = || control.read(|s| s.node(self.id).is_some_and(|n| n.tasks() > 0));
        let wait = async { while has_tasks().await && changed.changed().await.is_ok() {} };
        // On timeout, the tasks are still shown as running.
        let _ = tokio::time::timeout(REPORT_TIMEOUT, wait).await;
    }

    /// Shuts down in order: requests, reports, running work (if it ends with the node), the leader
    /// and the store. Leadership is handed over meanwhile, and the cluster port closes only after
    /// that.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_serving.cancel();
            let drained = CancellationToken::new();
            let handover = prism_spawn::task(crate::handover::during_shutdown(
                self.store.clone(),
                self.leader_watch.clone(),
                drained.clone(),
            ));
            let parts = async {
                let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
                for part in self.serving {
                    if tokio::time::timeout_at(deadline, part).await.is_err() {
                        tracing::warn!("a component did not stop in time; continuing shutdown");
                    }
                }
                drained.cancel();
            };
            let mut parts = std::pin::pin!(parts);
            // A component may be waiting for unreachable servers, and a container runtime will not wait that long.
            let has_stopped = tokio::time::timeout(STOP_WORK_AFTER, &mut parts)
                .await
                .is_ok();
            let (runtime, stops_work, id) = (self.runtime, self.stops_work, self.id);
            let (extension, data) = (self.extension, self.data_dir.clone());
            let ended = prism_spawn::blocking(move || {
                if stops_work {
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
            let _ = ended.await;
            if stops_work {
                services::stop_proxy(&self.data_dir).await;
            }
            let _ = handover.await;
            self.stop_leading.cancel();
            if !self.leading.is_finished() {
                let _ = tokio::time::timeout(LAST_COMMIT_TIMEOUT, self.leading).await;
            }
            drop(self.leader_watch);
            self.store.close().await;
        })
    }
}
