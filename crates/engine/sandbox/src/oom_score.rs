//! Whom the kernel kills first where work has no groups of its own, and shares a limit on memory with its server.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::cgroup::SharedLimit;

/// By so much each process of work counts larger than it is: more than a server needs, and less than a program of somebody else that fills
/// the container, which is to go before any work.
const HANDICAP: u64 = 128 << 20;
/// The limit may be set at any time, and tasks begin by the thousand.
const REREAD: Duration = Duration::from_secs(1);
const SCORE: &str = "/proc/self/oom_score_adj";

thread_local! {
    static LAST: Cell<Option<(Instant, Option<u64>)>> = const { Cell::new(None) };
}

/// That in thousandths of the limit, if there is one.
pub fn handicap() -> Option<u64> {
    if let Some((_, found)) = LAST.get().filter(|(read, _)| read.elapsed() < REREAD) {
        return found;
    }
    let limit = SharedLimit::memory().limit;
    let found = limit.map(|limit| (HANDICAP * 1_000).div_ceil(limit.max(1)));
    LAST.set(Some((Instant::now(), found)));
    found
}

/// Gives it to this process and those that it starts.
pub fn raise() {
    let Some(more) = handicap() else { return };
    let own = std::fs::read_to_string(SCORE).unwrap_or_default();
    let score = own.trim().parse::<u64>().unwrap_or(0) + more;
    let _then_the_largest_goes = std::fs::write(SCORE, score.min(1_000).to_string());
}
