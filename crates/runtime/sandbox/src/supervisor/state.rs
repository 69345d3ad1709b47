//! State of the supervisor, the process that owns a node's runs (tasks, sandboxes and commands) so
//! that they survive a restart of the daemon. Includes its startup, recovery and exit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use prism_failpoints::point;
use prism_runtime::{Exec, RunEvent, RunObservation};
use prism_sys::filter::Instruction;
use prism_sys::first;
use prism_sys::process::{self, ChildExit, SingleThread};
use prism_sys::table::{self, Entry};
use prism_sys::unforked::DontForkVec;
use prism_types::{RunId, RunReport, StopCause, TimeMs};
use rustix::event::{EventfdFlags, epoll, eventfd};

use super::background_output::BackgroundOutput;
use super::bootstrap::{self, Arguments, SupervisorDir};
use super::cpu_pinning::CpuPinning;
use super::disk::DiskAccounting;
use super::error::StartupError;
use super::journal::{Journal, Record};
use super::leases::Leases;
use super::output_backlog::OutputBacklog;
use super::output_throttle::OutputThrottle;
use super::peers::Peer;
use super::run::Run;
use super::shared_limits::SharedLimits;
use super::shortage::StartRetries;
use super::spawner_pool::{self, SpawnerPool};
use super::start_capacity::StartCapacity;
use super::token::{Token, watch};
use super::waiting::LaunchQueue;
use crate::cgroup::{self, Driver};
use crate::etc::HostFingerprint;
use crate::launcher::Launcher;
use crate::relay::Relays;
use crate::slots::Slots;
use crate::step::{During, StepError};
use crate::template::{self, Template};

/// Maximum number of active runs.
pub const MAX_RUNS: usize = 32_768;

/// Interval between checks that the supervisor's directory still exists.
const DIR_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// What a timer does when it fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerAction {
    /// The run has reached its time limit.
    Timeout,
    /// The grace period has expired.
    Kill,
    /// Check whether a stopping run still has processes.
    PollExit,
    /// Check the processes that remain after the program exited.
    CheckLeftovers,
    /// Check for processes that survived an earlier kill.
    CheckSurvivors,
}

/// All state of the supervisor's event loop.
pub struct Supervisor {
    pub(super) single_thread: SingleThread,
    pub(super) home: SupervisorDir,
    pub(super) idle_timeout: Duration,
    pub(super) epoll: OwnedFd,
    pub(super) signals: OwnedFd,
    pub(super) wake_fd: OwnedFd,
    pub(super) status_table: &'static [Entry],
    pub(super) runs: DontForkVec<Option<Run>>,
    pub(super) free_indexes: Vec<usize>,
    pub(super) by_id: HashMap<RunId, usize>,
    pub(super) by_pid: HashMap<u32, usize>,
    /// Children that may exit soon: all except the init processes of running sandboxes.
    pub(super) may_exit_soon: HashSet<u32>,
    /// When to next scan all children for exits.
    pub(super) reap_all_at: Option<Instant>,
    /// Helpers that are starting a program.
    pub(super) helpers: HashMap<u32, usize>,
    /// Children that exited before their helper reported their PID.
    pub(super) unclaimed_exits: HashMap<u32, ChildExit>,
    pub(super) queue: LaunchQueue,
    pub(super) starting: Vec<usize>,
    /// Sandboxed tasks that occupy a job's concurrency slot, or are prepared and waiting for one.
    pub(super) job_slot_users: Vec<usize>,
    /// Commands waiting for their sandbox to be ready.
    pub(super) deferred_execs: Vec<Exec>,
    pub(super) finished: BTreeMap<RunId, RunObservation>,
    pub(super) journal: Journal,
    pub(super) timers: BinaryHeap<Reverse<(Instant, RunId, TimerAction)>>,
    pub(super) events: Vec<RunEvent>,
    pub(super) peers: Vec<Option<Peer>>,
    pub(super) slots: Slots,
    pub(super) cgroup_driver: Option<Box<dyn Driver>>,
    pub(super) cgroup_error: String,
    /// Why sandboxes are unavailable, if they are.
    pub(super) namespace_error: Option<String>,
    /// The host's capabilities, cached after a successful probe.
    pub(super) capabilities: Vec<prism_runtime::Capability>,
    pub(super) template: Template,
    pub(super) filter: Vec<Instruction>,
    pub(super) landlock_abi: u32,
    /// The init binaries for a sandbox without a program and for one with a program.
    pub(super) init_binaries: Option<[OwnedFd; 2]>,
    pub(super) spawners: SpawnerPool,
    pub(super) relays: Relays,
    pub(super) reusable: super::reuse::Pool,
    /// Starts unsandboxed programs if this process is in its own user namespace.
    pub(super) launcher: Option<Launcher>,
    /// The pipe on which init processes report their programs' start and exit.
    pub(super) init_records: [OwnedFd; 2],
    pub(super) user: Option<(u32, u32)>,
    pub(super) incarnation: u64,
    pub(super) runs_lost: bool,
    pub(super) stopping: bool,
    /// The number of runs when a shutdown last chose which services to stop.
    pub(super) runs_at_last_stop: Option<usize>,
    pub(super) idle_since: Option<Instant>,
    /// When the oldest batched event was deferred.
    pub(super) batch_started: Option<Instant>,
    /// When to retry a failed journal write.
    pub(super) journal_retry_at: Option<Instant>,
    pub(super) buffer: Vec<u8>,
    pub(super) disks: DiskAccounting,
    pub(super) pinning: CpuPinning,
    /// When to next check tasks for OOM kills. `None` while there are no tasks.
    pub(super) oom_check_due: Option<Instant>,
    pub(super) memory_guard: super::memory_guard::MemoryGuard,
    pub(super) shared_limits: SharedLimits,
    pub(super) throttle: OutputThrottle,
    pub(super) background_output: BackgroundOutput,
    pub(super) backlog: OutputBacklog,
    pub(super) leases: Leases,
    pub(super) start_retries: StartRetries,
    pub(super) capacity: StartCapacity,
    /// `/dev/null`, for streams that go nowhere.
    pub(super) null: std::fs::File,
}

/// Opens `/dev/null` at a descriptor above the standard streams.
fn open_null() -> std::io::Result<std::fs::File> {
    let null = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/null")?;
    prism_sys::stdio::dup_at_least(null.as_fd(), 3).map(Into::into)
}

/// Creates the init binaries. Returns `None` if in-memory executables are not allowed.
fn create_init_binaries() -> Option<[OwnedFd; 2]> {
    let create = |kind| first::program(kind).ok();
    Some([
        create(first::InitKind::Idle)?,
        create(first::InitKind::Waiting)?,
    ])
}

/// Creates the status table and shares it with the launcher, if there is one.
fn create_status_table(
    launcher: Option<OwnedFd>,
) -> Result<(Option<Launcher>, &'static [Entry]), StepError> {
    let count = MAX_RUNS + spawner_pool::MAX_SPAWNERS;
    match launcher {
        Some(socket) => Launcher::new(socket, count).map(|(it, table)| (Some(it), table)),
        None => table::map(count).map(|table| (None, table)),
    }
    .during("map the status table")
}

/// Creates the eventfd with which children wake the supervisor.
fn new_wake_fd() -> std::io::Result<OwnedFd> {
    Ok(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)
}

/// Creates a pipe with a non-blocking read end and a blocking write end.
fn new_record_pipe() -> std::io::Result<[OwnedFd; 2]> {
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok([reader, writer])
}

/// The current wall-clock time.
pub fn now() -> TimeMs {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Leaves the cgroup of the service that started this process, and sets up the supervisor's own
/// cgroups. Returns the cgroup driver, or the reason why there is none.
fn init_cgroups(name: &str) -> (Option<Box<dyn Driver>>, String) {
    cgroup::leave_service();
    let (driver, cgroup_error) = match cgroup::detect(name) {
        Ok(driver) => (Some(driver), String::new()),
        Err(why) => (None, why.to_string()),
    };
    if let Some(driver) = &driver {
        cgroup::remove_stale(driver.as_ref());
    }
    (driver, cgroup_error)
}

/// Creates the pool of reusable cgroups and namespaces (slots) and the template for sandbox roots.
/// Both are placeholders if `can_sandbox` is false.
fn init_slots_and_template(
    proof: SingleThread,
    home: &SupervisorDir,
    (can_sandbox, rootless): (bool, bool),
    seed: u32,
) -> Result<(Slots, Template), StartupError> {
    let mut slots = Slots::new(proof, can_sandbox && !rootless, seed);
    if !can_sandbox {
        let placeholder = Template::placeholder().during("open the current mount namespace")?;
        return Ok((slots, placeholder));
    }
    let owners = slots
        .choose_ownership_mode(&home.dir)
        .during("create a user namespace")?;
    let plan = template::TemplatePlan {
        home: &home.dir,
        rootless,
        owners,
        // Must differ from an earlier supervisor's number, which names an on-disk root skeleton
        // that may have to be retained.
        number: now().0,
    };
    plan.remove_stale_skeletons();
    let template = Template::build(proof, &plan)?;
    Ok((slots, template))
}

impl Supervisor {
    /// Rebuilds the template if software was installed on the host, since the supervisor outlives many upgrades.
    pub(super) fn refresh_template(&mut self) {
        if self.template.is_current() {
            return;
        }
        let plan = template::TemplatePlan {
            home: &self.home.dir,
            rootless: self.user.is_some(),
            owners: self.template.owners,
            number: self.template.number + 1,
        };
        match Template::build(self.single_thread, &plan) {
            Ok(template) => {
                self.template = template;
                if self.by_id.is_empty() {
                    plan.remove_stale_skeletons();
                }
            }
            Err(why) => {
                super::log_line(&format!(
                    "cannot refresh the sandbox template; continuing with the previous one: {why}"
                ));
                self.template.fingerprint = Some(HostFingerprint::now());
            }
        }
    }

    /// Initialises the supervisor and cleans up after its predecessor.
    pub fn new(
        single_thread: SingleThread,
        home: SupervisorDir,
        args: &Arguments,
        namespace_error: Option<String>,
        launcher: Option<OwnedFd>,
    ) -> Result<Self, StartupError> {
        let (name, seed) = bootstrap::instance(&home.dir);
        let (cgroup_driver, cgroup_error) = init_cgroups(&name);
        let (journal, journaled) =
            Journal::open(&home.dir.join("journal")).during("open the journal")?;
        let kind = (namespace_error.is_none(), args.user.is_some());
        let (slots, template) = init_slots_and_template(single_thread, &home, kind, seed)?;
        let (launcher, status_table) = create_status_table(launcher)?;
        let mut this = Self {
            single_thread,
            idle_timeout: args.idle,
            epoll: new_epoll().during("create an epoll instance")?,
            signals: process::child_signals().during("watch children")?,
            wake_fd: new_wake_fd().during("create an eventfd")?,
            status_table,
            launcher,
            runs: DontForkVec::new(MAX_RUNS).during("reserve memory")?,
            free_indexes: Vec::new(),
            by_id: HashMap::new(),
            by_pid: HashMap::new(),
            may_exit_soon: HashSet::new(),
            reap_all_at: None,
            helpers: HashMap::new(),
            unclaimed_exits: HashMap::new(),
            queue: LaunchQueue::new(std::thread::available_parallelism().map_or(2, usize::from)),
            starting: Vec::new(),
            job_slot_users: Vec::new(),
            deferred_execs: Vec::new(),
            finished: BTreeMap::new(),
            journal,
            timers: BinaryHeap::new(),
            events: Vec::new(),
            peers: Vec::new(),
            slots,
            shared_limits: SharedLimits::find(cgroup_driver.is_some()),
            cgroup_driver,
            cgroup_error,
            namespace_error,
            capabilities: Vec::new(),
            template,
            filter: crate::seccomp::program(),
            landlock_abi: prism_sys::landlock::abi(),
            init_binaries: create_init_binaries(),
            spawners: SpawnerPool::default(),
            relays: Relays::default(),
            reusable: super::reuse::Pool::default(),
            init_records: new_record_pipe().during("create a pipe")?,
            user: args.user,
            incarnation: now().0,
            runs_lost: false,
            stopping: false,
            runs_at_last_stop: None,
            idle_since: Some(Instant::now()),
            batch_started: None,
            journal_retry_at: None,
            buffer: vec![0; 64 << 10],
            disks: DiskAccounting::new()?,
            pinning: CpuPinning::new(),
            oom_check_due: None,
            memory_guard: super::memory_guard::MemoryGuard::default(),
            throttle: OutputThrottle::default(),
            background_output: BackgroundOutput::default(),
            backlog: OutputBacklog::default(),
            leases: Leases::new().during("create a timer")?,
            start_retries: StartRetries::default(),
            capacity: StartCapacity::default(),
            null: open_null().during("open /dev/null")?,
            home,
        };
        this.recover_runs(journaled);
        Ok(this)
    }

    fn register_event_sources(&self) {
        let sources = [
            (self.home.listener.as_fd(), Token::Listener),
            (self.signals.as_fd(), Token::Signals),
            (self.wake_fd.as_fd(), Token::Wake),
            (self.init_records[0].as_fd(), Token::InitRecords),
            (self.leases.timer(), Token::Lease),
        ];
        for (fd, token) in sources {
            watch(self.epoll.as_fd(), fd, token, epoll::EventFlags::IN);
        }
    }

    /// Restores runs from the previous supervisor's journal. Those that were still active are marked as lost.
    fn recover_runs(&mut self, journaled: BTreeMap<RunId, RunObservation>) {
        self.register_event_sources();
        for (id, mut run) in journaled {
            if run.exited.is_none() {
                self.runs_lost = true;
                run.pid = 0;
                run.exited = Some(RunReport {
                    cause: StopCause::Lost,
                    wall: now().since(run.started),
                    ..RunReport::not_started(
                        run.started,
                        "the node rebooted or its supervisor died during the run",
                    )
                });
                self.journal.push(&Record::Run(run.clone()));
            }
            self.finished.insert(id, run);
        }
    }

    /// The active run at `index`, if any.
    pub(super) fn run(&mut self, index: usize) -> Option<&mut Run> {
        self.runs.get_mut(index).and_then(Option::as_mut)
    }

    /// Whether the supervisor still has a record of this run, in any state.
    pub(super) fn has_run(&self, id: &RunId) -> bool {
        self.by_id.contains_key(id)
            || self.queue.contains(id)
            || self.finished.contains_key(id)
            || self.backlog.contains(id)
    }

    /// Allocates a run index and resets its status entry.
    pub(super) fn allocate_index(&mut self) -> Option<usize> {
        let index = match self.free_indexes.pop() {
            Some(index) => index,
            None if self.runs.len() < MAX_RUNS => {
                self.runs.push(None);
                self.runs.len() - 1
            }
            None => return None,
        };
        self.status_table[index].reset();
        if self.is_affinity_restricted() {
            self.status_table[index].mark_affinity_restricted();
        }
        Some(index)
    }

    /// Reports a run as finished without having started it.
    pub(super) fn reject(&mut self, id: RunId, logs: std::path::PathBuf, report: RunReport) {
        let run = RunObservation {
            id,
            started: report.started,
            pid: 0,
            logs,
            exited: Some(report),
        };
        self.record_exit(run);
    }

    /// Journals a finished run and emits its `Exited` event.
    pub(super) fn record_exit(&mut self, run: RunObservation) {
        self.leases.remove(&run.id);
        if let Some(report) = &run.exited {
            self.events.push(RunEvent::Exited {
                id: run.id.clone(),
                report: report.clone(),
            });
        }
        self.journal.push(&Record::Run(run.clone()));
        self.finished.insert(run.id.clone(), run);
    }

    /// When the next timer fires.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, ..))| *at)
    }

    /// Whether a daemon is connected and no run is queued or starting.
    pub(super) fn is_quiet(&self) -> bool {
        self.queue.is_empty() && self.starting.is_empty() && self.peers.iter().any(Option::is_some)
    }

    /// Whether the supervisor should exit.
    pub(super) fn should_exit(&self) -> bool {
        let idle_expired = self
            .idle_since
            .is_some_and(|since| since.elapsed() >= self.idle_timeout);
        idle_expired || self.stopping && self.by_id.is_empty()
    }

    /// Shuts down if the directory has been deleted, because no daemon could reach these runs again.
    pub(super) fn stop_if_dir_removed(&mut self, now: Instant) {
        let unattended = self.peers.iter().all(Option::is_none) && !self.by_id.is_empty();
        if !unattended || self.stopping {
            self.home.next_check = None;
        } else if self.home.next_check.is_none_or(|due| due <= now) {
            self.home.next_check = Some(now + DIR_CHECK_INTERVAL);
            if self.home.is_removed() {
                super::log_line(
                    "the supervisor's directory was removed; stopping all running work",
                );
                self.shut_down();
            }
        }
    }

    /// Removes the cgroups and the socket before exiting.
    pub(super) fn clean_up(&mut self) {
        self.clear_reusable();
        let cgroup_driver = self.cgroup_driver.as_deref();
        for _ in 0..200 {
            if !self.slots.drain(cgroup_driver) {
                break;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        self.slots.clear(cgroup_driver);
        if let Some(cgroup_driver) = cgroup_driver {
            cgroup_driver.remove_parent();
        }
        // Any socket at that path now belongs to another supervisor.
        if self.home.is_removed() {
            return;
        }
        // A stale socket is harmless: the next daemon starts a supervisor that replaces it.
        let _ = point!("sup.leave.before_remove")
            .and_then(|()| std::fs::remove_file(self.home.dir.join("supervisor.sock")));
    }
}

fn new_epoll() -> std::io::Result<OwnedFd> {
    Ok(epoll::create(epoll::CreateFlags::CLOEXEC)?)
}
