//! Adjusts OOM scores so that the kernel kills tasks before the server.

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::cgroup::SharedLimit;

/// Bias added to the apparent size of each workload process. It exceeds the server's memory use,
/// but is small enough that an unrelated process filling the container is killed first.
const EXTRA_BYTES: u64 = 128 << 20;
/// How long the memory limit is cached. It can change at any time, but tasks start by the thousand.
const CACHE_TTL: Duration = Duration::from_secs(1);
const SCORE_PATH: &str = "/proc/self/oom_score_adj";
/// The kernel kills a process with this score first.
pub const SCORE_MAX: u64 = 1_000;
const OVERCOMMITTED_SCORE: u64 = 900;

thread_local! {
    static CACHE: Cell<Option<(Instant, Option<u64>)>> = const { Cell::new(None) };
}

/// Resets a negative score in the supervisor, because workloads inherit it. An unkillable process,
/// as with `OOMScoreAdjust=-1000`, hangs at its memory limit.
pub fn become_killable() {
    if std::fs::read_to_string(SCORE_PATH).is_ok_and(|score| score.starts_with('-')) {
        // Raising the score needs no privileges.
        let _ = std::fs::write(SCORE_PATH, "0");
    }
}

/// Returns the score increment for workloads, in thousandths of the memory limit, or `None` without a limit.
pub fn workload_increment() -> Option<u64> {
    if let Some((_, increment)) = CACHE.get().filter(|(read, _)| read.elapsed() < CACHE_TTL) {
        return increment;
    }
    let limit = SharedLimit::memory().limit;
    let increment = limit.map(|limit| (EXTRA_BYTES * 1_000).div_ceil(limit.max(1)));
    CACHE.set(Some((Instant::now(), increment)));
    increment
}

/// Returns a warning if this process's score is too high to rank workloads above it, as in a pod
/// with small resource requests.
pub fn oom_score_warning() -> Option<&'static str> {
    (current_score() > 0 && current_score() + workload_increment()? > SCORE_MAX).then_some(
        "at this container's memory limit the kernel may kill the server instead of \
         a task, because oom_score_adj is too high to rank tasks above it: set the \
         pod's CPU and memory requests equal to its limits, or remove \
         --oom-score-adj",
    )
}

/// The score of this process, or 0 if it is negative.
pub fn current_score() -> u64 {
    let current_score = std::fs::read_to_string(SCORE_PATH).unwrap_or_default();
    current_score.trim().parse().unwrap_or(0)
}

/// Adds the workload increment to the score of this process and its future children.
pub fn raise() {
    let Some(increment) = workload_increment() else {
        return;
    };
    let score = current_score() + increment;
    // On failure, the kernel kills the largest process.
    let _ = std::fs::write(SCORE_PATH, score.min(SCORE_MAX).to_string());
}

/// The score of a process that may use more than the `reserved` bytes. The kernel ranks a process by
/// its size plus this share of the memory, so the rank then depends only on its use above the
/// reservation. The room below [`SCORE_MAX`] is for runs that were seen above theirs.
pub fn of_reservation(reserved: u64) -> u64 {
    static TOTAL: LazyLock<u64> = LazyLock::new(|| {
        let limits = [SharedLimit::memory().limit, crate::cgroup::machine_memory()];
        limits.into_iter().flatten().min().unwrap_or(u64::MAX)
    });
    let share = reserved.saturating_mul(SCORE_MAX) / (*TOTAL).max(1);
    OVERCOMMITTED_SCORE.saturating_sub(share)
}

/// Sets the score of this process and its future children, unless it is higher already.
pub fn raise_to(score: u64) {
    // On failure, the kernel kills the largest process.
    let _ = std::fs::write(SCORE_PATH, score.max(current_score()).to_string());
}

/// Sets the score of another process.
pub fn set_for(pid: u32, score: u64) {
    // The process may have exited.
    let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), score.to_string());
}
