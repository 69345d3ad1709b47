//! Shows the kernel which runs are above their memory reservations, in case it must choose a victim
//! before the memory guard does. A fixed score cannot do that for a run of many small processes.

use std::time::{Duration, Instant};

use super::run::RunKind;
use super::state::Supervisor;
use crate::oom_score;

const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The pause is at least this many times as long as the last pass, which bounds its CPU use.
const PAUSE_FACTOR: u32 = 20;

impl Supervisor {
    /// Marks the runs above their reservations while `is_tight`, and removes all other marks.
    pub(super) fn mark_excess(&mut self, is_tight: bool) {
        let started = Instant::now();
        if is_tight && self.memory_guard.next_marks.is_some_and(|it| it > started) {
            return;
        }
        for index in 0..self.runs.len() {
            let user = is_tight.then(|| self.memory_user(index)).flatten();
            self.set_mark(index, user.is_some_and(|it| it.is_above()));
        }
        let pause = INTERVAL_MIN.max(started.elapsed() * PAUSE_FACTOR);
        self.memory_guard.next_marks = Some(started + pause);
    }

    /// A run that stays above is marked again, because it may have new commands.
    fn set_mark(&mut self, index: usize, is_above: bool) -> Option<()> {
        let run = self.runs[index].as_mut()?;
        if !std::mem::replace(&mut run.is_oom_marked, is_above) && !is_above {
            return None;
        }
        let score = match is_above {
            true => oom_score::SCORE_MAX,
            false => run.oom_score().unwrap_or_else(oom_score::current_score),
        };
        let group = &run.slot.as_ref()?.group.as_ref()?.name;
        let pids = self.cgroup_driver.as_deref()?.processes(group).into_iter();
        // A sandbox continues as long as its PID 1 does.
        let is_init = |pid: &u32| run.kind == RunKind::Sandbox && *pid == run.pid;
        for pid in pids.map(i32::unsigned_abs).filter(|pid| !is_init(pid)) {
            oom_score::set_for(pid, score);
        }
        Some(())
    }
}
