//! Detects tasks that thrash at their memory limit. The kernel evicts code pages instead of
//! OOM-killing, so such tasks can stall for hours.

use std::time::{Duration, Instant};

use super::state::Supervisor;
use crate::procfs;

/// So long a task has to stand almost still before it is ended.
const PATIENCE: Duration = Duration::from_secs(10);
/// With more room than this, what it waits for is its data rather than its code.
const ROOM_MAX: u64 = 32 << 20;
/// Pages a second that it waits for; the slowest disk brings more.
const FAULTS_MIN: u64 = 20;

/// Counts of a task at its limit.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    major_faults: u64,
    user_time: Duration,
}

/// What was seen of one.
#[derive(Clone, Copy, Debug, Default)]
pub struct ThrashingState {
    last: Option<Sample>,
    stalled: Duration,
    /// How long it has waited for pages at its limit, in all.
    held_back: Duration,
}

impl ThrashingState {
    /// What its report says of it.
    pub fn told(&self) -> Option<String> {
        let time = prism_types::Millis(self.held_back.as_secs() * 1_000);
        (time.0 > 1_000).then(|| format!("stalled for {time} at its memory limit, repeatedly reloading its code from disk (thrashing)"))
    }

    /// `now` is none while it has room. `share`: thousandths of one processor that it may use. Answers whether it is to be ended.
    fn see(&mut self, now: Option<Sample>, share: u32) -> bool {
        let stalled = std::mem::take(&mut self.stalled);
        let Some((last, now)) = std::mem::replace(&mut self.last, now).zip(now) else {
            return false;
        };
        let time = now.at - last.at;
        if now.major_faults.saturating_sub(last.major_faults) < FAULTS_MIN * time.as_secs().max(1) {
            return false;
        }
        self.held_back += time;
        // It gets less when a process ends, which is progress.
        let worked = now.user_time.checked_sub(last.user_time);
        if worked.is_some_and(|worked| worked * 8 < time * share / 1_000) {
            self.stalled = stalled + time;
        }
        self.stalled >= PATIENCE
    }
}

impl Supervisor {
    /// Takes a look at a task; answers whether it is to be ended as out of memory.
    pub(super) fn is_thrashing(&mut self, index: usize, at: Instant) -> bool {
        let sample = self.sample_at_limit(index, at);
        self.run(index).is_some_and(|run| {
            let share = Some(run.limits.cpu.0).filter(|cpu| (1..1_000).contains(cpu));
            run.thrashing.see(sample, share.unwrap_or(1_000))
        })
    }

    fn sample_at_limit(&self, index: usize, at: Instant) -> Option<Sample> {
        let run = self
            .runs
            .get(index)?
            .as_ref()
            .filter(|run| run.stop_cause.is_none())?;
        let (driver, group) = (
            self.driver.as_deref()?,
            &run.slot.as_ref()?.group.as_ref()?.name,
        );
        let (paging, limit) = (driver.paging(group)?, run.limits.memory.0);
        (limit.saturating_sub(paging.unreclaimable) < ROOM_MAX.min(limit / 4)).then(|| Sample {
            at,
            major_faults: paging.major_faults,
            user_time: driver
                .processes(group)
                .into_iter()
                .map(|pid| procfs::user_time(pid.cast_unsigned()))
                .sum(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a task is ended that has so many faults and milliseconds of work in each.
    fn ended_at(faults: u64, work_ms: u64, share: u32) -> Option<u64> {
        let (mut seen, start) = (ThrashingState::default(), Instant::now());
        (0..60).find(|second| {
            let sample = Sample {
                at: start + Duration::from_secs(*second),
                major_faults: faults * second,
                user_time: Duration::from_millis(work_ms * second),
            };
            seen.see(Some(sample), share)
        })
    }

    #[test]
    fn only_a_task_that_does_nothing_but_wait_for_pages_is_ended() {
        assert_eq!(ended_at(1_500, 50, 1_000), Some(10));
        assert_eq!(ended_at(0, 0, 1_000), None, "it sleeps");
        assert_eq!(ended_at(1_500, 400, 1_000), None, "it gets on");
        assert_eq!(ended_at(1_500, 50, 100), None, "with its small share");
    }
}
