//! Stops a task as out of memory when any of its processes is OOM-killed. The rest, such as a
//! worker pool, might otherwise wait forever.

use std::time::{Duration, Instant};

use prism_types::StopCause;

use super::run::RunKind;
use super::state::Supervisor;
use crate::procfs;

/// Between two looks. A task that is over sooner is looked at when it ends.
const EACH: Duration = Duration::from_secs(1);

/// Looking takes at most one in this many parts of a processor's time.
const SHARE: u32 = 100;

impl Supervisor {
    /// A task begins.
    pub(super) fn watch_kills(&mut self) {
        if self.oom_check_due.is_none() {
            self.oom_check_due = Some(Instant::now() + EACH);
        }
    }

    /// Ends those in which a program was killed, and those that thrash.
    pub(super) fn look_for_kills(&mut self, now: Instant) {
        if self.oom_check_due.is_none_or(|due| due > now) {
            return;
        }
        let all = self.runs.iter().enumerate();
        let tasks = all.filter_map(|(index, run)| Some((index, run.as_ref()?)));
        let tasks =
            tasks.filter(|(_, run)| matches!(run.kind, RunKind::Task | RunKind::Unsandboxed));
        let tasks: Vec<_> = tasks.map(|(index, run)| (index, run.since)).collect();
        for (index, since) in &tasks {
            self.count_threads(*index);
            if now.duration_since(*since) >= EACH
                && (self.lacks_a_killed_one(*index) || self.is_thrashing(*index, now))
            {
                let grace = self.run(*index).map_or(prism_types::GRACE, |run| run.grace);
                self.stop_run(*index, StopCause::OutOfMemory, grace);
            }
        }
        let rest = EACH.max(now.elapsed() * SHARE);
        self.oom_check_due = (!tasks.is_empty()).then(|| now + rest);
    }

    /// Without control groups nothing counts the processes that a task was refused, so the same looks note when it has all that it may.
    fn count_threads(&mut self, index: usize) {
        let is_uncounted = self.driver.is_none();
        if let Some(run) = self
            .run(index)
            .filter(|run| is_uncounted && run.kind == RunKind::Task)
        {
            let threads: u64 = procfs::descendants(run.pid)
                .into_iter()
                .map(procfs::threads)
                .sum();
            run.hit_pid_limit |= run.limits.pids > 0 && threads > u64::from(run.limits.pids);
        }
    }

    /// Whether the kernel has killed a program for memory in a task that nothing ends yet.
    pub(super) fn lacks_a_killed_one(&self, index: usize) -> bool {
        let run = self.runs.get(index).and_then(Option::as_ref);
        let run = run.filter(|run| matches!(run.kind, RunKind::Task | RunKind::Unsandboxed));
        let group = run
            .filter(|run| run.stop_cause.is_none())
            .and_then(|run| run.slot.as_ref()?.group.as_ref());
        let both = self.driver.as_deref().zip(group);
        both.is_some_and(|(driver, group)| driver.was_oom_killed(group))
    }
}
