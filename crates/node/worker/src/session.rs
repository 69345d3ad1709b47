//! The worker's session loop: handles control plane messages and runtime events, and sends reports.
//!
//! A session is one connection to the leader. A hello message describes the node's capacity and its
//! offers, such as images and volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_driver::Driver;
use prism_failpoints::point;
use prism_protocol::resume::ReportedInventory;
use prism_protocol::{BoxFuture, NodeRpc, ToWorker, WorkerEnd};
use prism_runtime::{
    EventSink, HostFiles, RunEvent, RunObservation, Runtime, RuntimeError,
    create_dir_with_own_group, spread_subdirectories,
};
use prism_spec::JobSpec;
use prism_telemetry::trace::TraceTable;
use prism_telemetry::{catalog, global};
use prism_types::{JobId, RunId, TaskRef, TimeMs};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::facts::{self, Meter};
use crate::instances::{DriverSet, ExecutorHandle, InstanceTable, NodeAgents};
use crate::lease::{Lease, boot_now};
use crate::membership::ServiceMembership;
use crate::queue::Queue;
use crate::{Config, UnsandboxedFallback, retention, service, staging};

mod control_messages;
mod events;
mod greeting;
mod leaving;
mod model_calls;
mod reports;
pub(crate) mod retained_logs;
mod services;
mod staged;
mod task_span;

use reports::Reports;

/// Capacity of the runtime's event queue, in batches. The queue is not read between sessions, and
/// if full it would also block instance events. The limit therefore exceeds two events for each
/// task that a runtime can hold.
const EVENT_QUEUE: usize = 1 << 20;
/// Maximum number of tasks launched in one batch.
const LAUNCH_BATCH: usize = 512;
/// How often a busy node measures its task rate and polls the output of its beams (sweep trials).
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a job is known to have `single_instance` set.
fn is_single_instance(jobs: &BTreeMap<JobId, Arc<JobSpec>>, job: &JobId) -> bool {
    jobs.get(job).is_some_and(|spec| spec.single_instance)
}

/// Why a worker could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// A directory cannot be created or read.
    #[error(
        "cannot use the worker's directory {0}: {1}; nothing was started; make it writable or choose another with --data-dir"
    )]
    Directory(String, #[source] io::Error),
    /// The state saved by an earlier daemon is corrupt.
    #[error("{0}")]
    Damaged(io::Error),
    /// The runtime failed to start.
    #[error("cannot start the runtime: {0}")]
    Runtime(RuntimeError),
}

/// State shared by the session loop and the RPC service.
pub(crate) struct WorkerShared {
    pub(crate) config: Config,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) files: Arc<dyn HostFiles>,
    pub(crate) table: InstanceTable,
    pub(crate) log_history: crate::log_history::LogHistory,
    pub(crate) drivers: DriverSet,
    pub(crate) agents: NodeAgents,
    pub(crate) metrics_store: crate::metrics_store::MetricsStore,
    pub(crate) run_meter: Arc<crate::metering::RunMeter>,
    pub(crate) meter_hub: Arc<prism_meter_hub::MeterHub>,
    pub(crate) traces: TraceTable,
    pub(crate) membership: Arc<ServiceMembership>,
    pub(crate) gpus: staging::gpus::Gpus,
    pub(crate) subpaths: staging::subpath_guard::SubpathGuard,
    pub(crate) pulls: staging::images::Pulls,
    pub(crate) bytecode: Arc<staging::bytecode::BytecodeCompiler>,
    pub(crate) lookups: service::ImageLookups,
    pub(crate) build_calls: crate::builds::BuildCalls,
    pub(crate) data_requester: staging::data_requester::DataRequester,
    pub(crate) write_gate: crate::data_tasks::write_gate::WriteGate,
    pub(crate) data_tasks: crate::data_tasks::DataTasks,
    pub(crate) loading: crate::instances::LoadingInstances,
    pub(crate) readers: crate::instances::Readers,
    pub(crate) channels: crate::channels::Channels,
    pub(crate) entered_tasks: crate::entered_tasks::EnteredTasks,
    /// Notified when the node's images or volumes change.
    pub(crate) offers_changed: tokio::sync::Notify,
    /// Notified when a start creates a volume. A burst of these shares one hello message.
    pub(crate) volume_created: tokio::sync::Notify,
    pub(crate) data_guards: crate::data_guards::GuardStore,
    pub(crate) volume_inventory:
        parking_lot::Mutex<crate::staging::volume_inventory::VolumeInventory>,
    /// Limits the threads that remove the staged files of instances.
    pub(crate) cleanups: tokio::sync::Semaphore,
    /// Wakes readers that follow task output.
    pub(crate) task_ended: tokio::sync::Notify,
    /// The images, volumes and other node features found by the latest check.
    pub(crate) current_offers: parking_lot::Mutex<prism_types::NodeOffers>,
    /// The ports that were in use on the host when the leader last asked.
    pub(crate) host_ports: parking_lot::Mutex<BTreeSet<u16>>,
    pub(crate) storage: crate::storage::StorageOffer,
    /// Queued and running tasks, whose output is not complete yet.
    pub(crate) live: parking_lot::Mutex<BTreeSet<TaskRef>>,
}

/// The runtime for tasks and the drivers for instances.
type NodeEngines = (Arc<dyn Runtime>, Vec<Arc<dyn Driver>>);

impl WorkerShared {
    fn open(
        config: Config,
        files: Arc<dyn HostFiles>,
        (runtime, drivers): NodeEngines,
        data_requester: staging::data_requester::DataRequester,
    ) -> Result<Self, WorkerError> {
        Ok(Self {
            table: load_table(&config.data_dir.join("sandboxes"))?,
            gpus: staging::gpus::Gpus::open(&config),
            membership: Arc::new(ServiceMembership::new(config.proxy.clone())),
            agents: NodeAgents::new(&config.data_dir, files.clone()),
            log_history: crate::log_history::LogHistory::open(&config),
            metrics_store: crate::metrics_store::MetricsStore::new(&config.data_dir),
            data_guards: crate::data_guards::GuardStore::open(&config.data_dir),
            run_meter: crate::metering::RunMeter::open(&config.data_dir),
            meter_hub: Arc::new(prism_meter_hub::MeterHub::new(&config.data_dir)),
            subpaths: Default::default(),
            pulls: Default::default(),
            bytecode: staging::bytecode::BytecodeCompiler::new(
                &config.data_dir,
                runtime.clone(),
                files.clone(),
            ),
            lookups: service::ImageLookups::default(),
            build_calls: crate::builds::BuildCalls::default(),
            data_requester,
            write_gate: Default::default(),
            loading: Default::default(),
            data_tasks: Default::default(),
            drivers: DriverSet::new(drivers, &config.optional_kinds),
            config,
            runtime,
            files,
            traces: TraceTable::default(),
            readers: crate::instances::Readers::default(),
            channels: crate::channels::Channels::default(),
            entered_tasks: Default::default(),
            offers_changed: tokio::sync::Notify::new(),
            volume_created: tokio::sync::Notify::new(),
            volume_inventory: parking_lot::Mutex::default(),
            cleanups: tokio::sync::Semaphore::new(4),
            current_offers: Default::default(),
            host_ports: Default::default(),
            storage: Default::default(),
            task_ended: tokio::sync::Notify::new(),
            live: parking_lot::Mutex::default(),
        })
    }
}

/// A node's worker.
pub struct Worker {
    shared: Arc<WorkerShared>,
    events: mpsc::Receiver<Vec<RunEvent>>,
    queue: Queue,
    jobs: BTreeMap<JobId, Arc<JobSpec>>,
    /// Jobs whose files could not be written, and why.
    input_errors: BTreeMap<JobId, String>,
    /// Unknown tasks whose exit was reported, until the leader acknowledges it.
    unexpected: BTreeSet<TaskRef>,
    /// Failures that may reach their job's `max_failures`. No more tasks of those jobs start until
    /// the leader has recorded them.
    unrecorded_failures: BTreeSet<TaskRef>,
    reports: Reports,
    logs: retained_logs::RetainedLogs,
    staging: staged::Staging,
    meter_requests: model_calls::MeterRequests,
    lease: Lease,
    losses: services::RouterLosses,
    /// Tasks that the control plane no longer wants. Their leases are not renewed, even if stopping them failed.
    unwanted: BTreeSet<TaskRef>,
    /// The limits at the start of this session.
    limits: facts::Limits,
    /// The last reported host name, which `doctor` uses to find a machine's node.
    hostname: String,
    /// The cgroup of the node's workloads.
    cgroup: Option<std::path::PathBuf>,
    /// Free disk space reported in the last hello, in bytes.
    offered_disk: u64,
    /// The value of [`Config::granted`] at the last hello.
    granted: Option<prism_types::Resources>,
    /// Cached for later hellos, because querying a busy supervisor would delay heartbeats.
    capabilities: Vec<prism_runtime::Capability>,
    meter: Meter,
    pressure: bool,
    /// When to probe the capabilities again, if the last hello reported no sandbox support.
    reprobe_at: Option<Instant>,
    /// The inventory at the start of the session, retained until the control plane lists the unwanted work.
    reported_inventory: Option<ReportedInventory>,
    /// Dropped after `staging`, which fails the requests that its starts are waiting for.
    instances: ExecutorHandle,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker")
            .field("node", &self.shared.config.node)
            .finish_non_exhaustive()
    }
}

/// The current wall-clock time.
pub fn now() -> TimeMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    TimeMs(since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
}

/// Sleeps until `deadline`. Returns immediately if it is `None`.
async fn sleep_until(deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        tokio::time::sleep_until(deadline.into()).await;
    }
}

/// An interval that does not catch up on missed ticks.
pub(crate) fn ticker(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}

fn directory_error(path: &Path, e: std::io::Error) -> WorkerError {
    WorkerError::Directory(path.display().to_string(), e)
}

/// Adjusts the settings that depend on the host's capabilities.
fn adapt_to_host(config: &mut Config, runtime: &dyn Runtime) {
    let capabilities = runtime.capabilities();
    if config.unsandboxed_fallback != UnsandboxedFallback::None {
        config.unsandboxed_fallback = facts::unsandboxable_tasks(&capabilities);
    }
    config.allocations_fail_at_limit = facts::lacks_cgroups(&capabilities);
    config.files_on_disk = facts::keeps_files_on_disk(&capabilities);
}

fn load_table(dir: &Path) -> Result<InstanceTable, WorkerError> {
    InstanceTable::load(dir).map_err(|e| match e.kind() {
        io::ErrorKind::InvalidData => WorkerError::Damaged(e),
        _ => directory_error(dir, e),
    })
}

fn create_directories(config: &Config) -> Result<(), WorkerError> {
    for name in ["logs", "jobs", "scratch", "sandboxes", "snapshots"] {
        let path = config.data_dir.join(name);
        point!("worker.dirs.before_make")
            .and_then(|()| create_dir_with_own_group(&path))
            .and_then(|()| spread_subdirectories(&path))
            .and_then(|()| point!("worker.dirs.after_make"))
            .map_err(|e| directory_error(&path, e))?;
    }
    if config.inherits_worker_env {
        crate::version_files::link_into(&config.data_dir)
            .map_err(|e| directory_error(&config.data_dir, e))?;
    }
    Ok(())
}

impl Worker {
    /// Opens a worker without drivers, which runs only tasks.
    ///
    /// # Errors
    /// As [`Worker::open_with_drivers`].
    pub fn open(
        config: Config,
        files: Arc<dyn HostFiles>,
        runtime: impl FnOnce(EventSink) -> Result<Arc<dyn Runtime>, RuntimeError>,
    ) -> Result<Self, WorkerError> {
        Self::open_with_drivers(config, files, |sink| Ok((runtime(sink)?, Vec::new())))
    }

    /// Opens a worker in its data directory, finds existing runs and removes crash leftovers. The
    /// worker then restarts and probes instances until it is shut down or dropped.
    ///
    /// # Errors
    /// Fails if a directory cannot be created or the runtime does not start.
    pub fn open_with_drivers(
        mut config: Config,
        files: Arc<dyn HostFiles>,
        engines: impl FnOnce(EventSink) -> Result<NodeEngines, RuntimeError>,
    ) -> Result<Self, WorkerError> {
        create_directories(&config)?;
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        // The receiver is dropped at shutdown.
        let sink: EventSink = Box::new(move |batch| drop(sender.blocking_send(batch)));
        let limits = facts::Limits::read();
        let (runtime, drivers) = engines(sink).map_err(WorkerError::Runtime)?;
        // List the runs first, so that their files are not mistaken for leftovers.
        let observed = runtime.observe().map_err(WorkerError::Runtime)?;
        adapt_to_host(&mut config, &*runtime);
        let meter = open_meter(&config);
        let (staging, data_requester) = staged::Staging::new();
        let shared = Arc::new(WorkerShared::open(
            config,
            files,
            (runtime, drivers),
            data_requester,
        )?);
        Self::prepare_node(&shared, &observed)?;
        Ok(Self {
            instances: ExecutorHandle::start(shared.clone()).map_err(WorkerError::Runtime)?,
            reports: Reports::new(shared.clone()).map_err(WorkerError::Runtime)?,
            shared,
            events,
            queue: Queue::default(),
            jobs: BTreeMap::new(),
            input_errors: BTreeMap::new(),
            unexpected: BTreeSet::new(),
            unrecorded_failures: BTreeSet::new(),
            reprobe_at: None,
            reported_inventory: None,
            logs: retained_logs::RetainedLogs::new(),
            staging,
            meter_requests: model_calls::MeterRequests::new(),
            lease: Lease::default(),
            losses: services::RouterLosses::default(),
            unwanted: BTreeSet::new(),
            limits,
            hostname: crate::facts::hostname(),
            cgroup: None,
            offered_disk: 0,
            granted: None,
            capabilities: Vec::new(),
            meter,
            pressure: false,
        })
    }

    fn prepare_node(
        shared: &Arc<WorkerShared>,
        observed: &[prism_runtime::RunObservation],
    ) -> Result<(), WorkerError> {
        crate::offers::refresh(shared);
        crate::log_history::start(shared);
        Self::remove_leftovers(shared, observed)
            .map_err(|e| directory_error(&shared.config.data_dir, e))
    }

    /// Removes the secrets of a stopped node that has no runs left.
    pub fn remove_secrets(node: prism_types::NodeId) {
        staging::secrets::keep_only(node, |_| false);
    }

    /// Stops all instances and holds back their restarts until a leader accepts this node again.
    pub fn suspend_instances(&self) {
        self.instances.suspend();
    }

    /// Creates the RPC service that the gateway calls.
    pub fn service(&self) -> Arc<dyn NodeRpc> {
        Arc::new(service::Service::new(
            self.shared.clone(),
            self.instances.inbox(),
        ))
    }

    /// Removes scratch directories and partially written inputs that belong to no active or retained run.
    fn remove_leftovers(shared: &Arc<WorkerShared>, observed: &[RunObservation]) -> io::Result<()> {
        crate::data_tasks::sweep_in_background(shared);
        let live: BTreeSet<String> = observed
            .iter()
            .filter(|o| o.exited.is_none())
            .map(|o| o.id.as_str().to_owned())
            .collect();
        let data = &shared.config.data_dir;
        let discard = |dir: &Path| shared.files.discard(dir).map_err(io::Error::other);
        let tasks = || observed.iter().filter_map(|o| o.id.as_task());
        let claims = shared
            .table
            .select(|r| r.is_active().then(|| RunId::sandbox(r.id)));
        shared.gpus.retain_claims(|run| {
            live.contains(run) || claims.iter().any(|claim| claim.as_str() == run)
        });
        let is_in_use = |id| {
            tasks().any(|task| task.job.0 == id)
                || shared.table.is_active(prism_types::InstanceId(id))
        };
        staging::secrets::keep_only(shared.config.node, is_in_use);
        services::retain_members(shared, observed);
        let agents = shared
            .table
            .agent_runs()
            .into_keys()
            .filter(|id| shared.table.is_active(*id));
        shared.agents.host.remove_leftovers(&Vec::from_iter(agents));
        // An instance can restart before the first session opens, and must see the tasks that write its volumes.
        let running = observed.iter().filter(|o| o.exited.is_none());
        *shared.live.lock() = running.filter_map(|o| o.id.as_task()).collect();
        let store = staging::store(&shared.config);
        // If the thread cannot start, the next startup sweeps instead.
        let _sweeper = store
            .0
            .exists()
            .then(|| std::thread::Builder::new().spawn(move || store.sweep()));
        let mut wanted = live.clone();
        // Tasks that finished meanwhile still have their outputs in their scratch directories.
        wanted.extend(tasks().map(|task| RunId::task(task).to_string()));
        // Drivers remove the leftovers of instances.
        for entry in std::fs::read_dir(data.join("scratch"))? {
            let run = RunId::new(entry?.file_name().to_string_lossy()).ok();
            wanted.extend(run.filter(RunId::is_instance).map(|run| run.to_string()));
        }
        let mut removed = retention::keep_only(&data.join("scratch"), &wanted, discard)?;
        // The outcome of a beam that finished meanwhile is collected before its job arrives again.
        let is_metered = |task: &TaskRef| {
            crate::inputs::expected_metrics(data, task.job).is_some_and(|it| it.has_model_apis)
        };
        let jobs = tasks().filter(|t| live.contains(RunId::task(*t).as_str()) || is_metered(t));
        removed += retention::keep_only(
            &data.join("jobs"),
            &jobs.map(|t| t.job.to_string()).collect(),
            |dir| std::fs::remove_dir_all(dir),
        )?;
        removed += service::sweep_snapshots(data)?;
        if removed > 0 {
            global().add(&catalog::GC_REMOVED, ["leftover"], removed.into());
            tracing::info!(removed, "removed files left by a previous run");
        }
        Ok(())
    }

    /// Serves one session until the control plane disconnects or `shutdown` is cancelled. Running
    /// work continues. After a shutdown, the worker serves no further session.
    pub fn run(&mut self, mut end: WorkerEnd, shutdown: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let shared = self.shared.clone();
            shared.channels.close_interrupted();
            self.meter_requests.open_session(&shared);
            let Some((instances, mut statuses)) = self.instances.open_session().await else {
                return self.instances.assert_alive();
            };
            let greeting = self.opening_message(instances);
            let Some(greeting) = report_greeting(greeting) else {
                return;
            };
            self.reports.open(greeting);
            self.staging
                .pending_requests()
                .for_each(|request| self.reports.push(request));
            let mut messages: Vec<ToWorker> = Vec::new();
            let mut services = self.open_services();
            let mut agents = shared.agents.caller.connect(end.to_control.clone());
            let mut heartbeat = ticker(Duration::from_millis(self.shared.config.heartbeat.0));
            let mut progress = ticker(PROGRESS_INTERVAL);
            let mut last_measured = Instant::now();
            let mut leave = leaving::LeaveProgress::new(&shared.config);
            loop {
                let busy = self.queue.counts() != (0, 0);
                self.reports.collect_quick();
                self.reports.batching(self.queue.has_backlog());
                let due = self.reports.due();
                tokio::select! {
                    n = end.from_control.recv_many(&mut messages, 64) => {
                        if n == 0 { break; }
                        if let Err(why) = self.on_control_messages(messages.drain(..), &mut agents).await {
                            tracing::warn!(%why, "closing the session: invalid message from the control plane");
                            break;
                        }
                    }
                    Some(batch) = self.events.recv() => self.on_events(batch),
                    Some(update) = self.staging.next() => self.on_staging(update),
                    Some(request) = self.meter_requests.next() => self.reports.push(request),
                    event = services.next() => self.on_service_event(event),
                    status = statuses.next() => {
                        let Some(status) = status else { break };
                        self.reports.push(status);
                    }
                    Some(done) = self.reports.collected() => self.reports.on_collected(done),
                    permit = end.to_control.reserve(), if self.reports.pending() => {
                        let Ok(permit) = permit else { break };
                        permit.send(self.reports.take());
                    }
                    () = sleep_until(due), if due.is_some() => {}
                    _ = heartbeat.tick() => {
                        // Restart the session, because its handshake determines which work no longer fits.
                        if self.is_resized() { break; }
                        self.on_heartbeat();
                    }
                    () = shared.offers_changed.notified() => self.resend_hello(),
                    () = shared.agents.lease.wanted.notified() => self.reports.renew(boot_now()),
                    _ = progress.tick(), if busy => {
                        self.queue.update_rate(last_measured.elapsed().as_secs_f64());
                        last_measured = Instant::now();
                        if self.queue.target().abs_diff(self.reports.reported_target()) > self.queue.target() / 4 {
                            self.send_heartbeat();
                        }
                        self.reports.poll_metrics();
                    }
                    () = leave.changed() => {}
                    () = shutdown.cancelled() => break self.leave(&end.to_control, &mut end.from_control).await,
                }
                self.work_or_leave(&mut leave);
            }
        })
    }

    fn live(&self) -> parking_lot::MutexGuard<'_, BTreeSet<TaskRef>> {
        self.shared.live.lock()
    }

    fn is_resized(&self) -> bool {
        self.shared.config.capacity.is_none()
            && self.limits != self.limits.refresh(&*self.shared.runtime)
    }

    /// Whether free disk space has grown enough to justify a new hello.
    fn has_more_disk(&self) -> bool {
        const MIN_INCREASE: u64 = 64 << 20;
        let last = self.meter.last();
        let free = last
            .disk_total
            .zip(last.disk_used)
            .map_or(0, |(all, used)| all.saturating_sub(used));
        let increase = free.saturating_sub(self.offered_disk);
        self.shared.config.capacity.is_none() && increase > MIN_INCREASE.max(self.offered_disk / 10)
    }

    fn on_heartbeat(&mut self) {
        let readings = self.meter.read(self.cgroup.as_deref());
        let threshold = self.shared.config.pressure_memory;
        self.shared.agents.observe_memory(&readings, threshold);
        let had_pressure = std::mem::replace(&mut self.pressure, readings.pressure);
        let is_granted_more = *self.shared.config.granted.borrow() != self.granted;
        if is_granted_more
            || self.has_more_disk()
            || self.hostname != crate::facts::hostname()
            || self.reprobe_at.is_some_and(|at| at <= Instant::now())
        {
            self.resend_hello();
        }
        if self.pressure && !had_pressure {
            tracing::warn!(
                "this node's memory or data disk is nearly full, so it is not starting new work; see prismctl node top"
            );
        }
        // Wait for the second reading, by which time the leader knows and has stopped sending tasks.
        if self.pressure && had_pressure {
            self.return_queued_tasks();
        }
        self.send_heartbeat();
        self.request_lease_renewal();
        self.reports.resend_overdue();
        self.maintain_logs();
        self.measure_volumes();
        self.poll_offers();
        self.shared.channels.sweep();
        crate::entered_tasks::sweep(&self.shared, |job| self.jobs.contains_key(job));
    }

    /// Requests a lease renewal if the node has agents, guarded data or single-instance tasks.
    fn request_lease_renewal(&mut self) {
        if self.shared.table.has_agents()
            || !self.shared.data_guards.current.lock().is_empty()
            || self.queue.any(|job| is_single_instance(&self.jobs, job))
        {
            self.reports.renew(boot_now());
        }
    }

    /// Queues a heartbeat with the node's readings and its target queue length.
    fn send_heartbeat(&mut self) {
        let (running, waiting) = self.queue.counts();
        global().set(&catalog::WORKER_TASKS, ["running"], running.into());
        global().set(&catalog::WORKER_TASKS, ["waiting"], waiting.into());
        let mut readings = self.meter.last();
        readings.running = running;
        readings.waiting = waiting;
        let sandboxes = self.shared.table.active_sandboxes();
        readings.sandboxes = u32::try_from(sandboxes).unwrap_or(u32::MAX);
        let credits = if readings.pressure {
            0
        } else {
            self.queue.target()
        };
        self.reports.heartbeat(readings, credits);
    }
}

fn open_meter(config: &Config) -> Meter {
    // Without this file, the writability probe is skipped.
    let _ = std::fs::File::create(config.data_dir.join(facts::WRITE_PROBE_FILE));
    Meter::new(
        &config.data_dir,
        config.pressure_memory,
        config.pressure_disk,
    )
}

/// A session is attempted several times a second, so its failure is logged once, as a condition.
fn report_greeting<T>(greeting: Result<T, RuntimeError>) -> Option<T> {
    let greeting = greeting.map_err(|e| format!("the runtime did not list its runs: {e}"));
    let key = prism_types::ConditionKind::NodeMaintenance.of("session");
    prism_background::node_conditions().report(key, &greeting);
    greeting.ok()
}
