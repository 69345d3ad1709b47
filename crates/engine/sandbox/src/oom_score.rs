//! Adjusts OOM scores so that the kernel kills tasks before the server.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::cgroup::SharedLimit;

/// By so much each process of work counts larger than it is: more than a server needs, and less than a program of somebody else that fills
/// the container, which is to go before any work.
const EXTRA_BYTES: u64 = 128 << 20;
/// The limit may be set at any time, and tasks begin by the thousand.
const REREAD: Duration = Duration::from_secs(1);
const SCORE: &str = "/proc/self/oom_score_adj";
const MOST: u64 = 1_000;

thread_local! {
    static LAST: Cell<Option<(Instant, Option<u64>)>> = const { Cell::new(None) };
}

/// For the supervisor, whose score work inherits. What the kernel may not kill, as with a service's `OOMScoreAdjust=-1000`, hangs at its memory limit.
pub fn become_killable() {
    if std::fs::read_to_string(SCORE).is_ok_and(|score| score.starts_with('-')) {
        let _raising_takes_no_rights = std::fs::write(SCORE, "0");
    }
}

/// What is added to the score of work, in thousandths of the limit, if there is one.
pub fn of_work() -> Option<u64> {
    if let Some((_, found)) = LAST.get().filter(|(read, _)| read.elapsed() < REREAD) {
        return found;
    }
    let limit = SharedLimit::memory().limit;
    let found = limit.map(|limit| (EXTRA_BYTES * 1_000).div_ceil(limit.max(1)));
    LAST.set(Some((Instant::now(), found)));
    found
}

/// What to say where the score that this process was given leaves no room above it for that of work, as in a pod that requests little of its machine.
pub fn oom_score_warning() -> Option<&'static str> {
    (own() > 0 && own() + of_work()? > MOST).then_some(
        "at this container's memory limit the kernel may kill the server instead of \
         a task, because oom_score_adj is too high to rank tasks above it: set the \
         pod's CPU and memory requests equal to its limits, or remove \
         --oom-score-adj",
    )
}

fn own() -> u64 {
    let own = std::fs::read_to_string(SCORE).unwrap_or_default();
    own.trim().parse().unwrap_or(0)
}

/// Adds that for this process and those that it starts.
pub fn raise() {
    let Some(more) = of_work() else { return };
    let score = own() + more;
    let _then_the_largest_goes = std::fs::write(SCORE, score.min(MOST).to_string());
}
