//! Setup between fork and exec for sandboxes, commands in sandboxes and unsandboxed processes.
//! Security depends on the order of the steps. Runs only in single-threaded children of the
//! supervisor.

mod capabilities;
mod devices;
mod driver_modules;
pub mod guest;
mod harden;
mod hosts;
pub mod login;
mod mount_paths;
mod mount_points;
mod network;
pub mod own_directory;
mod pids;
mod plain;
mod program;
pub mod reused;
mod root;
mod seed;
mod tmpfs;
mod ulimits;
pub mod user;
mod user_files;
mod volumes;
mod workload;

use std::cell::Cell;
use std::fmt::Display;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;

use harden::ProcessRole;
use prism_runtime::{
    Image, InlineFile, Isolation, Launch, Limits, ProcessSettings, Program, Scratch,
};
use prism_sys::filter::Instruction;
use prism_sys::process::{self, SingleThread};
use prism_sys::sibling::NextProgram;
use prism_sys::start_error::{StartError, StartErrorKind};
use prism_sys::table::Entry;
use prism_sys::{creds, first, mounts};
use serde::{Deserialize, Serialize};
use workload::MainProgram;

use crate::cgroup;
use crate::slots::Slot;
use crate::supervisor::BEYOND;
use crate::template::Template;

pub use plain::plain;
pub use program::{DEFAULT_DIRECTORY, path_of, plan, why};

/// What every child needs from the supervisor.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// Proof that forking was sound.
    pub proof: SingleThread,
    /// The shared parts of a root.
    pub template: &'a Template,
    /// The seccomp filter; empty where the kernel has none.
    pub filter: &'a [Instruction],
    /// Landlock's version; 0 for none.
    pub landlock: u32,
    /// Wakes the supervisor.
    pub wake: WakeChannel<'a>,
    /// Where to tell what became of it.
    pub entry: &'static Entry,
    /// Whether cgroups limit what runs.
    pub grouped: bool,
    /// Set when the supervisor is root of a user namespace only: the real user and group.
    pub user: Option<(u32, u32)>,
}

/// How a child wakes the supervisor when its program has begun or ended.
#[derive(Clone, Copy, Debug)]
pub enum WakeChannel<'a> {
    /// Only that.
    Event(BorrowedFd<'a>),
    /// By a record of this name in a pipe; a waiting first process adds that of the end.
    News(BorrowedFd<'a>, [u8; first::TAG]),
}

impl<'a> WakeChannel<'a> {
    fn fd(self) -> BorrowedFd<'a> {
        match self {
            Self::Event(fd) | Self::News(fd, _) => fd,
        }
    }

    /// Does it, through the descriptor at [`WAKE`]. A failure only delays the news until the exit.
    fn write(self) {
        match self {
            Self::Event(_) => prism_sys::stdio::write_to(WAKE, &1u64.to_ne_bytes()),
            Self::News(_, tag) => {
                prism_sys::stdio::write_to(WAKE, &first::Record::begun(tag));
            }
        }
    }
}

/// What a sandbox's first process takes of its slot.
#[derive(Debug)]
pub struct SlotHandles<'a> {
    /// Cgroup files to join by; see [`crate::cgroup::Driver::joins`].
    pub joins: Vec<BorrowedFd<'a>>,
    /// The id outside that is 0 inside; 0 when they are the same.
    pub base: u32,
    /// Its network namespace.
    pub net: Option<BorrowedFd<'a>>,
    /// Its user namespace.
    pub user: Option<BorrowedFd<'a>>,
}

impl<'a> SlotHandles<'a> {
    /// That of a slot.
    pub fn of(driver: Option<&dyn cgroup::Driver>, slot: &'a Slot) -> Self {
        let grouped = driver.zip(slot.group.as_ref());
        Self {
            joins: grouped.map_or_else(Vec::new, |(driver, group)| driver.joins(group)),
            base: slot.base,
            net: slot.net.as_ref().map(AsFd::as_fd),
            user: slot.user.as_ref().map(AsFd::as_fd),
        }
    }
}

/// The program's ends of its streams; what is missing is `/dev/null`.
#[derive(Debug, Default)]
pub struct Stdio {
    /// Standard input.
    pub input: Option<OwnedFd>,
    /// Standard output.
    pub output: Option<OwnedFd>,
    /// Standard error.
    pub error: Option<OwnedFd>,
    /// Where to send the master of a new terminal to, which then takes the place of all three.
    pub terminal: Option<OwnedFd>,
    /// For a plain run: closes, by the exec itself, when the program begins.
    pub begun: Option<OwnedFd>,
}

/// The mask for new files that the supervisor was started with: that of a person, or of a service.
static UMASK: OnceLock<u32> = OnceLock::new();

/// Keeps it for [`own_umask`].
pub fn keep_umask(mask: u32) {
    let _ = UMASK.set(mask);
}

/// The mask of what writes where the machine's people do.
pub fn own_umask() -> u32 {
    *UMASK.get().unwrap_or(&0o022)
}

/// The result of a setup step.
type SetupResult<T> = Result<T, StartError>;

trait StepContext<T> {
    /// Names the step that failed.
    fn step(self, what: impl Display) -> SetupResult<T>;
}

impl<T, E: Display> StepContext<T> for Result<T, E> {
    fn step(self, what: impl Display) -> SetupResult<T> {
        self.map_err(|e| format!("{what}: {e}").into())
    }
}

/// Moves this process into new namespaces.
fn unshare(ctx: &Context<'_>, kinds: i32) -> SetupResult<()> {
    process::unshare(ctx.proof, kinds)
        .map_err(|e| StartError::new(StartErrorKind::Namespaces, format!("make namespaces: {e}")))
}

/// Runs the life of a child, and tells if it fails.
fn live(entry: &Entry, life: impl FnOnce() -> SetupResult<()>) -> ! {
    or_tell(entry, life);
    process::exit(0)
}

/// Runs a part of it; if that fails, tells why and ends.
fn or_tell<T>(entry: &Entry, part: impl FnOnce() -> SetupResult<T>) -> T {
    // A panic must not unwind into the supervisor's loop, of which this process is a copy.
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(part)) {
        Ok(Ok(done)) => return done,
        Ok(Err(why)) => entry.failed_with(&why),
        Err(_) => entry.failed("internal error: a panic while preparing the sandbox"),
    }
    process::exit(1)
}

const UNSHARED: i32 =
    libc::CLONE_NEWNS | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP;

/// The first process of a sandbox (pid 1 inside), forked: builds it, starts the program, reaps what is left to it, and tells how
/// the program ended. It executes the minimal init `keep` where it can. Without a program it lives until it is killed.
pub fn init(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    keep: Option<BorrowedFd<'_>>,
) -> ! {
    live(ctx.entry, || {
        let Some(pid) = begin(ctx, place, launch, stdio, keep)? else {
            if keep.is_some() {
                // Where it cannot, it stays what it is.
                let _ = first::become_it(ctx.proof, program::KEPT, None);
            }
            process::reap_for_ever()
        };
        if let WakeChannel::News(_, tag) = ctx.wake {
            let awaited = first::AwaitedChild { tag, pid };
            let error = first::become_it(ctx.proof, program::KEPT, Some(awaited));
            return Err(error).step("execute the sandbox's init process");
        }
        wait_for(ctx, launch, pid, || false).map(drop)
    })
}

/// The same in a maker's memory: what it becomes instead of staying. `program` is the one for a launch of its kind.
pub fn first(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    program: BorrowedFd<'_>,
) -> SetupResult<NextProgram> {
    let awaited = match (begin(ctx, place, launch, stdio, Some(program))?, ctx.wake) {
        (Some(pid), WakeChannel::News(_, tag)) => Some(first::AwaitedChild { tag, pid }),
        _ => None,
    };
    Ok(NextProgram {
        program: program::KEPT,
        awaited,
    })
}

/// Builds the sandbox around this process and starts its program, if it has one, whose number it answers. `keep` is what is to
/// be at [`program::KEPT`] afterwards. All else that this process had open is closed.
fn begin(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    keep: Option<BorrowedFd<'_>>,
) -> SetupResult<Option<u32>> {
    arrive(ctx, place)?;
    if let Some(task) = launch.id.as_task() {
        pids::begin_apart(task);
    }
    let user_files = enter(ctx, place, launch)?;
    let each = move_in(ctx, place, launch, &launch.files)?;
    let options = launch.workload.as_ref();
    let main = launch
        .program
        .as_ref()
        .filter(|_| options.is_some() || launch.selects_user())
        .map(|program| MainProgram::prepare(program, options, &user_files))
        .transpose()?;
    drop(user_files);
    let Some(program) = &launch.program else {
        program::place(ctx.wake.fd(), Stdio::default(), None, keep, false)?;
        each.set_open_files()?;
        harden::lock(ctx, ProcessRole::Idle)?;
        ctx.entry.running(0);
        ctx.wake.write();
        return Ok(None);
    };
    let program = main.as_ref().map_or(program, |main| &main.program);
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    program::place(ctx.wake.fd(), stdio, program.tty, keep, true)?;
    each.set_open_files()?;
    let role = ProcessRole::task(ctx, launch);
    match &main {
        Some(main) => main.lock(ctx, role)?,
        None => harden::lock(ctx, role)?,
    }
    creds::umask(umask_of(launch));
    ctx.entry.await_release();
    if let Some(main) = &main {
        main.enter(ctx, &plan)?;
    }
    let pid = process::spawn(ctx.proof, &plan).map_err(|e| program::why_here(program, &e))?;
    ctx.entry.running(pid);
    if !is_silent(launch) {
        ctx.wake.write();
    }
    // Streams held here would keep their readers waiting.
    prism_sys::stdio::close_range(0, 2).step("close the streams")?;
    Ok(Some(pid))
}

/// The first steps of a first process.
fn arrive(ctx: &Context<'_>, place: &SlotHandles<'_>) -> SetupResult<()> {
    process::die_with_parent();
    creds::umask(0);
    join_group(ctx.grouped, &place.joins)
}

/// Becomes root inside of what [`enter`] has made, in the working directory with these files. Answers its limits.
fn move_in(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    files: &[InlineFile],
) -> SetupResult<ProcessLimits> {
    root::change()?;
    let mut each = ProcessLimits::of(&launch.limits).with_files_of(disk_of(launch));
    if launch.monitor.is_some() {
        // RLIMIT_DATA counts the untouched stacks of a monitor's I/O threads, which would abort it.
        // The guest's memory has a fixed size anyway.
        each.memory = 0;
    }
    if let Some(container) = launch.container() {
        each = ulimits::prepare(&container.process.ulimits, each, ctx.grouped)?;
    }
    each.set(ctx.grouped)?;
    let user = place.user.as_ref().ok_or("no user namespace")?;
    process::join(ctx.proof, user.as_fd(), libc::CLONE_NEWUSER).step("join the user namespace")?;
    creds::become_root_inside(ctx.user.is_some() && uses_host_files(launch))
        .step("become root in the sandbox")?;
    root::finish(launch);
    if !files.is_empty() {
        program::enter(None, files)?;
    }
    program::enter(launch.program.as_ref(), &[])?;
    process::die_with_parent();
    process::set_dumpable(false);
    Ok(each)
}

/// Whether a launch has volumes or devices. An ordinary account's processes then keep its groups,
/// because those files may be open only to a group such as `render`.
pub fn uses_host_files(launch: &Launch) -> bool {
    !launch.volumes.is_empty() || !launch.devices.is_empty()
}

/// The mask for a task's new files.
fn umask_of(launch: &Launch) -> u32 {
    if launch.workload.is_some() && launch.image != Image::Host {
        return 0o022;
    }
    launch.volumes.first().map_or(0o022, |_| own_umask())
}

/// Puts this process under the limits of its run, or where it has no group, before the server among those that the kernel may kill.
fn join_group(grouped: bool, joins: &[BorrowedFd<'_>]) -> SetupResult<()> {
    if !grouped {
        crate::oom_score::raise();
    }
    cgroup::join(joins).step("join the cgroup")
}

/// Bytes that one file of it may have; 0 for no such limit, as the kernel's would be for those in the machine's own folders too.
fn disk_of(launch: &Launch) -> u64 {
    match &launch.scratch {
        Scratch::Disk { bytes, .. } if launch.volumes.is_empty() => bytes.0,
        Scratch::Disk { .. } => 0,
        Scratch::Memory { .. } => 0,
    }
}

/// Whether it does not tell that its program has begun: one of a job's many tasks, which the supervisor looks at a moment later.
pub fn is_silent(launch: &Launch) -> bool {
    launch.lanes > 0 && launch.program.is_some() && launch.isolation == Isolation::Sandboxed
}

/// Makes and enters everything that separates it but the users; its root is only built. Returns the result of [`root::build`].
fn enter(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
) -> SetupResult<user_files::UserFiles> {
    let sources = root::open(ctx, place, launch)?;
    let (address, relay) = network::enter(ctx, place, launch)?;
    let template = ctx.template.namespace.as_fd();
    process::join(ctx.proof, template, libc::CLONE_NEWNS)
        .step("join the template mount namespace")?;
    unshare(ctx, UNSHARED)?;
    let user_files = root::build(ctx, place, launch, &sources, address)?;
    if let Some(relay) = relay {
        relay.wait().step("network")?;
    }
    mounts::set_hostname(&launch.hostname).step("set the host name")?;
    if let Some(domain) = launch.container().and_then(|it| it.domainname.as_ref()) {
        rustix::system::setdomainname(domain.as_bytes())
            .step("set `domainname` (at most 64 bytes)")?;
    }
    Ok(user_files)
}

/// Number of the supervisor's wake-up descriptor once the streams are in place.
const WAKE: i32 = 3;

/// Pid 1 with a program: waits for its end, and for that of what it has left. After a good and clean end it asks whether it `may_stay` for
/// another program, and answers that.
fn wait_for(
    ctx: &Context<'_>,
    launch: &Launch,
    pid: u32,
    may_stay: impl FnOnce() -> bool,
) -> SetupResult<bool> {
    // Of everything reaped here, not only of the program.
    let used = Cell::new((0, 0));
    let reap =
        |blocks| {
            let end = process::reap(None, blocks).step("wait for the program")?;
            SetupResult::Ok(end.inspect(|end| {
                used.update(|(cpu_us, peak)| (cpu_us + end.cpu_us, end.peak.max(peak)))
            }))
        };
    let status = loop {
        let forwards = launch.workload.is_some();
        let end = reap(!forwards)?;
        if forwards && end.is_none() {
            prism_sys::init::forward_next_signal(pid);
            continue;
        }
        let end = end.ok_or("the program disappeared without an exit status")?;
        if end.pid == pid {
            break end.status;
        }
    };
    while reap(false)?.is_some() {}
    let has_left = process::has_children();
    if has_left {
        let (cpu_us, peak) = used.get();
        ctx.entry.left(status, cpu_us, peak);
        ctx.wake.write();
        while reap(true)?.is_some() {}
    }
    ctx.entry.keep_room(root::room_left(launch));
    let stays = status == 0 && !has_left && is_alone() && may_stay();
    if stays {
        ctx.entry.stay();
    }
    let (cpu_us, peak) = used.get();
    ctx.entry.ended(status, cpu_us, peak);
    // The next program need not wait until the kernel has taken this sandbox apart.
    ctx.wake.write();
    Ok(stays)
}

/// Whether pid 1 has no child of any kind, and so nothing else lives in its namespace: `wait` passes over those that end without SIGCHLD.
fn is_alone() -> bool {
    use rustix::process::{WaitId, WaitIdOptions as Options, waitid};
    let any_kind = Options::from_bits_retain(libc::__WALL.cast_unsigned());
    let look = Options::EXITED | Options::NOHANG | Options::NOWAIT | any_kind;
    waitid(WaitId::All, look).is_err_and(|e| e == rustix::io::Errno::CHILD)
}

/// Limits that are each process's own, beneath those of the cgroup; 0 for none.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProcessLimits {
    nofile: u32,
    pids: u32,
    memory: u64,
    locked: u64,
    file: u64,
    /// The soft limit beneath `file`.
    writes: Option<u64>,
    allows_core: bool,
}

/// What the kernel lets a user lock unless told otherwise. systemd gives root an eighth of the machine.
const LOCKED: u64 = 8 << 20;

impl ProcessLimits {
    /// Those of a launch.
    pub fn of(limits: &Limits) -> Self {
        Self {
            nofile: limits.nofile,
            pids: limits.pids,
            memory: limits.memory.0,
            locked: LOCKED,
            file: 0,
            writes: None,
            allows_core: false,
        }
    }

    /// The same, with files on a disk of so many bytes, or without end for 0. Shared memory is files too, which may take what memory
    /// there is.
    pub fn with_files_of(self, disk: u64) -> Self {
        let file = match disk {
            0 => 0,
            bytes => bytes.saturating_add(BEYOND).max(self.memory),
        };
        Self { file, ..self }
    }

    /// The same for a command whose writes fail beyond so many bytes of a file.
    pub fn writing(self, bytes: u64) -> Self {
        Self {
            writes: Some(bytes),
            ..self
        }
    }

    /// The soft and the hard limit on the size of a file.
    pub fn file_sizes(self) -> (u64, u64) {
        (self.writes.unwrap_or(self.file), self.file)
    }

    /// Those of a plain launch. Its processes count together with all others of its user, so their number is the cgroup's to
    /// limit.
    pub fn plain(limits: &Limits) -> Self {
        Self {
            pids: 0,
            locked: 0,
            ..Self::of(limits)
        }
    }

    /// Each with its value. Memory is limited here only where no cgroup does it better.
    pub fn list(self, grouped: bool) -> Vec<(creds::Resource, u64)> {
        // Where a cgroup counts processes, that is the one to be hit, as it says so; this one is behind it.
        let behind = if grouped { 32 } else { 0 };
        let pids = match self.pids {
            0 => 0,
            n => u64::from(n) + 2 + behind,
        };
        let memory = if grouped { 0 } else { self.memory };
        let given = [
            (creds::Resource::Files, u64::from(self.nofile)),
            (creds::Resource::Processes, pids),
            (creds::Resource::Locked, self.locked),
            (creds::Resource::FileSize, self.file),
            (creds::Resource::Data, memory),
        ];
        (!self.allows_core)
            .then_some((creds::Resource::Core, 0))
            .into_iter()
            .chain(given.into_iter().filter(|(_, n)| *n != 0))
            .collect()
    }

    /// Sets them for this process and its children, all but that of open files.
    fn set(self, grouped: bool) -> SetupResult<()> {
        let open_files_later = Self { nofile: 0, ..self };
        limit(&open_files_later.list(grouped))?;
        let Some(writes) = self.writes else {
            return Ok(());
        };
        let mut sizes = rustix::process::getrlimit(rustix::process::Resource::Fsize);
        sizes.current = Some(sizes.maximum.map_or(writes, |hard| hard.min(writes)));
        rustix::process::setrlimit(rustix::process::Resource::Fsize, sizes).step("limit file sizes")
    }

    /// Sets that of open files, once what the supervisor had open is closed: that can be more.
    fn set_open_files(self) -> SetupResult<()> {
        match self.nofile {
            0 => Ok(()),
            n => limit(&[(creds::Resource::Files, u64::from(n))]),
        }
    }
}

fn limit(to: &[(creds::Resource, u64)]) -> SetupResult<()> {
    to.iter().try_for_each(|(resource, value)| {
        creds::limit(*resource, *value).step(format_args!("limit {}", resource.name()))
    })
}

/// The sandbox that a command joins.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExecTarget {
    /// Host PID of its first process.
    pub init: u32,
    /// Limits for the command.
    pub limits: ProcessLimits,
    /// Set if it was launched with [`prism_runtime::WorkloadOptions`].
    pub workload: Option<Box<ProcessSettings>>,
    /// See [`uses_host_files`].
    pub uses_host_files: bool,
}

/// Starts a program in a sandbox, as a child of the supervisor, and ends.
pub fn exec(
    ctx: &Context<'_>,
    inside: &ExecTarget,
    joins: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> ! {
    live(ctx.entry, || {
        enter_sandbox(ctx, inside, joins, program, stdio)
    })
}

/// The same in a maker's memory.
pub fn enter_sandbox(
    ctx: &Context<'_>,
    inside: &ExecTarget,
    joins: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> SetupResult<()> {
    creds::umask(0);
    join_group(ctx.grouped, joins)?;
    let each = match &inside.workload {
        Some(settings) => ulimits::prepare(&settings.ulimits, inside.limits, ctx.grouped)?,
        None => inside.limits,
    };
    join_sandbox(ctx, inside.init)?;
    creds::become_root_inside(ctx.user.is_some() && inside.uses_host_files)
        .step("become root in the sandbox")?;
    std::env::set_current_dir("/").step("enter the root")?;
    let login = login::prepare(program)?;
    let (user, program) = &user::of(login.as_ref().unwrap_or(program), inside.workload.is_some())?;
    program::enter(Some(program), &[])?;
    process::set_dumpable(false);
    each.set(ctx.grouped)?;
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    plan.sibling = true;
    plan.leads_session = login.is_none() || plan.terminal;
    if !plan.leads_session {
        let session = rustix::process::setsid().step("start a session")?;
        ctx.entry
            .set_session(session.as_raw_nonzero().get().cast_unsigned());
    }
    // Where a full disk is to be expected, it is an error of the write and not the end of the program.
    plan.outlives_full_disk = each.writes == Some(0)
        || program
            .env
            .iter()
            .any(|(name, _)| name == prism_types::DISK_VARIABLE);
    plan.die_with_parent = true;
    program::place(ctx.wake.fd(), stdio, program.tty, None, true)?;
    each.set_open_files()?;
    match (&inside.workload, user.as_ref()) {
        (Some(settings), user) => harden::lock_workload(ctx, ProcessRole::Program, settings, user)?,
        (None, Some(user)) => harden::lock_as(ctx, user)?,
        (None, None) => harden::lock(ctx, ProcessRole::Program)?,
    }
    let pid = process::spawn(ctx.proof, &plan).map_err(|e| program::why_here(program, &e))?;
    ctx.entry.running(pid);
    ctx.wake.write();
    Ok(())
}

fn join_sandbox(ctx: &Context<'_>, init: u32) -> SetupResult<()> {
    let target = process::pidfd(init).step("find the sandbox")?;
    let kinds = UNSHARED & !libc::CLONE_NEWCGROUP | libc::CLONE_NEWPID | libc::CLONE_NEWNET;
    process::join(ctx.proof, target.as_fd(), kinds).step("join the sandbox")?;
    // The sandbox's own was made before its cgroup: the path in it would tell of the host.
    process::unshare(ctx.proof, libc::CLONE_NEWCGROUP).step("hide the cgroup's path")?;
    root::add_terminals()?;
    process::join(ctx.proof, target.as_fd(), libc::CLONE_NEWUSER).step("join the user namespace")
}
