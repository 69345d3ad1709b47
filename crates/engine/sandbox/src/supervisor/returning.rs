//! Returns prefetched tasks stuck behind long-running ones to the daemon so that they can be
//! rescheduled or cancelled.

use std::time::Instant;

use prism_runtime::RunEvent;
use prism_types::{Millis, RunId, StopCause};

use super::journal::Record;
use super::state::Supervisor;

impl Supervisor {
    /// Returns those that are stuck.
    pub(super) fn return_stuck(&mut self) {
        let now = Instant::now();
        if self.stopping || self.queue.stuck_at().is_none_or(|at| at > now) {
            return;
        }
        let ids = self.queue.stuck(now);
        self.give_back(&ids);
    }

    /// Returns some that wait for a lane. One that is prepared is killed where it is held, and returned when it is gone.
    pub(super) fn give_back(&mut self, ids: &[RunId]) {
        for launch in self.queue.remove(ids) {
            super::scratch_reuse::remove_received(&launch);
            self.tell_returned(launch.id);
        }
        for id in ids {
            if let Some(index) = self.by_id.get(id).copied()
                && self.start_retries.take_back(id)
            {
                self.stop_run(index, StopCause::Requested, Millis(0));
            }
        }
    }

    /// Nothing is left of it here.
    pub(super) fn tell_returned(&mut self, id: RunId) {
        self.leases.remove(&id);
        self.journal.push(&Record::Forgotten(vec![id.clone()]));
        self.events.push(RunEvent::Returned { id });
    }
}
