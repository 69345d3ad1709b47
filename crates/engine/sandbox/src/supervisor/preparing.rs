//! Excludes the time spent changing the owners of a new image's files from a task's run time.

use std::time::{Duration, Instant};

use prism_sys::table::State;
use prism_types::Millis;

use super::run::{Run, RunKind, RunPhase};
use super::state::{Supervisor, TimerAction};
use crate::owners::OwnershipMode;

/// Preparing that takes less is not worth leaving out; one that takes more than the most hangs, as on a dead file server.
const LEAST: Duration = Duration::from_millis(200);
const MOST: Duration = Duration::from_secs(1_800);

impl Supervisor {
    fn task_with_given_files(&mut self, index: usize) -> Option<&mut Run> {
        let is_so = matches!(self.template.owners, OwnershipMode::Given(_));
        self.run(index)
            .filter(|run| is_so && run.kind == RunKind::Task)
    }

    /// Its program has begun: its time runs from here.
    pub(super) fn leave_out_preparing(&mut self, index: usize) {
        let runs = matches!(self.table[index].state(), State::Running(_));
        if let Some(run) = self.task_with_given_files(index)
            && runs
            && run.phase == RunPhase::Starting
            && run.since.elapsed() > LEAST
        {
            run.since = Instant::now();
        }
    }

    /// Sets the alarm of its time limit again, if not all of that time was its own; whether so.
    pub(super) fn postpone_timeout(&mut self, index: usize) -> bool {
        let Some(run) = self.task_with_given_files(index) else {
            return false;
        };
        let limit = run
            .limits
            .timeout
            .map_or(Duration::ZERO, |Millis(ms)| Duration::from_millis(ms));
        let rest = match run.phase {
            RunPhase::Starting if run.since.elapsed() < MOST => limit.max(LEAST),
            _ => limit.saturating_sub(run.since.elapsed()),
        };
        let id = run.id.clone();
        if !rest.is_zero() {
            self.set_timer(id, rest, TimerAction::Timeout);
        }
        !rest.is_zero()
    }
}
