//! Retry and timeout handling for local steps, which run inside the agent's own process.

use prism_types::{Millis, Reason};

use super::Draft;
use crate::limits::RETRY_AFTER_MAX;
use crate::{AgentReason, OnCrash, RunEnd, StepError, StepRecord, StepState};

impl Draft<'_> {
    /// Handles an attempt that has stopped with an error. The caller stores the step.
    pub fn retry_later(&mut self, step: &mut StepRecord, error: StepError) {
        let policy = step.policy();
        // As after a crash, a timed-out attempt may have succeeded, so the `on_crash` policy applies.
        let may_repeat = error.code != Reason::Timeout || step.on_crash == OnCrash::Retry;
        if may_repeat {
            let due = self.now.after(policy.backoff.delay(step.used_attempts));
            self.fail_attempt(step, error, Some(due));
        } else if policy.raise {
            self.conclude(step, Err(error));
        } else {
            step.enter(StepState::Unknown);
            step.error = Some(Box::new(error));
            self.block(step, AgentReason::UnknownOutcome);
        }
    }

    /// Postpones a step's next attempt, if it has one, to at least `delay` from now.
    pub fn delay_retry(&self, step: &mut StepRecord, delay: Millis) {
        let delay = delay.min(RETRY_AFTER_MAX);
        if step.state == StepState::Retrying && step.due < Some(self.now.after(delay)) {
            step.due = Some(self.now.after(delay));
            // A delay above this maximum would be taken for a clock that was set back.
            let backoff = &mut step.policy.get_or_insert_default().backoff;
            backoff.max = backoff.max.max(delay);
        }
    }

    /// Stops the agent's run after a step exceeds its deadline, because nothing else can interrupt
    /// the program's code. The attempt stays open until then, so that it can still succeed and no
    /// concurrent attempt starts.
    pub fn stop_overdue(&mut self, mut step: StepRecord) {
        if step.state != StepState::Running {
            return;
        }
        let id = step.agent;
        step.overdue = true;
        step.due = None;
        self.put_step(step);
        if self.agent(id).external {
            self.end_run(id, &RunEnd::Lost);
        } else {
            self.update_run(id, |run| run.replace = true);
        }
    }
}
