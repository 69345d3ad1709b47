//! Implements [`Runtime`] by sending messages to the supervisor. A reader thread forwards events;
//! if the supervisor dies, it starts a new one and emits [`RunEvent::Restarted`].

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prism_runtime::{
    BootMs, Capability, EventSink, Exec, Launch, RunEvent, RunObservation, Runtime, RuntimeError,
    ServiceLink, Usage,
};
use prism_sys::processors;
use prism_types::{Millis, RunId, RunReport};

use crate::hints;
use crate::login::{self, RunLifetime};
use crate::supervisor::{moved_from, still_runs};
use crate::wire::{ProtocolVersion, QueryResponse, Reply, Request, SupervisorQuery};

/// How a [`ProcessRuntime`] is opened.
pub struct Config {
    /// The directory of the supervisor: its socket, journal and mounts. Private to one node.
    pub dir: PathBuf,
    /// Takes events.
    pub sink: EventSink,
    /// How long the supervisor stays without a daemon and without runs.
    pub idle_exit: Duration,
    /// How long what runs is to stay.
    pub stay: RunLifetime,
    /// Whether it is only to be ended, wherever it began.
    pub only_ends: bool,
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("dir", &self.dir)
            .finish_non_exhaustive()
    }
}

impl Config {
    /// The usual: the supervisor stays 30 seconds when nothing needs it.
    pub fn new(dir: impl Into<PathBuf>, sink: EventSink) -> Self {
        Self {
            dir: dir.into(),
            sink,
            idle_exit: Duration::from_secs(30),
            stay: RunLifetime::Login,
            only_ends: false,
        }
    }
}

/// How long an answer may take; a supervisor that is silent for so long is stopped or wedged.
const PATIENCE: Duration = Duration::from_secs(30);

/// Hundredths of a second in which a supervisor without work ends.
const ENDS_WITHIN: u32 = 1_000;

type PendingReplies = HashMap<u64, SyncSender<Result<QueryResponse, RuntimeError>>>;

type VersionedSocket = (UnixStream, ProtocolVersion);

struct ClientShared {
    dir: PathBuf,
    idle: Duration,
    stay: RunLifetime,
    sink: EventSink,
    writer: Mutex<Option<VersionedSocket>>,
    waiting: Mutex<PendingReplies>,
    next: AtomicU64,
    closed: AtomicBool,
    /// Set when the reading thread has ended.
    over: Mutex<bool>,
    /// The processors that this process had at first.
    cpus: Vec<usize>,
    /// Set for at least as long as it keeps to fewer.
    narrow: AtomicBool,
    over_now: Condvar,
}

/// The runtime of processes and sandboxes on this host. Dropping it leaves everything running.
pub struct ProcessRuntime {
    shared: Arc<ClientShared>,
}

impl std::fmt::Debug for ProcessRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessRuntime")
            .field("dir", &self.shared.dir)
            .finish_non_exhaustive()
    }
}

fn unavailable(what: impl std::fmt::Display) -> RuntimeError {
    RuntimeError::Unavailable(format!("the supervisor cannot be reached: {what}"))
}

/// Connects to the supervisor of a directory.
///
/// # Errors
/// When none listens there.
pub(crate) fn dial(dir: &Path) -> io::Result<UnixStream> {
    // A socket's path must be short; through a descriptor it always is.
    let handle = File::open(dir)?;
    UnixStream::connect(format!(
        "/proc/self/fd/{}/supervisor.sock",
        handle.as_raw_fd()
    ))
}

/// Starts a supervisor and waits until it is ready (or there is one already).
fn start(dir: &Path, idle: Duration, stay: RunLifetime) -> Result<(), RuntimeError> {
    if let Some(why) = hints::no_supervisor() {
        return Err(RuntimeError::Unsupported(why.to_owned()));
    }
    let begin = |mut command: Command| {
        command
            .arg("supervise")
            .arg(dir)
            .arg(idle.as_millis().to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        crate::reaper::adopting(|| command.output())
    };
    // Where the user manager is of no help, it goes without control groups, and says so.
    let helped = login::under_user_manager(stay).and_then(|command| begin(command).ok());
    if helped.is_some_and(|output| output.status.success()) {
        return Ok(());
    }
    let output = begin(Command::new("/proc/self/exe"))
        .map_err(|e| unavailable(format_args!("start it: {e}")))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(RuntimeError::Unsupported(format!(
        "the supervisor of {} did not start: {}",
        dir.display(),
        said.trim()
    )))
}

/// A connection whose greeting is done.
struct GreetedSocket {
    socket: UnixStream,
    version: ProtocolVersion,
    life: u64,
    lost: bool,
}

fn connect(dir: &Path, idle: Duration, stay: RunLifetime) -> Result<GreetedSocket, RuntimeError> {
    const ATTEMPTS: u32 = 5;
    let mut last = unavailable("no attempt was made");
    for _ in 0..ATTEMPTS {
        let socket = match dial(dir) {
            Ok(socket) => socket,
            Err(_) => {
                start(dir, idle, stay)?;
                match dial(dir) {
                    Ok(socket) => socket,
                    Err(e) => {
                        last = unavailable(e);
                        continue;
                    }
                }
            }
        };
        match greet(socket) {
            Ok(Ok(connected)) => return Ok(connected),
            Ok(Err(why)) => return Err(RuntimeError::Unsupported(why)),
            // It was just going; the next attempt starts another.
            Err(e) => last = unavailable(e),
        }
    }
    Err(last)
}

/// Ends a supervisor that began when its directory was elsewhere: it would keep output there. While it runs something that is refused.
fn leave_old_place(dir: &Path) -> Result<(), RuntimeError> {
    let (Ok(socket), Some(old)) = (dial(dir), moved_from(dir)) else {
        return Ok(());
    };
    if still_runs(dir) {
        let (old, data) = (old.display(), dir.parent().unwrap_or(dir).display());
        return Err(RuntimeError::Unsupported(format!(
            "the data directory was moved while work started from {old} is still running: move it back, or stop that work with `prismd end --data-dir={data}`"
        )));
    }
    if let Ok(Ok(mut connected)) = greet(socket) {
        let asked = connected.version.request_frame(&Request::Shutdown);
        let _gone_already = asked.and_then(|frame| connected.socket.write_all(&frame));
    }
    for _ in 0..ENDS_WITHIN {
        if dial(dir).is_err() {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Err(unavailable(
        "the supervisor of the previous data directory did not exit",
    ))
}

fn greet(mut socket: UnixStream) -> io::Result<Result<GreetedSocket, String>> {
    socket.set_read_timeout(Some(PATIENCE))?;
    let mut theirs = [0; 8];
    socket.read_exact(&mut theirs)?;
    let version = match ProtocolVersion::of_greeting(theirs) {
        Ok(version) => version,
        Err(why) => return Ok(Err(why)),
    };
    socket.write_all(&version.greeting())?;
    let Reply::Hello { life, lost } = version.read_reply(&mut socket)? else {
        return Err(io::Error::other("the supervisor did not send a handshake"));
    };
    socket.set_read_timeout(None)?;
    Ok(Ok(GreetedSocket {
        socket,
        version,
        life,
        lost,
    }))
}

impl ProcessRuntime {
    /// Ends the supervisor of a directory if it knows of no run. The next one is of this version, and finds the host as it is now.
    pub fn retire_idle(dir: &Path) {
        if still_runs(dir) || dial(dir).is_err() {
            return;
        }
        // One that does not answer is left to whoever opens it next.
        if let Ok(old) = Self::open(Config::new(dir.to_owned(), Box::new(|_| {})))
            && old.observe().is_ok_and(|known| known.is_empty())
        {
            old.shutdown();
        }
    }

    /// Connects to the supervisor of the directory, starting it if there is none. The program that calls this must call
    /// [`crate::maybe_supervise`] first thing in its `main`, because the supervisor is the same program.
    ///
    /// Events of runs that are known already come first: `Started` for what runs, `Exited` for what is over and not forgotten.
    ///
    /// # Errors
    /// `Unsupported` when it cannot run here or the supervisor's version is unsupported; `Unavailable` when it cannot be reached.
    pub fn open(config: Config) -> Result<Arc<Self>, RuntimeError> {
        if !config.only_ends {
            leave_old_place(&config.dir)?;
        }
        let connected = connect(&config.dir, config.idle_exit, config.stay)?;
        let shared = Arc::new(ClientShared {
            dir: config.dir,
            idle: config.idle_exit,
            stay: config.stay,
            sink: config.sink,
            writer: Mutex::new(None),
            waiting: Mutex::new(HashMap::new()),
            next: AtomicU64::new(1),
            closed: AtomicBool::new(false),
            over: Mutex::new(false),
            cpus: processors::mine(),
            narrow: AtomicBool::new(false),
            over_now: Condvar::new(),
        });
        let reader = shared.take_up(&connected)?;
        if connected.lost {
            (shared.sink)(vec![RunEvent::Restarted]);
        }
        let life = connected.life;
        let thread = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("runtime-events".into())
            .stack_size(256 << 10)
            .spawn(move || thread.live(reader, life))
            .map_err(|e| unavailable(format_args!("start a thread: {e}")))?;
        Ok(Arc::new(Self { shared }))
    }

    fn send(&self, request: &Request) -> Result<(), RuntimeError> {
        self.shared.send(request)
    }

    fn ask_frozen(&self, question: SupervisorQuery) -> Result<bool, RuntimeError> {
        if !self.supports_workloads() {
            let problem = "this node's supervisor is too old to freeze runs; restart prismd while the node is idle";
            return Err(RuntimeError::Unsupported(problem.to_owned()));
        }
        match self.ask(question)? {
            QueryResponse::Frozen(frozen) => Ok(frozen),
            other => Err(unexpected(&other)),
        }
    }

    fn poll_freeze(&self, id: &RunId) -> Result<(), RuntimeError> {
        const LIMIT: Duration = Duration::from_secs(20);
        let began = std::time::Instant::now();
        while !self.ask_frozen(SupervisorQuery::Freeze(id.clone()))? {
            if began.elapsed() > LIMIT {
                return Err(RuntimeError::Busy(format!(
                    "{} did not freeze within {LIMIT:?}",
                    id.label()
                )));
            }
            std::thread::sleep((began.elapsed() / 4).min(Duration::from_millis(20)));
        }
        Ok(())
    }

    fn ask(&self, question: SupervisorQuery) -> Result<QueryResponse, RuntimeError> {
        let number = self.shared.next.fetch_add(1, Ordering::Relaxed);
        let (to, from) = sync_channel(1);
        self.shared.waiting().insert(number, to);
        let sent = self.send(&Request::Ask { number, question });
        if sent.is_err() {
            self.shared.waiting().remove(&number);
        }
        sent?;
        from.recv_timeout(PATIENCE).unwrap_or_else(|e| {
            self.shared.waiting().remove(&number);
            Err(unavailable(format_args!("no answer: {e}")))
        })
    }
}

impl Drop for ProcessRuntime {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl ClientShared {
    fn writer(&self) -> MutexGuard<'_, Option<VersionedSocket>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waiting(&self) -> MutexGuard<'_, PendingReplies> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the supervisor closed the connection within [`PATIENCE`].
    fn wait_for_hangup(&self) -> bool {
        let over = self.over.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self
            .over_now
            .wait_timeout_while(over, PATIENCE, |over| !*over);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn close(&self) {
        self.closed.store(true, Ordering::Release);
        if let Some((socket, _)) = self.writer().take() {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Makes a connection the one that is written to, and returns its reading end.
    fn take_up(&self, connected: &GreetedSocket) -> Result<VersionedSocket, RuntimeError> {
        let writer = connected.socket.try_clone().map_err(unavailable)?;
        let reader = connected.socket.try_clone().map_err(unavailable)?;
        *self.writer() = Some((writer, connected.version));
        Ok((reader, connected.version))
    }

    fn send(&self, request: &Request) -> Result<(), RuntimeError> {
        // Encoded under the lock, because a replacement supervisor can have another version.
        let mut writer = self.writer();
        let (socket, version) = writer
            .as_mut()
            .ok_or_else(|| unavailable("it is restarting; try again in a moment"))?;
        let bytes = version
            .request_frame(request)
            .map_err(|e| RuntimeError::Invalid(format!("cannot encode the request: {e}")))?;
        socket.write_all(&bytes).map_err(|e| {
            // Half a frame may be out: nothing more may follow it.
            *writer = None;
            unavailable(e)
        })
    }

    fn live(&self, reader: VersionedSocket, life: u64) {
        self.listen(reader, life);
        *self.over.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.over_now.notify_all();
    }

    /// Reads until the end, through any number of supervisors.
    fn listen(&self, (reader, mut version): VersionedSocket, mut life: u64) {
        let mut reader = io::BufReader::with_capacity(64 << 10, reader);
        loop {
            match version.read_reply(&mut reader) {
                Ok(Reply::Answer { number, answer }) => {
                    if let Some(to) = self.waiting().remove(&number) {
                        let _ = to.send(answer);
                    }
                }
                Ok(Reply::Events(events)) if events.is_empty() => {}
                Ok(Reply::Events(events)) => (self.sink)(events),
                Ok(Reply::Hello { .. }) => {}
                Ok(Reply::KeepTo(cpus)) => self.keep_to(&cpus),
                Err(_) => {
                    if self.narrow.load(Ordering::SeqCst) {
                        // Also for the next supervisor, which is our child.
                        self.keep_to(&self.cpus);
                    }
                    *self.writer() = None;
                    self.waiting().clear();
                    let Some(((next, next_version), next_life)) = self.reconnect(life) else {
                        return;
                    };
                    reader = io::BufReader::with_capacity(64 << 10, next);
                    (version, life) = (next_version, next_life);
                }
            }
        }
    }

    fn keep_to(&self, cpus: &[usize]) {
        self.narrow.store(true, Ordering::SeqCst);
        processors::all_keep_to(cpus);
        self.narrow.store(cpus != self.cpus, Ordering::SeqCst);
    }

    /// Tries until it works or this runtime is closed.
    fn reconnect(&self, life: u64) -> Option<(VersionedSocket, u64)> {
        const FIRST: Duration = Duration::from_millis(20);
        const LONGEST: Duration = Duration::from_secs(5);
        let mut pause = FIRST;
        while !self.closed.load(Ordering::Acquire) {
            if let Ok(connected) = connect(&self.dir, self.idle, self.stay)
                && let Ok(reader) = self.take_up(&connected)
            {
                // Told when it can be asked: who hears of it wants to know what is left.
                if connected.life != life {
                    (self.sink)(vec![RunEvent::Restarted]);
                }
                return Some((reader, connected.life));
            }
            std::thread::sleep(pause);
            pause = (pause * 2).min(LONGEST);
        }
        None
    }
}

/// What only a mismatch of versions could bring about.
fn unexpected(answer: &QueryResponse) -> RuntimeError {
    unavailable(format_args!("unexpected response: {answer:?}"))
}

impl Runtime for ProcessRuntime {
    fn capabilities(&self) -> Vec<Capability> {
        match self.ask(SupervisorQuery::Capabilities) {
            Ok(QueryResponse::Capabilities(list)) => list,
            Ok(_) => Vec::new(),
            Err(e) => vec![Capability {
                name: "supervisor".into(),
                works: false,
                found: e.to_string(),
                lost: "nothing can run until the supervisor responds; it restarts automatically"
                    .into(),
                required: true,
            }],
        }
    }

    fn launch(&self, mut batch: Vec<Launch>) -> Result<(), RuntimeError> {
        if batch.iter().any(|launch| launch.service.is_some()) && !self.supports_workloads() {
            let members = batch.extract_if(.., |launch| launch.service.is_some());
            let refused = members.map(|launch| RunEvent::Exited {
                id: launch.id,
                report: RunReport::not_started(crate::supervisor::now(), ServiceLink::UNSUPPORTED),
            });
            (self.shared.sink)(refused.collect());
        }
        self.send(&Request::Launch(batch))
    }

    fn exec(&self, exec: Exec) -> Result<(), RuntimeError> {
        self.send(&Request::Exec(exec))
    }

    fn input(&self, id: &RunId, bytes: &[u8], eof: bool) -> Result<(), RuntimeError> {
        self.ask(SupervisorQuery::Input {
            id: id.clone(),
            bytes: bytes.to_vec(),
            eof,
        })
        .map(drop)
    }

    fn signal(&self, id: &RunId, signal: i32) -> Result<(), RuntimeError> {
        self.ask(SupervisorQuery::Signal {
            id: id.clone(),
            signal,
        })
        .map(drop)
    }

    fn resize(&self, id: &RunId, rows: u16, columns: u16) -> Result<(), RuntimeError> {
        self.ask(SupervisorQuery::Resize {
            id: id.clone(),
            rows,
            columns,
        })
        .map(drop)
    }

    fn stop(&self, ids: &[RunId], grace: Millis) -> Result<(), RuntimeError> {
        self.send(&Request::Stop {
            ids: ids.to_vec(),
            grace,
        })
    }

    fn renew(&self, ids: &[RunId], until: BootMs) -> Result<(), RuntimeError> {
        self.send(&Request::Renew {
            ids: ids.to_vec(),
            until,
        })
    }

    fn freeze(&self, id: &RunId) -> Result<(), RuntimeError> {
        self.poll_freeze(id).inspect_err(|_| drop(self.thaw(id)))
    }

    fn hold(&self, id: &RunId, held: bool) -> Result<(), RuntimeError> {
        self.ask_frozen(SupervisorQuery::Hold(id.clone(), held))
            .map(drop)
    }

    fn supports_pausing(&self) -> bool {
        self.supports_workloads()
    }

    fn thaw(&self, id: &RunId) -> Result<bool, RuntimeError> {
        self.ask_frozen(SupervisorQuery::Thaw(id.clone()))
    }

    fn forget(&self, ids: &[RunId]) -> Result<(), RuntimeError> {
        self.send(&Request::Forget(ids.to_vec()))
    }

    fn observe(&self) -> Result<Vec<RunObservation>, RuntimeError> {
        match self.ask(SupervisorQuery::Observe)? {
            QueryResponse::Runs(runs) => Ok(runs),
            other => Err(unexpected(&other)),
        }
    }

    fn usage(&self, id: &RunId) -> Result<Usage, RuntimeError> {
        match self.ask(SupervisorQuery::Usage(id.clone()))? {
            QueryResponse::Usage(usage) => Ok(usage),
            other => Err(unexpected(&other)),
        }
    }

    fn root(&self, id: &RunId) -> Result<PathBuf, RuntimeError> {
        match self.ask(SupervisorQuery::FirstProcess(id.clone()))? {
            QueryResponse::Process(pid) => Ok(PathBuf::from(format!("/proc/{pid}/root"))),
            other => Err(unexpected(&other)),
        }
    }

    fn supports_workloads(&self) -> bool {
        !matches!(*self.shared.writer(), Some((_, ProtocolVersion::Legacy)))
    }

    fn group(&self) -> Option<PathBuf> {
        let (instance, _) = crate::supervisor::instance(&self.shared.dir);
        crate::cgroup::parent_of_v2(&instance)
    }

    fn narrows_affinity(&self) -> bool {
        self.shared.narrow.load(Ordering::SeqCst)
    }

    fn users(&self) -> Option<PathBuf> {
        if crate::supervisor::has_powers_over_files() {
            return None;
        }
        let writer = self.shared.writer();
        let supervisor = rustix::net::sockopt::socket_peercred(&writer.as_ref()?.0)
            .ok()?
            .pid;
        let supervisor = PathBuf::from(format!("/proc/{supervisor}"));
        let ids = std::fs::read_to_string(supervisor.join("uid_map")).ok()?;
        // With one id, all is this account's own.
        let counts = ids.split_whitespace().skip(2).step_by(3);
        let has_several = counts.ne(["1"]);
        let users = supervisor.join("ns/user");
        let is_another =
            std::fs::read_link(&users).ok() != std::fs::read_link("/proc/self/ns/user").ok();
        (has_several && is_another).then_some(users)
    }

    fn shutdown(&self) {
        self.shared.closed.store(true, Ordering::Release);
        if self.send(&Request::Shutdown).is_ok() {
            // The supervisor enforces each workload's grace period, which can be much longer than one wait.
            let is_instance = |run: &RunObservation| run.exited.is_none() && run.id.is_instance();
            while !self.shared.wait_for_hangup()
                && self
                    .observe()
                    .is_ok_and(|runs| runs.iter().any(is_instance))
            {}
        }
        self.shared.close();
    }
}
