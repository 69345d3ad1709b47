//! Reaps supervisors that exit with this program, because a container's PID 1 often does not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};

/// So long a supervisor has from hanging up to its end.
const LAST_STEPS: Duration = Duration::from_millis(500);

static REAPS: AtomicBool = AtomicBool::new(false);
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// Starts a supervisor, which loses its parent on the way. Only meanwhile orphans come here: those of tasks are not waited for.
pub(crate) fn adopting<T>(start: impl FnOnce() -> T) -> T {
    if !REAPS.load(Ordering::Relaxed) || set_child_subreaper(Some(getpid())).is_err() {
        return start();
    }
    HAS_STARTED.store(true, Ordering::Relaxed);
    let started = start();
    let _it_could_be_set = set_child_subreaper(None);
    started
}

/// Does a program's work, as the parent of the supervisors that it starts, and reaps them after it.
pub fn reaping_supervisors<T>(work: impl FnOnce() -> T) -> T {
    REAPS.store(true, Ordering::Relaxed);
    let done = work();
    let end = Instant::now() + LAST_STEPS;
    while HAS_STARTED.load(Ordering::Relaxed) && Instant::now() < end {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => std::thread::sleep(Duration::from_millis(1)),
            Err(_no_children) => break,
        }
    }
    done
}
