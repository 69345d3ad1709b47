//! Lets migrations and slow starts finish before a rollout goes on.

use prism_state::RolloutStep;

use super::WorkloadReconciler;

impl WorkloadReconciler<'_> {
    /// Whether the update or removal may continue. If not, records the wait.
    pub(super) fn pass_migrations(&mut self) -> bool {
        let Some(why) = self.state.migration_wait(self.workload) else {
            return true;
        };
        if !self.workload.deleting && self.workload.rollout.waiting.as_ref() != Some(&why) {
            self.advance(RolloutStep::Wait(why));
        }
        // Changes to the stack and its other services cause no visit.
        self.check_again();
        false
    }

    /// Whether the slow instance that failed the rollout has become healthy or has exited. The
    /// usual rules then decide the outcome.
    pub(super) fn may_resume(&self) -> bool {
        let (state, rollout) = (self.state, &self.workload.rollout);
        let slow = rollout
            .failure
            .as_ref()
            .and_then(|failure| state.instance(failure.instance?));
        rollout.resumes && slow.is_none_or(|instance| !state.must_finish(instance))
    }
}
