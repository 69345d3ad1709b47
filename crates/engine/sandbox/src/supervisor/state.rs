//! Supervisor state and shared helpers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use prism_faults::point;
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
use crate::template::{self, Template};

/// Most runs that are live at once.
pub const MAX_RUNS: usize = 32_768;

/// How often it is looked whether the directory is still there.
const HOME_LOOK: Duration = Duration::from_secs(10);

/// What a timer does when it fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerAction {
    /// The run's time is up.
    Timeout,
    /// Its grace is over.
    Kill,
    /// It is being ended, and what is in it may be gone.
    Look,
    /// Its program is over, and what that has left had a while to end.
    Left,
    /// It was killed a while ago.
    Survivors,
}

/// Everything.
pub struct Supervisor {
    pub(super) proof: SingleThread,
    pub(super) home: SupervisorDir,
    pub(super) idle: Duration,
    pub(super) epoll: OwnedFd,
    pub(super) signals: OwnedFd,
    pub(super) wake: OwnedFd,
    pub(super) table: &'static [Entry],
    pub(super) runs: DontForkVec<Option<Run>>,
    pub(super) free: Vec<usize>,
    pub(super) by_id: HashMap<RunId, usize>,
    pub(super) by_pid: HashMap<u32, usize>,
    /// Children that may end soon: all but the first processes of sandboxes that just live.
    pub(super) busy: HashSet<u32>,
    /// When all children are looked at again.
    pub(super) reap_all_at: Option<Instant>,
    /// Helpers that are starting a program.
    pub(super) helpers: HashMap<u32, usize>,
    /// Children that ended before their helper told of them.
    pub(super) stray: HashMap<u32, ChildExit>,
    pub(super) queue: LaunchQueue,
    pub(super) starting: Vec<usize>,
    /// Tasks in sandboxes that take a lane of their job, or are held until they may.
    pub(super) in_lanes: Vec<usize>,
    /// Programs for sandboxes that do not run yet.
    pub(super) early: Vec<Exec>,
    pub(super) ended: BTreeMap<RunId, RunObservation>,
    pub(super) journal: Journal,
    pub(super) timers: BinaryHeap<Reverse<(Instant, RunId, TimerAction)>>,
    pub(super) events: Vec<RunEvent>,
    pub(super) peers: Vec<Option<Peer>>,
    pub(super) slots: Slots,
    pub(super) driver: Option<Box<dyn Driver>>,
    pub(super) no_cgroups: String,
    /// Why there are no sandboxes here, if there are none.
    pub(super) no_namespaces: Option<String>,
    /// What works here, once it was tried and does.
    pub(super) capabilities: Vec<prism_runtime::Capability>,
    pub(super) template: Template,
    pub(super) filter: Vec<Instruction>,
    pub(super) landlock: u32,
    /// What the first process of a sandbox without a program becomes, and that of one with a program.
    pub(super) programs: Option<[OwnedFd; 2]>,
    pub(super) spawners: SpawnerPool,
    pub(super) relays: Relays,
    pub(super) reusable: super::reuse::Pool,
    /// Starts plain programs where this process is in a user namespace of its own.
    pub(super) launcher: Option<Launcher>,
    /// The pipe in which the second tells of its program.
    pub(super) news: [OwnedFd; 2],
    pub(super) user: Option<(u32, u32)>,
    pub(super) life: u64,
    pub(super) lost: bool,
    pub(super) stopping: bool,
    /// The number of runs when a shutdown last chose which services to stop.
    pub(super) runs_at_last_stop: Option<usize>,
    pub(super) unneeded_since: Option<Instant>,
    /// When the oldest event that is held back came.
    pub(super) held_since: Option<Instant>,
    /// When the journal, which could not be written, is tried again.
    pub(super) journal_again: Option<Instant>,
    pub(super) buffer: Vec<u8>,
    pub(super) accounts: DiskAccounting,
    pub(super) neighbours: CpuPinning,
    /// When to look for tasks in which a program was killed for memory; `None` while there are no tasks.
    pub(super) kills_due: Option<Instant>,
    pub(super) shared_limits: SharedLimits,
    pub(super) floods: OutputThrottle,
    pub(super) unheard: BackgroundOutput,
    pub(super) unsaved: OutputBacklog,
    pub(super) leases: Leases,
    pub(super) shortage: StartRetries,
    pub(super) room: StartCapacity,
    /// `/dev/null`, for streams that go nowhere.
    pub(super) null: std::fs::File,
}

/// At a number that no program has a stream at.
fn open_null() -> std::io::Result<std::fs::File> {
    let null = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/null")?;
    prism_sys::stdio::copy_above(null.as_fd(), 3).map(Into::into)
}

/// The programs of first processes, where programs in memory are possible.
fn first_programs() -> Option<[OwnedFd; 2]> {
    let make = |kind| first::program(kind).ok();
    Some([
        make(first::InitKind::Idle)?,
        make(first::InitKind::Waiting)?,
    ])
}

/// The table, and the launcher that shares it if there is one.
fn records(launcher: Option<OwnedFd>) -> std::io::Result<(Option<Launcher>, &'static [Entry])> {
    let count = MAX_RUNS + spawner_pool::MOST;
    match launcher {
        Some(socket) => Launcher::new(socket, count).map(|(it, table)| (Some(it), table)),
        None => Ok((None, table::map(count)?)),
    }
}

/// What children wake this process by.
fn wake() -> std::io::Result<OwnedFd> {
    Ok(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)
}

/// A pipe whose reader does not wait, and whose writers do.
fn news() -> std::io::Result<[OwnedFd; 2]> {
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok([reader, writer])
}

/// The time of day.
pub fn now() -> TimeMs {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The control groups of an instance, which leaves those of the service that began it; or why there are none.
fn groups(name: &str) -> (Option<Box<dyn Driver>>, String) {
    cgroup::leave_service();
    let (driver, no_cgroups) = match cgroup::detect(name) {
        Ok(driver) => (Some(driver), String::new()),
        Err(why) => (None, why),
    };
    if let Some(driver) = &driver {
        cgroup::clear_away(driver.as_ref());
    }
    (driver, no_cgroups)
}

/// What sandboxes are made from, or what stands for it where none can be: then nothing `isolates`. `user`: whether this is a normal
/// user's supervisor.
fn parts(
    proof: SingleThread,
    home: &SupervisorDir,
    (isolates, user): (bool, bool),
    seed: u32,
) -> Result<(Slots, Template), String> {
    let err = |what: &str, e: std::io::Error| format!("{what}: {e}");
    let mut slots = Slots::new(proof, isolates && !user, seed);
    if !isolates {
        let none = Template::none().map_err(|e| err("open the current mount namespace", e))?;
        return Ok((slots, none));
    }
    let owners = slots
        .settle_owners(&home.dir)
        .map_err(|e| err("create a user namespace", e))?;
    let plan = template::TemplatePlan {
        home: &home.dir,
        user,
        owners,
        // Not that of an earlier supervisor, whose skeleton may have to stay.
        number: now().0,
    };
    plan.remove_others();
    let template = Template::make(proof, &plan)?;
    Ok((slots, template))
}

impl Supervisor {
    /// Makes the template anew if programs were installed on the host: this process lives through many upgrades.
    pub(super) fn renew_template(&mut self) {
        if self.template.is_current() {
            return;
        }
        let plan = template::TemplatePlan {
            home: &self.home.dir,
            user: self.user.is_some(),
            owners: self.template.owners,
            number: self.template.number + 1,
        };
        match Template::make(self.proof, &plan) {
            Ok(template) => {
                self.template = template;
                if self.by_id.is_empty() {
                    plan.remove_others();
                }
            }
            Err(why) => {
                super::say(&format!(
                    "cannot refresh the sandbox template; continuing with the previous one: {why}"
                ));
                self.template.of = Some(HostFingerprint::now());
            }
        }
    }

    /// Prepares everything, and clears away what an earlier one left.
    ///
    /// # Errors
    /// What failed.
    pub fn new(
        proof: SingleThread,
        home: SupervisorDir,
        args: &Arguments,
        no_namespaces: Option<String>,
        launcher: Option<OwnedFd>,
    ) -> Result<Self, String> {
        let err = |what: &str, e: std::io::Error| format!("{what}: {e}");
        let (name, seed) = bootstrap::instance(&home.dir);
        let (driver, no_cgroups) = groups(&name);
        let (journal, found) =
            Journal::open(&home.dir.join("journal")).map_err(|e| err("open the journal", e))?;
        let kind = (no_namespaces.is_none(), args.user.is_some());
        let (slots, template) = parts(proof, &home, kind, seed)?;
        let (launcher, table) = records(launcher).map_err(|e| err("map the status table", e))?;
        let mut this = Self {
            proof,
            idle: args.idle,
            epoll: new_epoll().map_err(|e| err("create an epoll instance", e))?,
            signals: process::child_signals().map_err(|e| err("watch children", e))?,
            wake: wake().map_err(|e| err("create an eventfd", e))?,
            table,
            launcher,
            runs: DontForkVec::new(MAX_RUNS).map_err(|e| err("reserve memory", e))?,
            free: Vec::new(),
            by_id: HashMap::new(),
            by_pid: HashMap::new(),
            busy: HashSet::new(),
            reap_all_at: None,
            helpers: HashMap::new(),
            stray: HashMap::new(),
            queue: LaunchQueue::new(std::thread::available_parallelism().map_or(2, usize::from)),
            starting: Vec::new(),
            in_lanes: Vec::new(),
            early: Vec::new(),
            ended: BTreeMap::new(),
            journal,
            timers: BinaryHeap::new(),
            events: Vec::new(),
            peers: Vec::new(),
            slots,
            shared_limits: SharedLimits::find(driver.is_some()),
            driver,
            no_cgroups,
            no_namespaces,
            capabilities: Vec::new(),
            template,
            filter: crate::seccomp::program(),
            landlock: prism_sys::landlock::abi(),
            programs: first_programs(),
            spawners: SpawnerPool::default(),
            relays: Relays::default(),
            reusable: super::reuse::Pool::default(),
            news: news().map_err(|e| err("create a pipe", e))?,
            user: args.user,
            life: now().0,
            lost: false,
            stopping: false,
            runs_at_last_stop: None,
            unneeded_since: Some(Instant::now()),
            held_since: None,
            journal_again: None,
            buffer: vec![0; 64 << 10],
            accounts: DiskAccounting::new()?,
            neighbours: CpuPinning::new(),
            kills_due: None,
            floods: OutputThrottle::default(),
            unheard: BackgroundOutput::default(),
            unsaved: OutputBacklog::default(),
            leases: Leases::new().map_err(|e| err("create a timer", e))?,
            shortage: StartRetries::default(),
            room: StartCapacity::default(),
            null: open_null().map_err(|e| err("open /dev/null", e))?,
            home,
        };
        this.inherit(found);
        Ok(this)
    }

    fn watch_own(&self) {
        let own = [
            (self.home.listener.as_fd(), Token::Listener),
            (self.signals.as_fd(), Token::Signals),
            (self.wake.as_fd(), Token::Wake),
            (self.news[0].as_fd(), Token::News),
            (self.leases.timer(), Token::Lease),
        ];
        for (fd, token) in own {
            watch(self.epoll.as_fd(), fd, token, epoll::EventFlags::IN);
        }
    }

    /// Takes over what an earlier supervisor remembered; what it ran is lost with it.
    fn inherit(&mut self, found: BTreeMap<RunId, RunObservation>) {
        self.watch_own();
        for (id, mut run) in found {
            if run.exited.is_none() {
                self.lost = true;
                run.pid = 0;
                run.exited = Some(RunReport {
                    cause: StopCause::Lost,
                    wall: now().since(run.started),
                    ..RunReport::not_started(
                        run.started,
                        "the node rebooted or its supervisor died during the run",
                    )
                });
                self.journal.note(&Record::Run(run.clone()));
            }
            self.ended.insert(id, run);
        }
    }

    /// The run at an index, if one lives there.
    pub(super) fn run(&mut self, index: usize) -> Option<&mut Run> {
        self.runs.get_mut(index).and_then(Option::as_mut)
    }

    /// Whether an id was launched and is not forgotten.
    pub(super) fn knows(&self, id: &RunId) -> bool {
        self.by_id.contains_key(id)
            || self.queue.contains(id)
            || self.ended.contains_key(id)
            || self.unsaved.contains(id)
    }

    /// Finds room for a run.
    pub(super) fn place(&mut self) -> Option<usize> {
        let index = match self.free.pop() {
            Some(index) => index,
            None if self.runs.len() < MAX_RUNS => {
                self.runs.push(None);
                self.runs.len() - 1
            }
            None => return None,
        };
        self.table[index].reset();
        if self.is_narrow() {
            self.table[index].born_narrow();
        }
        Some(index)
    }

    /// A run that is over before it was one.
    pub(super) fn refuse(&mut self, id: RunId, logs: std::path::PathBuf, report: RunReport) {
        let run = RunObservation {
            id,
            started: report.started,
            pid: 0,
            logs,
            exited: Some(report),
        };
        self.remember(run);
    }

    /// Notes and tells an end.
    pub(super) fn remember(&mut self, run: RunObservation) {
        self.leases.over(&run.id);
        if let Some(report) = &run.exited {
            self.events.push(RunEvent::Exited {
                id: run.id.clone(),
                report: report.clone(),
            });
        }
        self.journal.note(&Record::Run(run.clone()));
        self.ended.insert(run.id.clone(), run);
    }

    /// When the next timer fires.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, ..))| *at)
    }

    /// Whether no run is on its way up.
    pub(super) fn is_quiet(&self) -> bool {
        self.queue.is_empty() && self.starting.is_empty() && self.peers.iter().any(Option::is_some)
    }

    /// Whether it is time to go.
    pub(super) fn is_done(&self) -> bool {
        let bored = self
            .unneeded_since
            .is_some_and(|since| since.elapsed() >= self.idle);
        bored || self.stopping && self.by_id.is_empty()
    }

    /// Ends everything once the directory was removed: no server will ever ask for it, and nobody else finds it.
    pub(super) fn end_if_removed(&mut self, now: Instant) {
        let alone = self.peers.iter().all(Option::is_none) && !self.by_id.is_empty();
        if !alone || self.stopping {
            self.home.due = None;
        } else if self.home.due.is_none_or(|due| due <= now) {
            self.home.due = Some(now + HOME_LOOK);
            if self.home.is_removed() {
                super::say("the supervisor's directory was removed; stopping all running work");
                self.shut_down();
            }
        }
    }

    /// Leaves nothing behind.
    pub(super) fn leave(&mut self) {
        self.clear_reusable();
        let driver = self.driver.as_deref();
        for _ in 0..200 {
            if !self.slots.drain(driver) {
                break;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        self.slots.clear(driver);
        if let Some(driver) = driver {
            driver.remove_parent();
        }
        // A socket at its place is another's by now.
        if self.home.is_removed() {
            return;
        }
        // Whoever finds a socket that nobody listens on starts a new supervisor, which replaces it.
        let _ = point!("sup.leave.before_remove")
            .and_then(|()| std::fs::remove_file(self.home.dir.join("supervisor.sock")));
    }
}

fn new_epoll() -> std::io::Result<OwnedFd> {
    Ok(epoll::create(epoll::CreateFlags::CLOEXEC)?)
}
