//! The session loop: handles control plane messages and runtime events, and sends reports.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_driver::Driver;
use prism_faults::point;
use prism_protocol::resume::ReportedInventory;
use prism_protocol::{BoxFuture, NodeRpc, ToWorker, WorkerEnd};
use prism_runtime::{
    EventSink, HostFiles, RunEvent, RunObservation, Runtime, RuntimeError, each_apart, make_own,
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
use crate::{Config, PlainInstead, retention, service, staging};

mod events;
mod greeting;
mod kept_logs;
mod leaving;
mod orders;
mod reports;
mod services;
mod staged;
mod task_span;

use reports::Reports;

/// Batches of events that the runtime may be ahead of the loop. Nobody reads them between sessions,
/// and a full queue would also block the events of instances. The limit therefore exceeds two events
/// for each task that a runtime can hold.
const EVENT_QUEUE: usize = 1 << 20;
/// Tasks launched in one batch.
const LAUNCH_BATCH: usize = 512;
/// How often a busy node measures its rate and looks at the output of its beams.
const PACE: Duration = Duration::from_millis(100);

/// Whether a job's tasks may run once only, as far as is known of it here.
fn is_single(jobs: &BTreeMap<JobId, Arc<JobSpec>>, job: &JobId) -> bool {
    jobs.get(job).is_some_and(|spec| spec.single_instance)
}

/// Why a worker could not be opened.
#[derive(Debug)]
pub enum WorkerError {
    /// A directory cannot be made or read.
    Directory(String, io::Error),
    /// What an earlier daemon wrote down is damaged.
    Damaged(io::Error),
    /// The runtime does not start.
    Runtime(RuntimeError),
}

impl std::fmt::Display for WorkerError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(path, e) => write!(
                f,
                "cannot use the worker's directory {path}: {e}; nothing was started; make it writable or choose another with --data-dir"
            ),
            Self::Damaged(e) => write!(f, "{e}"),
            Self::Runtime(e) => write!(f, "cannot start the runtime: {e}"),
        }
    }
}

impl std::error::Error for WorkerError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Directory(_, e) => Some(e),
            Self::Damaged(_) | Self::Runtime(_) => None,
        }
    }
}

/// What the loop and the node service share.
pub(crate) struct WorkerShared {
    pub(crate) config: Config,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) files: Arc<dyn HostFiles>,
    pub(crate) table: InstanceTable,
    pub(crate) drivers: DriverSet,
    pub(crate) agents: NodeAgents,
    pub(crate) traces: TraceTable,
    pub(crate) membership: Arc<ServiceMembership>,
    pub(crate) gpus: staging::gpus::Gpus,
    pub(crate) subpaths: staging::subpath_guard::SubpathGuard,
    pub(crate) pulls: staging::images::Pulls,
    pub(crate) lookups: service::ImageLookups,
    pub(crate) wants: staging::wants::DataRequester,
    pub(crate) readers: crate::instances::Readers,
    pub(crate) channels: crate::channels::Channels,
    /// Told when its images or volumes have changed.
    pub(crate) offers_changed: tokio::sync::Notify,
    /// Notified when a start creates a volume. A burst of these shares one greeting.
    pub(crate) volume_created: tokio::sync::Notify,
    pub(crate) volume_inventory:
        std::sync::Mutex<crate::staging::volume_inventory::VolumeInventory>,
    /// Limits the threads that remove the staged files of instances.
    pub(crate) cleanups: tokio::sync::Semaphore,
    /// Wakes those who follow the output of tasks.
    pub(crate) task_ended: tokio::sync::Notify,
    /// The offers that held at the last look.
    pub(crate) present: std::sync::Mutex<prism_types::NodeOffers>,
    pub(crate) storage: crate::storage::StorageOffer,
    /// Tasks that wait or run here: their output is not at its end.
    pub(crate) live: std::sync::Mutex<BTreeSet<TaskRef>>,
}

/// The runtime for tasks and the drivers for instances.
type NodeEngines = (Arc<dyn Runtime>, Vec<Arc<dyn Driver>>);

/// A node's worker.
pub struct Worker {
    shared: Arc<WorkerShared>,
    events: mpsc::Receiver<Vec<RunEvent>>,
    queue: Queue,
    jobs: BTreeMap<JobId, Arc<JobSpec>>,
    /// Jobs whose files could not be written, and why.
    unwritten: BTreeMap<JobId, String>,
    /// Tasks whose end was told without their being known here, until that is recorded.
    unexpected: BTreeSet<TaskRef>,
    /// Failures that may end their jobs by `max_failures`: nothing more of those begins until they are recorded.
    unrecorded_failures: BTreeSet<TaskRef>,
    reports: Reports,
    logs: kept_logs::KeptLogs,
    staging: staged::Staging,
    lease: Lease,
    losses: services::RouterLosses,
    /// What was to be stopped because the control plane did not want it: it gets no more time, even where stopping failed.
    unwanted: BTreeSet<TaskRef>,
    /// Those that held as this session began.
    limits: facts::Limits,
    /// As it was told last: `doctor` finds the node of a machine by it.
    hostname: String,
    /// The control group of what runs.
    group: Option<std::path::PathBuf>,
    /// The disk that was free at the last greeting.
    offered_disk: u64,
    /// What the last greeting knew of [`Config::granted`].
    granted: Option<prism_types::Resources>,
    /// Reused by later greetings, because a busy supervisor would hold up the heartbeats.
    capabilities: Vec<prism_runtime::Capability>,
    meter: Meter,
    pressure: bool,
    /// When to look again what this node can do, if the last greeting says that it can make no sandbox.
    look_again: Option<Instant>,
    /// What was held as the session began, until the control plane has said what of it is not wanted.
    told: Option<ReportedInventory>,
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

/// The time now, for records.
pub fn now() -> TimeMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    TimeMs(since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
}

/// Waits until then; for nothing if there is no such moment.
async fn until(moment: Option<Instant>) {
    if let Some(moment) = moment {
        tokio::time::sleep_until(moment.into()).await;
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

/// Settles what depends on what the host can do.
fn adapt(config: &mut Config, runtime: &dyn Runtime) {
    let capabilities = runtime.capabilities();
    if config.plain_instead != PlainInstead::None {
        config.plain_instead = facts::lacking(&capabilities);
    }
    config.refuses_memory = facts::lacks_groups(&capabilities);
    config.files_on_disk = facts::keeps_files_on_disk(&capabilities);
}

fn load_table(dir: &Path) -> Result<InstanceTable, WorkerError> {
    InstanceTable::load(dir).map_err(|e| match e.kind() {
        io::ErrorKind::InvalidData => WorkerError::Damaged(e),
        _ => directory_error(dir, e),
    })
}

fn make_directories(config: &Config) -> Result<(), WorkerError> {
    for name in ["logs", "jobs", "scratch", "sandboxes", "snapshots"] {
        let path = config.data_dir.join(name);
        point!("worker.dirs.before_make")
            .and_then(|()| make_own(&path))
            .and_then(|()| each_apart(&path))
            .and_then(|()| point!("worker.dirs.after_make"))
            .map_err(|e| directory_error(&path, e))?;
    }
    if config.passes_own_env {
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

    /// Opens a worker over its directory: finds what runs, removes what a crash left over.
    /// From then on it restarts and probes instances, until it is shut down or dropped.
    ///
    /// # Errors
    /// When a directory cannot be made, or the runtime does not start.
    pub fn open_with_drivers(
        mut config: Config,
        files: Arc<dyn HostFiles>,
        engines: impl FnOnce(EventSink) -> Result<NodeEngines, RuntimeError>,
    ) -> Result<Self, WorkerError> {
        make_directories(&config)?;
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let sink: EventSink = Box::new(move |batch| {
            let _gone_at_shutdown = sender.blocking_send(batch);
        });
        let limits = facts::Limits::read();
        let (runtime, drivers) = engines(sink).map_err(WorkerError::Runtime)?;
        // Before anything is taken for a leftover.
        let observed = runtime.observe().map_err(WorkerError::Runtime)?;
        adapt(&mut config, &*runtime);
        let table = load_table(&config.data_dir.join("sandboxes"))?;
        let _then_untested = std::fs::File::create(config.data_dir.join(facts::WRITABLE));
        let (memory, disk) = (config.pressure_memory, config.pressure_disk);
        let meter = Meter::new(&config.data_dir, memory, disk);
        let (staging, wants) = staged::Staging::new();
        let shared = Arc::new(WorkerShared {
            gpus: staging::gpus::Gpus::open(&config),
            membership: Arc::new(ServiceMembership::new(config.proxy.clone())),
            agents: NodeAgents::new(&config.data_dir, files.clone()),
            subpaths: Default::default(),
            pulls: Default::default(),
            lookups: service::ImageLookups::default(),
            wants,
            config,
            runtime,
            files,
            table,
            drivers: DriverSet::new(drivers),
            traces: TraceTable::default(),
            readers: crate::instances::Readers::default(),
            channels: crate::channels::Channels::default(),
            offers_changed: tokio::sync::Notify::new(),
            volume_created: tokio::sync::Notify::new(),
            volume_inventory: std::sync::Mutex::default(),
            cleanups: tokio::sync::Semaphore::new(4),
            present: Default::default(),
            storage: Default::default(),
            task_ended: tokio::sync::Notify::new(),
            live: std::sync::Mutex::default(),
        });
        crate::offers::look(&shared);
        Self::remove_leftovers(&shared, &observed)
            .map_err(|e| directory_error(&shared.config.data_dir, e))?;
        Ok(Self {
            instances: ExecutorHandle::start(shared.clone()).map_err(WorkerError::Runtime)?,
            reports: Reports::new(shared.clone()).map_err(WorkerError::Runtime)?,
            shared,
            events,
            queue: Queue::default(),
            jobs: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            unexpected: BTreeSet::new(),
            unrecorded_failures: BTreeSet::new(),
            look_again: None,
            told: None,
            logs: kept_logs::KeptLogs::new(),
            staging,
            lease: Lease::default(),
            losses: services::RouterLosses::default(),
            unwanted: BTreeSet::new(),
            limits,
            hostname: crate::facts::hostname(),
            group: None,
            offered_disk: 0,
            granted: None,
            capabilities: Vec::new(),
            meter,
            pressure: false,
        })
    }

    /// Removes the secrets of a node all of whose runs have ended with it.
    pub fn remove_secrets(node: prism_types::NodeId) {
        staging::secrets::keep_only(node, |_| false);
    }

    /// Stops all instances and holds back their restarts until a leader accepts this node again.
    pub fn suspend_instances(&self) {
        self.instances.suspend();
    }

    /// What answers the gateway about this node.
    pub fn service(&self) -> Arc<dyn NodeRpc> {
        Arc::new(service::Service::new(
            self.shared.clone(),
            self.instances.inbox(),
        ))
    }

    /// Removes scratch directories and half-written inputs that belong to nothing that lives or is kept.
    fn remove_leftovers(shared: &WorkerShared, observed: &[RunObservation]) -> io::Result<()> {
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
        shared.gpus.keep_only(|run| {
            live.contains(run) || claims.iter().any(|claim| claim.as_str() == run)
        });
        let is_held = |id| {
            tasks().any(|task| task.job.0 == id)
                || shared.table.is_active(prism_types::InstanceId(id))
        };
        staging::secrets::keep_only(shared.config.node, is_held);
        services::retain_members(shared, observed);
        let agents = shared
            .table
            .agent_runs()
            .into_keys()
            .filter(|id| shared.table.is_active(*id));
        shared.agents.host.remove_leftovers(&Vec::from_iter(agents));
        // An instance can restart before the first greeting, and must see the tasks that write its volumes.
        let running = observed.iter().filter(|o| o.exited.is_none());
        *shared.live.lock().expect("no holder of this lock panics") =
            running.filter_map(|o| o.id.as_task()).collect();
        let store = staging::store(&shared.config);
        let _next_time = store
            .0
            .exists()
            .then(|| std::thread::Builder::new().spawn(move || store.sweep()));
        let mut wanted = live.clone();
        // What has ended meanwhile has its outputs there.
        wanted.extend(tasks().map(|task| RunId::task(task).to_string()));
        // Drivers remove the leftovers of instances.
        for entry in std::fs::read_dir(data.join("scratch"))? {
            let run = RunId::new(entry?.file_name().to_string_lossy()).ok();
            wanted.extend(run.filter(RunId::is_instance).map(|run| run.to_string()));
        }
        let mut removed = retention::keep_only(&data.join("scratch"), &wanted, discard)?;
        let jobs = live
            .iter()
            .filter_map(|id| RunId::new(id.clone()).ok()?.as_task());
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

    /// Serves one session until the control plane goes away or `shutdown` is asked for. What runs goes on running.
    /// After a shutdown the worker serves no further session.
    pub fn run(&mut self, mut end: WorkerEnd, shutdown: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let shared = self.shared.clone();
            shared.channels.close_interrupted();
            let Some((holdings, mut statuses)) = self.instances.open_session().await else {
                return self.instances.assert_alive();
            };
            match self.opening(end.resumes, holdings) {
                Ok(greeting) => self.reports.open(greeting),
                Err(e) => {
                    tracing::warn!(error = %e, "cannot start a session yet: the runtime did not list its runs");
                    return;
                }
            }
            self.staging
                .unanswered()
                .for_each(|want| self.reports.push(want));
            let mut orders: Vec<ToWorker> = Vec::new();
            let mut services = self.open_services();
            let mut agents = shared.agents.caller.connect(end.to_control.clone());
            let mut heartbeat = ticker(Duration::from_millis(self.shared.config.heartbeat.0));
            let mut pace = ticker(PACE);
            let mut measured = Instant::now();
            let mut leave = leaving::LeaveProgress::new(&shared.config);
            loop {
                let busy = self.queue.counts() != (0, 0);
                self.reports.collect_quick();
                self.reports.join(self.queue.is_full());
                let due = self.reports.due();
                tokio::select! {
                    n = end.from_control.recv_many(&mut orders, 64) => {
                        if n == 0 { break; }
                        if let Err(why) = self.on_orders(orders.drain(..), &mut agents).await {
                            tracing::warn!(why, "closing the session: invalid message from the control plane");
                            break;
                        }
                    }
                    Some(batch) = self.events.recv() => self.on_events(batch),
                    Some(news) = self.staging.next() => self.on_staging(news),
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
                    () = until(due), if due.is_some() => {}
                    _ = heartbeat.tick() => {
                        // As a session begins it is settled what does not fit any more.
                        if self.is_resized() { break; }
                        self.on_heartbeat();
                    }
                    () = shared.offers_changed.notified() => self.greet_again(),
                    () = shared.agents.lease.wanted.notified() => self.ask_for_time(),
                    _ = pace.tick(), if busy => {
                        self.queue.measure(measured.elapsed().as_secs_f64());
                        measured = Instant::now();
                        if self.queue.target().abs_diff(self.reports.told_target()) > self.queue.target() / 4 {
                            self.tell_credits();
                        }
                        self.reports.watch_round();
                    }
                    () = leave.changed() => {}
                    () = shutdown.cancelled() => break self.leave(&end).await,
                }
                self.work_or_leave(&mut leave);
            }
        })
    }

    fn live(&self) -> std::sync::MutexGuard<'_, BTreeSet<TaskRef>> {
        self.shared
            .live
            .lock()
            .expect("no holder of this lock panics")
    }

    fn is_resized(&self) -> bool {
        self.shared.config.capacity.is_none()
            && self.limits != self.limits.read_again(&*self.shared.runtime)
    }

    /// Whether room was made on the disk, or it was enlarged, by enough to be worth a greeting.
    fn has_more_disk(&self) -> bool {
        const LEAST: u64 = 64 << 20;
        let last = self.meter.last();
        let free = last
            .disk_total
            .zip(last.disk_used)
            .map_or(0, |(all, used)| all.saturating_sub(used));
        let more = free.saturating_sub(self.offered_disk);
        self.shared.config.capacity.is_none() && more > LEAST.max(self.offered_disk / 10)
    }

    fn on_heartbeat(&mut self) {
        let pressure = self.meter.read(self.group.as_deref()).pressure;
        let was = std::mem::replace(&mut self.pressure, pressure);
        let is_granted_more = *self.shared.config.granted.borrow() != self.granted;
        if is_granted_more
            || self.has_more_disk()
            || self.hostname != crate::facts::hostname()
            || self.look_again.is_some_and(|at| at <= Instant::now())
        {
            self.greet_again();
        }
        if self.pressure && !was {
            tracing::warn!(
                "this node's memory or data disk is nearly full, so it is not starting new work; see prismctl node top"
            );
        }
        // From the second reading on, when the leader knows and sends no more.
        if self.pressure && was {
            self.give_back_waiting();
        }
        self.tell_credits();
        self.ask_for_time();
        self.reports.repeat();
        self.keep_logs();
        self.count_volumes();
        self.look_at_offers();
        self.shared.channels.sweep();
    }

    /// Asks for more time for what may run once only, if any of that is here.
    fn ask_for_time(&mut self) {
        if self.shared.table.has_agents() || self.queue.any(|job| is_single(&self.jobs, job)) {
            self.reports.renew(boot_now());
        }
    }

    /// Says that this node is there, and how many tasks the buffer wants.
    fn tell_credits(&mut self) {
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
