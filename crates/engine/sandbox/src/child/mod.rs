//! Setup between fork and exec for sandboxes, commands in sandboxes and unsandboxed processes.
//! Security depends on the order of the steps. Runs only in single-threaded children of the
//! supervisor.

mod agent_socket;
mod build_step;
mod capabilities;
mod cgroup_view;
mod devices;
mod docker_defaults;
mod driver_modules;
mod file_mounts;
pub mod guest;
mod harden;
mod hosts;
mod init_copy;
pub mod login;
mod mount_paths;
mod mount_points;
mod network;
mod overlay;
mod pids;
mod plain;
mod program;
pub mod reused;
mod root;
mod seed;
mod tmpfs;
mod ulimits;
pub mod unsandboxed_workdir;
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
use crate::supervisor::FILE_SIZE_MARGIN;
use crate::template::Template;

pub use plain::exec_unsandboxed;
pub use program::{explain_exec_error, plan, search_path};

/// What every child needs from the supervisor.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// Proof that the process is single-threaded, which makes forking sound.
    pub single_thread: SingleThread,
    /// The parts of the root file system that all sandboxes share.
    pub template: &'a Template,
    /// The seccomp filter. Empty if the kernel lacks seccomp.
    pub filter: &'a [Instruction],
    /// The Landlock ABI version, or 0 if unavailable.
    pub landlock: u32,
    /// Wakes the supervisor.
    pub wake: WakeChannel<'a>,
    /// The shared-memory entry in which the child reports its status.
    pub entry: &'static Entry,
    /// Whether cgroups enforce the resource limits.
    pub has_cgroups: bool,
    /// The real UID and GID, if the supervisor is root only within a user namespace.
    pub user: Option<(u32, u32)>,
}

/// How a child wakes the supervisor when its program starts or exits.
#[derive(Clone, Copy, Debug)]
pub enum WakeChannel<'a> {
    /// An eventfd, which carries no further information.
    Event(BorrowedFd<'a>),
    /// A pipe for records with this tag. An init process that waits for the program also writes an exit record.
    Records(BorrowedFd<'a>, [u8; first::TAG_LEN]),
}

impl<'a> WakeChannel<'a> {
    fn fd(self) -> BorrowedFd<'a> {
        match self {
            Self::Event(fd) | Self::Records(fd, _) => fd,
        }
    }

    /// Wakes the supervisor through descriptor [`WAKE_FD`]. If this fails, the supervisor only sees
    /// the new status when the child exits.
    fn write(self) {
        match self {
            Self::Event(_) => prism_sys::stdio::write_to(WAKE_FD, &1u64.to_ne_bytes()),
            Self::Records(_, tag) => {
                prism_sys::stdio::write_to(WAKE_FD, &first::Record::started(tag));
            }
        }
    }
}

/// Handles to the cgroup and namespaces (the "slot") that the supervisor prepared for a sandbox.
#[derive(Debug)]
pub struct SlotHandles<'a> {
    /// Files for joining the cgroup. See [`crate::cgroup::Driver::join_files`].
    pub join_files: Vec<BorrowedFd<'a>>,
    /// The host ID that maps to root in the sandbox, or 0 if IDs are not shifted.
    pub host_id_base: u32,
    /// Its network namespace.
    pub net: Option<BorrowedFd<'a>>,
    /// Its user namespace.
    pub user: Option<BorrowedFd<'a>>,
}

impl<'a> SlotHandles<'a> {
    /// Borrows the handles of `slot`.
    pub fn of(driver: Option<&dyn cgroup::Driver>, slot: &'a Slot) -> Self {
        let driver_and_group = driver.zip(slot.group.as_ref());
        Self {
            join_files: driver_and_group
                .map_or_else(Vec::new, |(driver, group)| driver.join_files(group)),
            host_id_base: slot.base,
            net: slot.net.as_ref().map(AsFd::as_fd),
            user: slot.user.as_ref().map(AsFd::as_fd),
        }
    }
}

/// The program's ends of its standard streams. Missing streams become `/dev/null`.
#[derive(Debug, Default)]
pub struct Stdio {
    /// Standard input.
    pub input: Option<OwnedFd>,
    /// Standard output.
    pub output: Option<OwnedFd>,
    /// Standard error.
    pub error: Option<OwnedFd>,
    /// Socket on which to send the master of a new terminal. The terminal then replaces all three streams.
    pub terminal: Option<OwnedFd>,
    /// For a build step: the socket on which to send the listener of its `chown` filter.
    pub chown_socket: Option<OwnedFd>,
    /// For an unsandboxed process: a close-on-exec descriptor whose closing signals that the program has started.
    pub exec_notifier: Option<OwnedFd>,
}

/// The umask that the supervisor inherited from the user or service that started it.
static UMASK: OnceLock<u32> = OnceLock::new();

/// Saves the inherited umask for [`inherited_umask`].
pub fn save_umask(mask: u32) {
    let _ = UMASK.set(mask);
}

/// The umask for programs that write to directories shared with the host's users.
pub fn inherited_umask() -> u32 {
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
    process::unshare(ctx.single_thread, kinds)
        .map_err(|e| StartError::new(StartErrorKind::Namespaces, format!("make namespaces: {e}")))
}

/// Runs the body of a child process, reports any failure in `entry` and exits.
fn run_and_exit(entry: &Entry, body: impl FnOnce() -> SetupResult<()>) -> ! {
    run_or_exit(entry, body);
    process::exit(0)
}

/// Runs one phase of a child process. On failure, reports the error in `entry` and exits.
fn run_or_exit<T>(entry: &Entry, phase: impl FnOnce() -> SetupResult<T>) -> T {
    // A panic must not unwind into the supervisor's loop, of which this process is a copy.
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(phase)) {
        Ok(Ok(done)) => return done,
        Ok(Err(why)) => entry.failed_with(&why),
        Err(_) => entry.failed("internal error: a panic while preparing the sandbox"),
    }
    process::exit(1)
}

const UNSHARED_NAMESPACES: i32 =
    libc::CLONE_NEWNS | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP;

/// Entry point of a forked sandbox init process (PID 1). Builds the sandbox, starts the program,
/// reaps orphans and reports the program's exit status. Executes the minimal `init_binary` if
/// possible. Without a program, runs until it is killed.
pub fn init(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    init_binary: Option<BorrowedFd<'_>>,
) -> ! {
    run_and_exit(ctx.entry, || {
        let Some(pid) = build_and_start(ctx, slot, launch, stdio, init_binary)? else {
            if init_binary.is_some() {
                // If the exec fails, this process continues as init.
                let _ = first::exec_init(ctx.single_thread, program::KEPT_FD, None);
            }
            process::reap_forever()
        };
        if let WakeChannel::Records(_, tag) = ctx.wake {
            let awaited = first::AwaitedChild { tag, pid };
            let error = first::exec_init(ctx.single_thread, program::KEPT_FD, Some(awaited));
            return Err(error).step("execute the sandbox's init process");
        }
        wait_for_program(ctx, launch, pid, || false).map(drop)
    })
}

/// Like [`init`], for a child that shares a spawner's memory and so must exec. Returns the program
/// to execute. `program` is the init binary for this kind of launch.
pub fn first(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    program: BorrowedFd<'_>,
) -> SetupResult<NextProgram> {
    let awaited = match (
        build_and_start(ctx, slot, launch, stdio, Some(program))?,
        ctx.wake,
    ) {
        (Some(pid), WakeChannel::Records(_, tag)) => Some(first::AwaitedChild { tag, pid }),
        _ => None,
    };
    Ok(NextProgram {
        program: program::KEPT_FD,
        awaited,
    })
}

/// Builds the sandbox around this process, starts the launch's program, if any, and returns its
/// PID. Moves `init_binary` to [`program::KEPT_FD`] and closes the other inherited descriptors.
fn build_and_start(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    mut stdio: Stdio,
    init_binary: Option<BorrowedFd<'_>>,
) -> SetupResult<Option<u32>> {
    prepare_init(ctx, slot)?;
    if launch.build_step().is_some_and(|it| it.is_overcommitted) {
        crate::oom_score::become_first_victim();
    }
    if let Some(task) = launch.id.as_task() {
        pids::set_first_pid(task);
    }
    let user_files = enter_namespaces(ctx, slot, launch)?;
    let needs_copy = init_binary.is_some() && init_copy::is_needed();
    let rlimits = switch_root(ctx, slot, launch, &launch.files)?;
    let copy = needs_copy.then(|| init_copy::create(launch)).transpose()?;
    let init_binary = copy.as_deref().map(AsFd::as_fd).or(init_binary);
    let options = launch.workload.as_ref();
    let main = launch
        .program
        .as_ref()
        .filter(|_| options.is_some() || launch.selects_user())
        .map(|program| MainProgram::prepare(program, options, &user_files))
        .transpose()?;
    drop(user_files);
    let Some(program) = &launch.program else {
        program::arrange_descriptors(ctx.wake.fd(), Stdio::default(), None, init_binary, false)?;
        rlimits.set_open_files()?;
        harden::harden(ctx, ProcessRole::Idle)?;
        ctx.entry.set_running(0);
        ctx.wake.write();
        return Ok(None);
    };
    let program = main.as_ref().map_or(program, |main| &main.program);
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    if let Some(socket) = stdio.chown_socket.take().filter(|_| !ctx.filter.is_empty()) {
        harden::report_foreign_owners(&socket)?;
    }
    program::arrange_descriptors(ctx.wake.fd(), stdio, program.tty, init_binary, true)?;
    rlimits.set_open_files()?;
    let role = ProcessRole::task(ctx, launch);
    match &main {
        Some(main) => main.lock(ctx, role)?,
        None => harden::harden(ctx, role)?,
    }
    creds::umask(umask_of(launch));
    ctx.entry.await_release();
    if let Some(main) = &main {
        main.enter(ctx, &plan)?;
    }
    let pid = process::spawn(ctx.single_thread, &plan)
        .map_err(|e| program::explain_spawn_error(program, &e))?;
    ctx.entry.set_running(pid);
    if !skips_start_wakeup(launch) {
        ctx.wake.write();
    }
    // Readers would not see EOF while this process holds the streams.
    prism_sys::stdio::close_range(0, 2).step("close the streams")?;
    Ok(Some(pid))
}

/// Sets the parent-death signal, clears the umask and joins the cgroup.
fn prepare_init(ctx: &Context<'_>, slot: &SlotHandles<'_>) -> SetupResult<()> {
    process::die_with_parent();
    creds::umask(0);
    join_cgroup(ctx.has_cgroups, &slot.join_files)
}

/// Switches to the root built by [`enter_namespaces`], becomes the sandbox's root user, writes
/// `files` and enters the working directory. Returns the process's rlimits.
fn switch_root(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    files: &[InlineFile],
) -> SetupResult<ProcessLimits> {
    root::switch_to_new_root(launch)?;
    let mut rlimits = ProcessLimits::of(&launch.limits).with_disk_size(file_size_limit(launch));
    if launch.monitor.is_some() {
        // RLIMIT_DATA counts the untouched stacks of a VM monitor's I/O threads, which would abort
        // it. The guest's memory has a fixed size anyway.
        rlimits.memory = 0;
    }
    if let Some(container) = launch.container() {
        rlimits = ulimits::prepare(&container.process, rlimits, ctx.has_cgroups)?;
    }
    rlimits.set(ctx.has_cgroups)?;
    let user = slot.user.as_ref().ok_or("no user namespace")?;
    process::join_namespaces(ctx.single_thread, user.as_fd(), libc::CLONE_NEWUSER)
        .step("join the user namespace")?;
    creds::become_root_inside(ctx.user.is_some() && uses_host_files(launch))
        .step("become root in the sandbox")?;
    if launch.forbids_setuid {
        harden::forbid_setuid()?;
    }
    root::add_missing_tools(launch);
    if !files.is_empty() {
        program::enter_working_dir(None, files)?;
    }
    // A login command enters its directory later, once its account and home exist.
    if !launch.program.as_ref().is_some_and(login::is_requested) {
        program::enter_working_dir(launch.program.as_ref(), &[])?;
    }
    process::die_with_parent();
    process::set_dumpable(false);
    Ok(rlimits)
}

/// Whether a launch has volumes or devices. An ordinary account's processes then keep its groups,
/// because those files may be open only to a group such as `render`.
pub fn uses_host_files(launch: &Launch) -> bool {
    !launch.volumes.is_empty() || !launch.devices.is_empty()
}

/// The umask for a task.
fn umask_of(launch: &Launch) -> u32 {
    if launch.workload.is_some() && launch.image != Image::Host {
        return 0o022;
    }
    launch.volumes.first().map_or(0o022, |_| inherited_umask())
}

/// Joins the run's cgroup. Without cgroups, raises the OOM score so that the kernel kills this
/// process before the server.
fn join_cgroup(has_cgroups: bool, join_files: &[BorrowedFd<'_>]) -> SetupResult<()> {
    if !has_cgroups {
        crate::oom_score::raise();
    }
    cgroup::join(join_files).step("join the cgroup")
}

/// The launch's limit on file size in bytes, or 0 for none. Launches with volumes have none,
/// because `RLIMIT_FSIZE` would also apply to files in host directories.
fn file_size_limit(launch: &Launch) -> u64 {
    match &launch.scratch {
        Scratch::Disk { bytes, .. } if launch.volumes.is_empty() => bytes.0,
        Scratch::Disk { .. } => 0,
        Scratch::Memory { .. } => 0,
    }
}

/// Whether to skip waking the supervisor when the program starts. This applies to the tasks of
/// large jobs, which the supervisor polls shortly afterwards.
pub fn skips_start_wakeup(launch: &Launch) -> bool {
    launch.lanes > 0 && launch.program.is_some() && launch.isolation == Isolation::Sandboxed
}

/// Creates and enters every namespace except the user namespace, and builds the root without
/// switching to it. Returns the result of [`root::build`].
fn enter_namespaces(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
) -> SetupResult<user_files::UserFiles> {
    let mut sources = root::open(ctx, slot, launch)?;
    let (address, relay) = network::enter(ctx, slot, launch)?;
    let template = ctx.template.namespace.as_fd();
    process::join_namespaces(ctx.single_thread, template, libc::CLONE_NEWNS)
        .step("join the template mount namespace")?;
    unshare(ctx, UNSHARED_NAMESPACES)?;
    let user_files = root::build(ctx, slot, launch, &mut sources, address)?;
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
const WAKE_FD: i32 = 3;

/// Waits, as PID 1, for the program and its orphans to exit. Returns whether the sandbox can run
/// another program. That requires exit status 0, no leftover processes and approval by `can_reuse`.
fn wait_for_program(
    ctx: &Context<'_>,
    launch: &Launch,
    pid: u32,
    can_reuse: impl FnOnce() -> bool,
) -> SetupResult<bool> {
    // Usage of every process reaped here, not only of the program.
    let usage = Cell::new((0, 0));
    let reap = |blocks| {
        let exit = process::reap(None, blocks).step("wait for the program")?;
        SetupResult::Ok(exit.inspect(|exit| {
            usage.update(|(cpu_us, peak)| (cpu_us + exit.cpu_us, exit.peak.max(peak)))
        }))
    };
    let status = loop {
        let forwards_signals = launch.workload.is_some();
        let exit = reap(!forwards_signals)?;
        if forwards_signals && exit.is_none() {
            prism_sys::init::forward_next_signal(pid);
            continue;
        }
        let exit = exit.ok_or("the program disappeared without an exit status")?;
        if exit.pid == pid {
            break exit.status;
        }
    };
    // Most programs leave no process behind, which one system call confirms.
    let is_alone = has_no_children();
    if !is_alone {
        while reap(false)?.is_some() {}
    }
    let has_orphans = !is_alone && process::has_children();
    if has_orphans {
        let (cpu_us, peak) = usage.get();
        ctx.entry.set_exited_with_orphans(status, cpu_us, peak);
        ctx.wake.write();
        while reap(true)?.is_some() {}
    }
    ctx.entry.set_fs_stats(root::scratch_stats(launch));
    let reusable = status == 0 && !has_orphans && (is_alone || has_no_children()) && can_reuse();
    if reusable {
        ctx.entry.mark_reusable();
    }
    let (cpu_us, peak) = usage.get();
    ctx.entry.set_exited(status, cpu_us, peak);
    // Report now, so that the next program need not wait for the kernel to tear down this sandbox.
    ctx.wake.write();
    Ok(reusable)
}

/// Whether PID 1 has no children, and is therefore the only process in its namespace. Uses `__WALL`
/// because a normal `wait` ignores children whose exit signal is not SIGCHLD.
fn has_no_children() -> bool {
    use rustix::process::{WaitId, WaitIdOptions as Options, waitid};
    let any_kind = Options::from_bits_retain(libc::__WALL.cast_unsigned());
    let options = Options::EXITED | Options::NOHANG | Options::NOWAIT | any_kind;
    waitid(WaitId::All, options).is_err_and(|e| e == rustix::io::Errno::CHILD)
}

/// Per-process rlimits, applied in addition to the cgroup's limits. Zero means no limit.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProcessLimits {
    nofile: u32,
    pids: u32,
    memory: u64,
    locked: u64,
    file: u64,
    /// The soft limit on file size, in bytes. `file` is the hard limit.
    writes: Option<u64>,
    allows_core: bool,
}

/// The kernel's default `RLIMIT_MEMLOCK`, in bytes. systemd gives root an eighth of the host's memory instead.
const MEMLOCK_BYTES: u64 = 8 << 20;

impl ProcessLimits {
    /// Derives the rlimits from a launch's limits.
    pub fn of(limits: &Limits) -> Self {
        Self {
            nofile: limits.nofile,
            pids: limits.pids,
            memory: limits.memory.0,
            locked: MEMLOCK_BYTES,
            file: 0,
            writes: None,
            allows_core: false,
        }
    }

    /// Limits file sizes to suit a disk of `disk` bytes, or not at all for 0. The limit is never
    /// below the memory limit, because shared memory also consists of files.
    pub fn with_disk_size(self, disk: u64) -> Self {
        let file = match disk {
            0 => 0,
            bytes => bytes.saturating_add(FILE_SIZE_MARGIN).max(self.memory),
        };
        Self { file, ..self }
    }

    /// Sets the soft limit on file size, so that writes beyond `bytes` fail.
    pub fn with_soft_file_limit(self, bytes: u64) -> Self {
        Self {
            writes: Some(bytes),
            ..self
        }
    }

    /// The soft and the hard limit on the size of a file.
    pub fn file_sizes(self) -> (u64, u64) {
        (self.writes.unwrap_or(self.file), self.file)
    }

    /// The rlimits of an unsandboxed process. `RLIMIT_NPROC` would count all of the user's
    /// processes, so only the cgroup limits their number.
    pub fn unsandboxed(limits: &Limits) -> Self {
        Self {
            pids: 0,
            locked: 0,
            ..Self::of(limits)
        }
    }

    /// Lists the rlimits to set. Memory is included only if no cgroup limits it.
    pub fn list(self, has_cgroups: bool) -> Vec<(creds::Resource, u64)> {
        // Leave headroom so that the cgroup's PID limit is hit first, because only the cgroup reports it.
        let headroom = if has_cgroups { 32 } else { 0 };
        let pids = match self.pids {
            0 => 0,
            n => u64::from(n) + 2 + headroom,
        };
        let memory = if has_cgroups { 0 } else { self.memory };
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

    /// Applies every limit except `RLIMIT_NOFILE` to this process and its children.
    fn set(self, has_cgroups: bool) -> SetupResult<()> {
        let open_files_later = Self { nofile: 0, ..self };
        set_rlimits(&open_files_later.list(has_cgroups))?;
        let Some(writes) = self.writes else {
            return Ok(());
        };
        let mut sizes = rustix::process::getrlimit(rustix::process::Resource::Fsize);
        sizes.current = Some(sizes.maximum.map_or(writes, |hard| hard.min(writes)));
        rustix::process::setrlimit(rustix::process::Resource::Fsize, sizes).step("limit file sizes")
    }

    /// Applies `RLIMIT_NOFILE`. Call this after closing the descriptors inherited from the
    /// supervisor, which may exceed the limit.
    fn set_open_files(self) -> SetupResult<()> {
        match self.nofile {
            0 => Ok(()),
            n => set_rlimits(&[(creds::Resource::Files, u64::from(n))]),
        }
    }
}

fn set_rlimits(limits: &[(creds::Resource, u64)]) -> SetupResult<()> {
    limits.iter().try_for_each(|(resource, value)| {
        creds::set_limit(*resource, *value).step(format_args!("limit {}", resource.name()))
    })
}

/// The sandbox that a command joins.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExecTarget {
    /// Host PID of the sandbox's init process.
    pub init: u32,
    /// Limits for the command.
    pub limits: ProcessLimits,
    /// Set if it was launched with [`prism_runtime::WorkloadOptions`].
    pub workload: Option<Box<ProcessSettings>>,
    /// See [`uses_host_files`].
    pub uses_host_files: bool,
    /// See [`Launch::forbids_setuid`].
    pub forbids_setuid: bool,
}

/// Starts a program in an existing sandbox as a child of the supervisor, then exits.
pub fn exec(
    ctx: &Context<'_>,
    target: &ExecTarget,
    join_files: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> ! {
    run_and_exit(ctx.entry, || {
        enter_sandbox(ctx, target, join_files, program, stdio)
    })
}

/// Like [`exec`], but returns, for use in a child that shares a spawner's memory.
pub fn enter_sandbox(
    ctx: &Context<'_>,
    target: &ExecTarget,
    join_files: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> SetupResult<()> {
    creds::umask(0);
    join_cgroup(ctx.has_cgroups, join_files)?;
    let rlimits = match &target.workload {
        Some(settings) => ulimits::prepare(settings, target.limits, ctx.has_cgroups)?,
        None => target.limits,
    };
    let (program, hides_socket) = agent_socket::strip_marker(program);
    let program = &*program;
    join_sandbox(ctx, target.init, hides_socket)?;
    creds::become_root_inside(ctx.user.is_some() && target.uses_host_files)
        .step("become root in the sandbox")?;
    if target.forbids_setuid {
        harden::forbid_setuid()?;
    }
    std::env::set_current_dir("/").step("enter the root")?;
    let login = login::prepare(program)?;
    let (user, program) =
        &user::resolve(login.as_ref().unwrap_or(program), target.workload.is_some())?;
    program::enter_working_dir(Some(program), &[])?;
    process::set_dumpable(false);
    rlimits.set(ctx.has_cgroups)?;
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    plan.sibling = true;
    plan.leads_session = login.is_none() || plan.terminal;
    if !plan.leads_session {
        let session = rustix::process::setsid().step("start a session")?;
        ctx.entry
            .set_session(session.as_raw_nonzero().get().cast_unsigned());
    }
    // Where a full disk is expected, make the write fail instead of killing the program.
    plan.ignores_sigxfsz = rlimits.writes == Some(0)
        || program
            .env
            .iter()
            .any(|(name, _)| name == prism_types::DISK_VARIABLE);
    plan.die_with_parent = true;
    program::arrange_descriptors(ctx.wake.fd(), stdio, program.tty, None, true)?;
    rlimits.set_open_files()?;
    match (&target.workload, user.as_ref()) {
        (Some(settings), user) => {
            harden::harden_workload(ctx, ProcessRole::Program, settings, user)?
        }
        (None, Some(user)) => harden::harden_as_user(ctx, user)?,
        (None, None) => harden::harden(ctx, ProcessRole::Program)?,
    }
    if hides_socket {
        agent_socket::confine(ctx)?;
    }
    let pid = process::spawn(ctx.single_thread, &plan)
        .map_err(|e| program::explain_spawn_error(program, &e))?;
    ctx.entry.set_running(pid);
    ctx.wake.write();
    Ok(())
}

fn join_sandbox(ctx: &Context<'_>, init: u32, hides_socket: bool) -> SetupResult<()> {
    let target = process::pidfd(init).step("find the sandbox")?;
    let kinds =
        UNSHARED_NAMESPACES & !libc::CLONE_NEWCGROUP | libc::CLONE_NEWPID | libc::CLONE_NEWNET;
    process::join_namespaces(ctx.single_thread, target.as_fd(), kinds).step("join the sandbox")?;
    // The sandbox's cgroup namespace predates its cgroup, so joining it would reveal the host's cgroup path.
    process::unshare(ctx.single_thread, libc::CLONE_NEWCGROUP).step("hide the cgroup's path")?;
    root::ensure_devpts()?;
    if hides_socket {
        agent_socket::hide(ctx)?;
    }
    process::join_namespaces(ctx.single_thread, target.as_fd(), libc::CLONE_NEWUSER)
        .step("join the user namespace")
}
