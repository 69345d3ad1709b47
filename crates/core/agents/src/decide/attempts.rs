//! Retry and timeout handling for local steps, which run inside the agent's own process.

use prism_types::Reason;

use super::Draft;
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
