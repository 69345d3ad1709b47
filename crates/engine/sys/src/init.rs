//! Minimal init for running as PID 1 in a container. PID 1 must reap orphans and ignores unhandled
//! signals, so the real work runs in a child.

use crate::process::{self, Fork, SingleThread};

const PASSED_ON: [i32; 4] = [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT];

/// Comes back in the process that is to do the work. The first of a container ends as that does.
pub fn stand_in_front() {
    if std::process::id() != 1 {
        return;
    }
    // Without it, the work is the first process's, as it would be anywhere else.
    let Ok(proof) = SingleThread::prove() else {
        return;
    };
    // SAFETY: a sigset_t is plain data.
    let (mut awaited, mut before): (libc::sigset_t, libc::sigset_t) = unsafe { std::mem::zeroed() };
    // SAFETY: the pointers are to live locals.
    unsafe {
        libc::sigemptyset(&raw mut awaited);
        for signal in PASSED_ON.into_iter().chain([libc::SIGCHLD]) {
            libc::sigaddset(&raw mut awaited, signal);
        }
        libc::sigprocmask(libc::SIG_BLOCK, &raw const awaited, &raw mut before);
    }
    if let Ok(Fork::Parent(child)) = process::fork(proof, 0, None) {
        process::exit(until_over(child, &awaited));
    }
    // SAFETY: as above.
    unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const before, std::ptr::null_mut()) };
}

/// Answers the child's status, as a shell tells of it.
fn until_over(child: u32, awaited: &libc::sigset_t) -> i32 {
    loop {
        while let Ok(Some(ended)) = process::reap(None, false) {
            if ended.pid == child {
                return match libc::WIFSIGNALED(ended.status) {
                    true => 128 + libc::WTERMSIG(ended.status),
                    false => libc::WEXITSTATUS(ended.status),
                };
            }
        }
        // SAFETY: a siginfo_t is plain data.
        let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
        // SAFETY: the pointers are to live values.
        let signal = unsafe { libc::sigwaitinfo(awaited, &raw mut info) };
        // A key of the terminal has reached the child too, and a second Ctrl-C means more than one.
        let was_typed = info.si_code == libc::SI_KERNEL && signal != libc::SIGHUP;
        if PASSED_ON.contains(&signal) && !was_typed {
            // Images that are built on nginx or php-fpm are stopped by SIGQUIT, and mean an end in order.
            let is_stop = signal == libc::SIGQUIT;
            let signal = if is_stop { libc::SIGTERM } else { signal };
            let _it_is_over = process::kill(child.cast_signed(), signal);
        }
    }
}

fn all_signals() -> libc::sigset_t {
    // SAFETY: a sigset_t is plain data, and the pointer is to a live local.
    unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        all
    }
}

/// Keeps signals pending for [`forward_next_signal`] or [`crate::first::InitKind::Waiting`].
pub fn block_all_signals() {
    let all = all_signals();
    // SAFETY: the pointer is to a live local.
    unsafe { libc::sigprocmask(libc::SIG_BLOCK, &raw const all, std::ptr::null_mut()) };
}

/// Waits for a signal and sends it to `child`, unless it is SIGCHLD.
pub fn forward_next_signal(child: u32) {
    let all = all_signals();
    // SAFETY: the first pointer is to a live local, and the second may be null.
    let signal = unsafe { libc::sigwaitinfo(&raw const all, std::ptr::null_mut()) };
    if signal > 0 && signal != libc::SIGCHLD {
        let _has_exited = process::kill(child.cast_signed(), signal);
    }
}
