//! Makes a rollout wait for an allowance instead of failing at its deadline.

use prism_state::{AllowanceCheck, RolloutStep};
use prism_types::{Millis, RolloutPhase};

use super::{WorkloadReconciler, is_rolling_out};

/// Usage changes too often to trigger a controller each time.
pub(crate) const ALLOWANCE_POLL: Millis = Millis(5_000);

impl WorkloadReconciler<'_> {
    /// Whether the rollout may begin. A larger revision waits here, while the old one keeps running.
    pub(super) fn pass_allowance(&mut self) -> bool {
        let Some(why) = AllowanceCheck::new(self.state).growth_reason(self.workload) else {
            return true;
        };
        self.wait_for_allowance(why);
        false
    }

    /// Pauses the deadline while a new instance is held back, and restarts it afterwards. Returns
    /// whether it did either. No other wait occurs after the fetch phase.
    pub(super) fn track_held_instances(&mut self) -> bool {
        let (state, workload) = (self.state, self.workload);
        if !is_rolling_out(workload) || workload.rollout.phase == RolloutPhase::Fetching {
            return false;
        }
        let check = AllowanceCheck::new(state);
        match state
            .instances_of(workload.id)
            .find_map(|it| check.instance_reason(it))
        {
            Some(why) => self.wait_for_allowance(why),
            None if workload.rollout.waiting.is_some() => self.advance(RolloutStep::Progress),
            None => return false,
        }
        true
    }

    fn wait_for_allowance(&mut self, why: String) {
        self.wait_until(self.now.after(ALLOWANCE_POLL));
        if self.workload.rollout.waiting.as_ref() != Some(&why) {
            self.advance(RolloutStep::Wait(why));
        }
    }
}
