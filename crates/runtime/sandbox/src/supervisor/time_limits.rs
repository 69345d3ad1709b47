//! Changes the time limit of tasks that were already launched.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use prism_types::{Millis, RunId};

use super::state::{Supervisor, TimerAction};

impl Supervisor {
    /// Replaces the limit, counted from each task's start. A task that is past it is stopped.
    pub(super) fn set_time_limit(&mut self, ids: &[RunId], limit: Option<Millis>) {
        let selected: HashSet<&RunId> = ids.iter().collect();
        let unstarted = self.queue.launches_mut();
        for launch in unstarted.chain(self.start_retries.launches_mut()) {
            if selected.contains(&launch.id) {
                launch.limits.timeout = limit;
            }
        }
        self.timers.retain(|Reverse((_, id, action))| {
            *action != TimerAction::Timeout || !selected.contains(id)
        });
        // The timer of a held task starts when the task is released.
        let held = self.queue.awaiting_slot(ids);
        for id in ids {
            let index = self.by_id.get(id).copied();
            let run = index.and_then(|index| self.run(index));
            let Some(run) = run.filter(|run| run.stop_cause.is_none()) else {
                continue;
            };
            run.limits.timeout = limit;
            let elapsed = run.launched_at.elapsed();
            if let Some(Millis(ms)) = limit.filter(|_| !held.contains(id)) {
                let remaining = Duration::from_millis(ms).saturating_sub(elapsed);
                self.set_timer(id.clone(), remaining, TimerAction::Timeout);
            }
        }
    }
}
