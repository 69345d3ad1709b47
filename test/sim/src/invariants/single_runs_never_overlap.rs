//! Invariant: runs of a single-instance task never overlap, and their numbers increase.

use std::collections::BTreeMap;

use prism_types::{JobId, TaskRef};

use super::CheckResult;

/// A run that is active, or frozen and able to resume.
#[derive(Clone, Copy, Debug)]
struct LiveRun {
    attempt: u32,
    machine: u32,
    /// Lease expiry, on the clock of the run's machine.
    lease_end: u64,
}

/// Active runs of single-instance tasks, and each task's highest attempt number.
#[derive(Debug, Default)]
pub struct SingleRuns {
    live: BTreeMap<(JobId, u32), Vec<LiveRun>>,
    last_attempt: BTreeMap<(JobId, u32), u32>,
}

impl SingleRuns {
    /// Records the start of a run. `frozen_clock` returns a machine's time if it is currently
    /// frozen. A frozen run with an expired lease does not overlap, because it stops as soon as it
    /// wakes.
    pub fn record_start(
        &mut self,
        task: TaskRef,
        (machine, lease_end): (u32, u64),
        frozen_clock: impl Fn(u32) -> Option<u64>,
    ) -> CheckResult {
        let key = (task.job, task.index);
        let live = self.live.entry(key).or_default();
        let other = live.iter().find(|other| {
            let has_expired =
                frozen_clock(other.machine).is_some_and(|clock| clock >= other.lease_end);
            !has_expired
        });
        if let Some(other) = other {
            return Err(format!(
                "attempt {} of task {} of {} begins on worker {machine} while attempt {} lives on worker {}",
                task.attempt, task.index, task.job, other.attempt, other.machine
            ));
        }
        let before = self
            .last_attempt
            .insert(key, task.attempt)
            .unwrap_or_default();
        if before >= task.attempt {
            return Err(format!(
                "a run of task {} of {} has number {} after one with {before}",
                task.index, task.job, task.attempt
            ));
        }
        live.push(LiveRun {
            attempt: task.attempt,
            machine,
            lease_end,
        });
        Ok(())
    }

    /// Extends a run's lease.
    pub fn record_renewal(&mut self, task: TaskRef, machine: u32, lease_end: u64) {
        let live = self.live.entry((task.job, task.index)).or_default();
        for run in live {
            if (run.attempt, run.machine) == (task.attempt, machine) {
                run.lease_end = run.lease_end.max(lease_end);
            }
        }
    }

    /// Records that a run has finished.
    pub fn record_exit(&mut self, task: TaskRef, machine: u32) {
        if let Some(live) = self.live.get_mut(&(task.job, task.index)) {
            live.retain(|run| (run.attempt, run.machine) != (task.attempt, machine));
        }
    }

    /// Records that all runs on a machine have stopped.
    pub fn record_machine_loss(&mut self, machine: u32) {
        for live in self.live.values_mut() {
            live.retain(|run| run.machine != machine);
        }
    }
}
