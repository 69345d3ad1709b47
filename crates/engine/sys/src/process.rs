//! Creates and reaps processes and joins namespaces. Most calls need a single-threaded process.

use std::ffi::{CString, c_void};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::sync::OnceLock;

use crate::table::Entry;
use crate::{check, check_long, processors};

/// Proof that this process had one thread when it was made. Forking without exec is sound only then.
#[derive(Clone, Copy, Debug)]
pub struct SingleThread(());

impl SingleThread {
    /// For tests that know what they do.
    #[cfg(test)]
    pub(crate) fn unproven() -> Self {
        Self(())
    }

    /// Counts the threads of this process.
    ///
    /// # Errors
    /// When there is more than one, or `/proc` cannot be read.
    pub fn prove() -> io::Result<Self> {
        let threads = std::fs::read_dir("/proc/self/task")?.count();
        if threads == 1 || has_made_no_thread() {
            Ok(Self(()))
        } else {
            Err(io::Error::other(format!(
                "cannot fork while {threads} threads run: a library in /etc/ld.so.preload or an emulator started extra threads"
            )))
        }
    }
}

/// Whether this process has threads that it did not make, as under QEMU. Known only until it makes one.
pub fn is_emulated() -> bool {
    has_made_no_thread() && std::fs::read_dir("/proc/self/task").is_ok_and(|all| all.count() > 1)
}

/// Whether the C library says so, as glibc does from 2.32 on. Other threads are then an emulator's, which looks after them at a fork.
fn has_made_no_thread() -> bool {
    // SAFETY: a NUL-terminated name.
    let flag = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"__libc_single_threaded".as_ptr()) };
    // SAFETY: where it is found it is a char, which lives as long as the process and which programs may read.
    !flag.is_null() && unsafe { flag.cast::<libc::c_char>().read() } != 0
}

/// libc's constant of this name overflows.
pub(crate) const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// Whether processes can be born in a cgroup: the filters of containers hide the call that does it.
pub fn can_be_born_in_groups() -> bool {
    let nothing: *const libc::clone_args = std::ptr::null();
    // SAFETY: a size of zero, which no kernel takes, so that nothing is read or made.
    let refused = check_long(unsafe { libc::syscall(libc::SYS_clone3, nothing, 0) });
    refused.is_err_and(|e| e.raw_os_error() != Some(libc::ENOSYS))
}

/// Which side of a fork this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fork {
    /// The new process.
    Child,
    /// The old one, with the number of the new one.
    Parent(u32),
}

/// Forks with `flags` (`CLONE_NEW*`, or `CLONE_PARENT`), on cgroup v2 straight into `cgroup`.
///
/// # Errors
/// The kernel's, such as EPERM for namespaces or EAGAIN at a process limit.
pub fn fork(_proof: SingleThread, flags: u64, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Fork> {
    // SAFETY: clone_args is plain data for which all zeroes means "nothing asked for".
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = flags;
    // A sibling has that of this process, and the kernel wants none named.
    if flags & libc::CLONE_PARENT as u64 == 0 {
        args.exit_signal = libc::SIGCHLD as u64;
    }
    if let Some(fd) = cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = fd.as_raw_fd() as u64;
    }
    // SAFETY: no CLONE_VM and no stack, so this is a plain fork; `_proof` says that no other thread holds a lock that the
    // child could need, so the child may go on in Rust and allocate.
    let made = check_long(unsafe {
        libc::syscall(
            libc::SYS_clone3,
            &raw mut args,
            std::mem::size_of::<libc::clone_args>(),
        )
    });
    let pid = match made {
        // Filters of containers refuse it so, because they cannot look at its arguments.
        Err(e) if e.raw_os_error() == Some(libc::ENOSYS) && cgroup.is_none() => {
            let flags = args.flags | args.exit_signal;
            // SAFETY: as above, by the older call, which wants neither a stack nor places for numbers.
            check_long(unsafe { libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) })?
        }
        made => made?,
    };
    Ok(u32::try_from(pid)
        .ok()
        .filter(|pid| *pid != 0)
        .map_or(Fork::Child, Fork::Parent))
}

/// Runs `child` in a fork of a process that may have threads, and returns the child's PID. The
/// child exits with status 127 if `child` returns. It may allocate, but it deadlocks on any other
/// lock that a thread held during the fork.
///
/// # Errors
/// EAGAIN or ENOMEM.
pub fn fork_threaded(child: impl FnOnce(SingleThread)) -> io::Result<u32> {
    // SAFETY: glibc and musl keep their allocators consistent across `fork`. The child has one
    // thread, and it never returns or unwinds into the caller.
    let pid = check(unsafe { libc::fork() })?;
    if pid == 0 {
        let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| child(SingleThread(()))));
        exit(127);
    }
    Ok(pid.cast_unsigned())
}

/// What a program needs to be started with [`spawn`]. Everything is allocated beforehand.
#[derive(Debug)]
pub struct SpawnPlan {
    paths: Vec<CString>,
    argv: Vec<CString>,
    env: Vec<CString>,
    /// Make the program a child of this process's parent.
    pub sibling: bool,
    /// Make terminal 0 the controlling one.
    pub terminal: bool,
    /// Start a session. Otherwise the program stays in the caller's session, in a new process
    /// group that it does not lead, and so can call `setsid` itself without forking.
    pub leads_session: bool,
    /// Ignore SIGXFSZ.
    pub outlives_full_disk: bool,
    /// Die with the parent.
    pub die_with_parent: bool,
    /// The record of the run, which tells whether to leave the processors that those who start it keep to.
    pub entry: Option<&'static Entry>,
}

impl SpawnPlan {
    /// `paths` are tried in order.
    ///
    /// # Errors
    /// When a text holds a NUL byte.
    pub fn new<'a>(
        paths: &[String],
        argv: &[String],
        env: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> io::Result<Self> {
        let text = |s: &String| CString::new(s.as_str()).map_err(io::Error::from);
        Ok(Self {
            paths: paths.iter().map(text).collect::<Result<_, _>>()?,
            argv: argv.iter().map(text).collect::<Result<_, _>>()?,
            env: env
                .map(|(k, v)| CString::new(format!("{k}={v}")).map_err(io::Error::from))
                .collect::<Result<_, _>>()?,
            sibling: false,
            terminal: false,
            leads_session: true,
            outlives_full_disk: false,
            die_with_parent: false,
            entry: None,
        })
    }

    /// Its paths, arguments and environment as the kernel wants them: each ends with a null, for as long as the plan lives.
    pub(crate) fn pointers(&self) -> [Vec<*const libc::c_char>; 3] {
        [&self.paths, &self.argv, &self.env].map(|texts| {
            texts
                .iter()
                .map(|t| t.as_ptr())
                .chain(std::iter::once(std::ptr::null()))
                .collect()
        })
    }

    /// Bytes of its arguments and environment.
    pub fn bytes(&self) -> usize {
        let texts = self.argv.iter().chain(&self.env);
        texts.map(|t| t.as_bytes_with_nul().len() + 8).sum()
    }
}

/// What our own processes ignore. The C library's `posix_spawn` leaves its own two so, 32 and 33, and its `signal` does not change them.
pub(crate) const IGNORED_SIGNALS: [i32; 6] = [
    libc::SIGPIPE,
    libc::SIGHUP,
    libc::SIGINT,
    libc::SIGCHLD,
    32,
    33,
];

struct Exec<'a> {
    paths: &'a [*const libc::c_char],
    argv: *const *const libc::c_char,
    env: *const *const libc::c_char,
    plan: &'a SpawnPlan,
    error: i32,
}

extern "C" fn exec_child(arg: *mut c_void) -> libc::c_int {
    // SAFETY: `spawn` passes a pointer to its own Exec and is suspended (CLONE_VFORK) until this process execs or exits, so
    // the reference is unique and alive.
    let exec = unsafe { &mut *arg.cast::<Exec<'_>>() };
    // SAFETY: no memory is passed; every descriptor here is a copy that only this process has.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0) };
    exec.error = become_program(exec);
    // SAFETY: never returns, touches no memory.
    unsafe { libc::_exit(127) }
}

/// Joins a new process group whose leader has exited. Async-signal-safe.
fn join_leaderless_group() {
    extern "C" fn lead(_: *mut c_void) -> libc::c_int {
        // SAFETY: no memory is passed.
        unsafe { libc::setpgid(0, 0) }
    }
    let mut stack = [MaybeUninit::<u128>::uninit(); STACK / 8];
    // SAFETY: the stack is aligned, and CLONE_VFORK suspends this process until the child has
    // exited. The child makes one system call.
    unsafe {
        let top = stack.as_mut_ptr().add(stack.len());
        let flags = libc::CLONE_VM | libc::CLONE_VFORK;
        let leader = libc::clone(lead, top.cast(), flags, std::ptr::null_mut());
        // The zombie keeps its group alive. At the process limit, this process leads instead.
        if leader < 0 || libc::setpgid(0, leader) != 0 {
            libc::setpgid(0, 0);
        }
        if leader > 0 {
            libc::waitpid(leader, std::ptr::null_mut(), libc::__WALL);
        }
    }
}

/// Turns this process into the program, or says why that failed. Makes only async-signal-safe calls.
fn become_program(exec: &Exec<'_>) -> i32 {
    // SAFETY: system calls on memory that was prepared and outlives them; no allocation, no locks, no unwinding.
    unsafe {
        if exec.plan.leads_session {
            libc::setsid();
        } else {
            join_leaderless_group();
        }
        if let Some(entry) = exec.plan.entry.filter(|_| exec.plan.sibling) {
            entry.set_inner_pid(libc::getpid().cast_unsigned());
        }
        if exec.plan.terminal {
            libc::ioctl(0, libc::TIOCSCTTY, 0);
        }
        if exec.plan.die_with_parent {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL, 0, 0, 0);
        }
        if let Some((size, mask)) = exec.plan.entry.and_then(processors::for_program) {
            libc::syscall(libc::SYS_sched_setaffinity, 0, size, mask);
        }
        let default = [0_u64; 4];
        for signal in IGNORED_SIGNALS {
            libc::syscall(
                libc::SYS_rt_sigaction,
                signal,
                default.as_ptr(),
                0_usize,
                8_usize,
            );
        }
        if exec.plan.outlives_full_disk {
            libc::signal(libc::SIGXFSZ, libc::SIG_IGN);
        }
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
        let mut failure = libc::ENOENT;
        for path in exec.paths {
            libc::execve(*path, exec.argv, exec.env);
            let error = *libc::__errno_location();
            // Like a shell: a file that may not be run is remembered, but a later directory may hold one that may.
            if error != libc::ENOENT && error != libc::ENOTDIR {
                failure = error;
                if error != libc::EACCES {
                    break;
                }
            }
        }
        failure
    }
}

/// Hands the texts of a plan to `then` as the kernel wants them.
fn with_exec<T>(plan: &SpawnPlan, then: impl FnOnce(&mut Exec<'_>) -> T) -> T {
    let [paths, argv, env] = plan.pointers();
    then(&mut Exec {
        paths: &paths[..plan.paths.len()],
        argv: argv.as_ptr(),
        env: env.as_ptr(),
        plan,
        error: 0,
    })
}

/// Turns this process into the program of `plan`, with its descriptors as they are (those marked close-on-exec excepted).
/// Returns only to say why that failed.
pub fn exec(_proof: SingleThread, plan: &SpawnPlan) -> io::Error {
    io::Error::from_raw_os_error(with_exec(plan, |exec| become_program(exec)))
}

/// Size of the stack on which a program is started, in units that keep it aligned; system calls need little.
const STACK: usize = 16 * 1024 / 16;

/// Starts the program of `plan` with this process's descriptors 0 to 2, directory, credentials and namespaces, and returns its
/// number once it runs (after the exec).
///
/// # Errors
/// Why the exec failed, or why no process could be made.
pub fn spawn(_proof: SingleThread, plan: &SpawnPlan) -> io::Result<u32> {
    // Not zeroed: each page that is touched is a fault of this process, which was just forked.
    let mut stack = Box::new([MaybeUninit::<u128>::uninit(); STACK]);
    let mut flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
    if plan.sibling {
        flags |= libc::CLONE_PARENT;
    }
    let (pid, error) = with_exec(plan, |exec| {
        let exec: *mut Exec<'_> = exec;
        // SAFETY: the stack is ours, aligned to 16, and outlives the child's use of it, because CLONE_VFORK suspends this (only)
        // thread until the child has exec'd or exited; `exec_child` touches nothing but `exec`.
        let pid = unsafe {
            let top = stack.as_mut_ptr().add(stack.len());
            libc::clone(exec_child, top.cast(), flags, exec.cast())
        };
        // SAFETY: `exec` is alive; the read is volatile because another process wrote it behind the compiler's back.
        let error = unsafe { std::ptr::read_volatile(&raw const (*exec).error) };
        (check(pid), error)
    });
    let pid = pid?;
    if error == 0 {
        return Ok(u32::try_from(pid).expect("a process number is positive"));
    }
    if !plan.sibling {
        // SAFETY: no memory is passed; reaps the child that failed.
        unsafe { libc::waitpid(pid, std::ptr::null_mut(), 0) };
    }
    Err(io::Error::from_raw_os_error(error))
}

/// A child that ended.
#[derive(Clone, Copy, Debug)]
pub struct ChildExit {
    /// Its number.
    pub pid: u32,
    /// The raw wait status.
    pub status: i32,
    /// Processor time of it and its reaped children, microseconds.
    pub cpu_us: u64,
    /// Largest resident size among them, bytes.
    pub peak: u64,
}

/// Reaps one child that has ended: any (`None`) or a given one. With `block`, waits for it. `None` when there is none.
///
/// # Errors
/// The kernel's, except for having no children, which is `None` too.
pub fn reap(which: Option<u32>, block: bool) -> io::Result<Option<ChildExit>> {
    let pid = match which {
        Some(pid) => i32::try_from(pid).map_err(io::Error::other)?,
        None => -1,
    };
    let mut flags = if block { 0 } else { libc::WNOHANG };
    if which.is_some() {
        // One that was made quietly too.
        flags |= libc::__WALL;
    }
    let mut status = 0;
    // SAFETY: rusage is plain data.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    loop {
        // SAFETY: both pointers are to live locals.
        match check(unsafe { libc::wait4(pid, &raw mut status, flags, &raw mut usage) }) {
            Ok(0) => return Ok(None),
            // A child that asked to be traced by its parent has not ended. It is let go, with the signal that it stopped for.
            Ok(pid) if libc::WIFSTOPPED(status) => {
                let signal = Some(libc::WSTOPSIG(status)).filter(|s| *s != libc::SIGTRAP);
                // SAFETY: no memory is passed.
                unsafe {
                    libc::ptrace(
                        libc::PTRACE_DETACH,
                        pid,
                        0usize,
                        libc::c_long::from(signal.unwrap_or(0)),
                    )
                };
            }
            Ok(pid) => {
                return Ok(Some(ChildExit {
                    pid: u32::try_from(pid).expect("a process number is positive"),
                    status,
                    cpu_us: micros(usage.ru_utime) + micros(usage.ru_stime),
                    peak: u64::try_from(usage.ru_maxrss).unwrap_or_default() * 1024,
                }));
            }
            Err(e) if e.raw_os_error() == Some(libc::EINTR) => {}
            Err(e) if e.raw_os_error() == Some(libc::ECHILD) => return Ok(None),
            Err(e) => return Err(e),
        }
    }
}

/// Whether this process has children.
pub fn has_children() -> bool {
    // SAFETY: siginfo is plain data.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    let flags = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: the pointer is to a live local.
    check(unsafe { libc::waitid(libc::P_ALL, 0, &raw mut info, flags) }).is_ok()
}

/// Waits for one child of any kind and reaps it; sleeps without children too. What pid 1 of a sandbox does for ever.
pub fn reap_for_ever() -> ! {
    // SAFETY: a sigset_t is plain data; the calls below touch only locals.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: as above.
    unsafe {
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGCHLD);
        libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut());
    }
    loop {
        let mut signal = 0;
        // SAFETY: as above.
        unsafe { libc::sigwait(&raw const set, &raw mut signal) };
        while matches!(reap(None, false), Ok(Some(_))) {}
    }
}

/// Ends this process without running destructors or exit handlers.
pub fn exit(code: i32) -> ! {
    // SAFETY: never returns, touches no memory.
    unsafe { libc::_exit(code) }
}

/// Sends a signal to a process, or to a process group when `pid` is negative.
///
/// # Errors
/// ESRCH when there is none, EINVAL for a number that is no signal.
pub fn kill(pid: i32, signal: i32) -> io::Result<()> {
    // SAFETY: no memory is passed.
    check(unsafe { libc::kill(pid, signal) }).map(drop)
}

/// A descriptor for the process `pid`, which must be a child that was not reaped yet if the number is to be trusted.
///
/// # Errors
/// ESRCH when there is none.
pub fn pidfd(pid: u32) -> io::Result<OwnedFd> {
    // SAFETY: no memory is passed.
    let fd = check_long(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })?;
    let fd = i32::try_from(fd).map_err(io::Error::other)?;
    // SAFETY: the kernel just gave us this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Enters the namespaces `kinds` (`CLONE_NEW*`) behind `fd` (a namespace file or a pidfd).
///
/// # Errors
/// EPERM or EINVAL, as the kernel sees fit.
pub fn join(_proof: SingleThread, fd: BorrowedFd<'_>, kinds: i32) -> io::Result<()> {
    // SAFETY: no memory is passed; the process has one thread, so no other thread is left behind in the old namespaces.
    check(unsafe { libc::setns(fd.as_raw_fd(), kinds) }).map(drop)
}

/// Leaves the namespaces `kinds` (`CLONE_NEW*`) for new ones.
///
/// # Errors
/// EPERM, or ENOSPC at the kernel's limit of namespaces.
pub fn unshare(_proof: SingleThread, kinds: i32) -> io::Result<()> {
    // SAFETY: no memory is passed; one thread only, so nothing is unshared from under another.
    check(unsafe { libc::unshare(kinds) }).map(drop)
}

/// This process as its forks know it: a descriptor that tells them whether it lives.
static FORKING: OnceLock<OwnedFd> = OnceLock::new();

/// Lets what this process forks know whether it lives; see [`die_with_parent`].
///
/// # Errors
/// The kernel's.
pub fn will_fork() -> io::Result<()> {
    let me = pidfd(std::process::id())?;
    let _set_before = FORKING.set(me);
    Ok(())
}

/// The descriptor by which forks know whether this process lives; they must keep it open.
pub fn lifeline() -> Option<BorrowedFd<'static>> {
    FORKING.get().map(AsFd::as_fd)
}

/// Asks for SIGKILL when the parent ends, and ends at once if it has ended already: whoever was killed right after a fork would
/// otherwise leave a child with all it had open, its lock among it.
pub fn die_with_parent() {
    // SAFETY: no memory is passed.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL, 0, 0, 0) };
    if let Some(parent) = FORKING.get() {
        let mut look = libc::pollfd {
            fd: parent.as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: one live record.
        let seen = unsafe { libc::poll(&raw mut look, 1, 0) };
        if seen > 0 && look.revents & libc::POLLIN != 0 {
            exit(1);
        }
    }
}

/// From now on, whoever descends from this process and loses its parent becomes its child. Kept across an exec, not inherited.
pub fn adopt_orphans() {
    // SAFETY: no memory is passed.
    unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) };
}

/// Sets whether others may trace this process and read its `/proc` entries.
pub fn set_dumpable(on: bool) {
    // SAFETY: no memory is passed.
    unsafe { libc::prctl(libc::PR_SET_DUMPABLE, i32::from(on), 0, 0, 0) };
}

/// Ignores a signal from now on.
pub fn ignore(signal: i32) {
    // SAFETY: SIG_IGN is a valid disposition; no handler of ours is involved.
    unsafe { libc::signal(signal, libc::SIG_IGN) };
}

/// Replaces the session keyring by a new, empty one.
///
/// # Errors
/// ENOSYS where the kernel has no keyrings, EDQUOT at the user's limit.
pub fn new_session_keyring() -> io::Result<()> {
    let anonymous: *const libc::c_char = std::ptr::null();
    // SAFETY: KEYCTL_JOIN_SESSION_KEYRING (1) takes a null name for an anonymous keyring.
    check_long(unsafe { libc::syscall(libc::SYS_keyctl, 1, anonymous) }).map(drop)
}

/// A descriptor that is readable when a child has ended or this process is asked to. Blocks SIGCHLD and SIGTERM in this process.
///
/// # Errors
/// The kernel's.
pub fn child_signals() -> io::Result<OwnedFd> {
    // SAFETY: a sigset_t is plain data; the calls touch only locals.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: as above.
    let fd = check(unsafe {
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGCHLD);
        libc::sigaddset(&raw mut set, libc::SIGTERM);
        libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut());
        libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK)
    })?;
    // SAFETY: the kernel just gave us this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn micros(t: libc::timeval) -> u64 {
    u64::try_from(t.tv_sec * 1_000_000 + t.tv_usec).unwrap_or_default()
}

/// Takes back what whoever started this process had it ignore, as a script does for `program &`: all that it starts would inherit that.
pub fn heed_signals() {
    use libc::{SIGALRM, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2, SIGWINCH};
    for signal in [
        SIGALRM, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2, SIGWINCH,
    ] {
        // SAFETY: SIG_DFL is a valid disposition; no handler of ours is involved.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
}

/// Takes back what a launcher may have passed on: an ignored SIGCHLD, with which no child can be waited for, and blocked signals. Before
/// there are threads.
pub fn reset_inherited_signals() {
    // SAFETY: SIG_DFL is a valid disposition; a sigset_t is plain data, and the pointers are to a live local.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
    }
}
