//! Ctrl-C handling. A shell aborts a script or loop only if the program dies from `SIGINT`; exiting
//! with status 130 is not enough.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicBool, Ordering};

static WAS_RECEIVED: AtomicBool = AtomicBool::new(false);

/// From now on records whether SIGINT arrives. It still ends the process, until a handler is put in front that calls
/// this one, as tokio's does.
pub fn watch() {
    let mut action = current();
    if action.sa_sigaction != libc::SIG_DFL {
        return;
    }
    action.sa_sigaction = note as *const () as usize;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
    // SAFETY: the handler has the form that SA_SIGINFO asks for, and calls only what is safe in one.
    unsafe { libc::sigaction(libc::SIGINT, &raw const action, std::ptr::null_mut()) };
}

/// Dies of SIGINT if one arrived. The sender does not matter: editors and wrappers relay Ctrl-C with `kill`.
pub fn die_if_received() {
    if WAS_RECEIVED.load(Ordering::Relaxed) {
        die();
    }
}

extern "C" fn note(_: c_int, _: *mut libc::siginfo_t, _: *mut c_void) {
    WAS_RECEIVED.store(true, Ordering::Relaxed);
    if current().sa_sigaction == note as *const () as usize {
        die();
    }
}

fn current() -> libc::sigaction {
    // SAFETY: a sigaction is plain data, and the pointer is to a live local.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGINT, std::ptr::null(), &raw mut action);
        action
    }
}

fn die() {
    // SAFETY: SIG_DFL is a valid disposition, and no memory is passed.
    unsafe {
        libc::signal(libc::SIGINT, libc::SIG_DFL);
        libc::raise(libc::SIGINT);
    }
}
