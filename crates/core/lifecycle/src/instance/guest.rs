//! Tracks the guest of a run, and suspends health probes while the guest cannot answer them.

use prism_types::{DriverStatus, Millis};

use super::ManagedInstance;
use crate::NodeTime;

impl ManagedInstance {
    pub(crate) fn on_driver_status(&mut self, mut status: DriverStatus, now: NodeTime) {
        if !self.has_run() {
            return;
        }
        // A restarted driver may need time to find out again that the guest is ready.
        status.ready |= self
            .record
            .driver_status
            .as_ref()
            .is_some_and(|guest| guest.ready);
        if status.ready {
            status.progress.clear();
        }
        let (was_booting, could_answer) = (self.record.is_booting(), self.can_answer_probes());
        self.record.driver_status = Some(Box::new(status.bounded()));
        if !self.record.is_running() || self.must_stop() {
            return;
        }
        if was_booting {
            self.record.reset_health();
        }
        if could_answer != self.can_answer_probes() {
            self.reset_monitor(Millis(0), now);
        }
    }

    pub(super) fn can_answer_probes(&self) -> bool {
        let guest = self.record.driver_status.as_ref();
        !self.record.is_booting() && guest.is_none_or(|guest| !guest.paused_for_disk)
    }
}
