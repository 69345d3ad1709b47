//! Prevents an agent restored from a backup from repeating side effects.
//!
//! The original cluster may have run more steps after the backup was taken, and the restored
//! journal does not show which. Until an operator releases the agent, each step that can have an
//! effect outside the cluster state therefore waits for the operator's decision.

use prism_types::{AgentId, Reason};

use super::lifecycle::blocked_cause;
use super::{Draft, Result};
use crate::{
    AgentChange, AgentPhase, AgentReason, CommandReply, Resolution, RunEnd, StepError, StepKind,
    StepRecord, StepState,
};

const CLEANUP_SKIPPED: &str =
    "cancelled without cleanup, which may already have run after the restored backup was taken";

/// Whether the step can have effects outside the cluster state. The restore has rolled back the
/// effects of all other kinds of step.
fn has_external_effect(step: &StepRecord) -> bool {
    step.kind.is_local() || matches!(step.kind, StepKind::Job | StepKind::Sweep)
}

impl Draft<'_> {
    pub fn mark_restored(&mut self, id: AgentId) {
        if self.agent(id).external {
            // Do not count the time since the backup towards the agent's wall time.
            self.update_run(id, |run| run.metered = None);
            self.end_run(id, &RunEnd::Lost);
        }
        if self.agent(id).phase == AgentPhase::Cancelling {
            self.cannot_run(id, AgentReason::Restored, CLEANUP_SKIPPED);
        }
        if !self.agent(id).can_continue() {
            return;
        }
        self.update(id, |agent| agent.restored = true);
        for step in self.open_steps(id) {
            if has_external_effect(&step)
                && matches!(step.state, StepState::Retrying | StepState::Waiting)
            {
                self.block_restored(step);
            }
        }
    }

    /// Whether the original cluster may have run this new step, so that it needs an operator's decision first.
    pub fn may_have_run(&self, step: &StepRecord) -> bool {
        step.attempt == 0 && has_external_effect(step) && self.agent(step.agent).restored
    }

    /// Records a new step as if its first attempt had been interrupted.
    pub fn hold_restored(&mut self, mut step: StepRecord) -> CommandReply {
        if self.agent(step.agent).is_ending() {
            self.cannot_run(step.agent, AgentReason::Restored, CLEANUP_SKIPPED);
        } else {
            step.attempt = 1;
            self.block_restored(step);
        }
        CommandReply::Held
    }

    /// Blocks a step until an operator decides. If the step has a job, the job is retained and paused until then.
    fn block_restored(&mut self, mut step: StepRecord) {
        if step.job().is_none() {
            step.enter(StepState::Unknown);
            let error = StepError::new(Reason::Lost, "the restored backup has no outcome");
            step.error = Some(Box::new(error));
        }
        self.block(&mut step, AgentReason::Restored);
        self.put_step(step);
    }

    /// Unblocks a restored job step when the operator chooses to retry, so that its finished tasks
    /// do not run again. Returns false for other steps and decisions.
    pub fn continue_restored_job(
        &mut self,
        step: &StepRecord,
        resolution: Option<&Resolution>,
    ) -> bool {
        let continues = step.blocked == Some(AgentReason::Restored)
            && resolution == Some(&Resolution::Retry)
            && step.state != StepState::Unknown;
        if continues {
            self.notices.push(AgentChange::Reconcile(step.agent));
            self.put_step(StepRecord {
                blocked: None,
                ..step.clone()
            });
        }
        continues
    }

    /// Clears the agent's restored flag and retries the steps that it blocked. An agent that is
    /// paused, failed or parked for another reason stays so.
    pub fn release_restored(&mut self, id: AgentId) -> Result<()> {
        self.update(id, |agent| agent.restored = false);
        if !self.agent(id).can_continue() {
            return Ok(());
        }
        let mut remaining = None;
        for step in self.open_steps(id) {
            match step.blocked {
                Some(AgentReason::Restored) => self.resolve(step, Some(&Resolution::Retry))?,
                Some(reason) if remaining.is_none() => {
                    remaining = Some(blocked_cause(&step, reason));
                }
                _ => {}
            }
        }
        let reason = self
            .agent(id)
            .phase_cause
            .as_ref()
            .map(|cause| cause.reason);
        if reason == Some(AgentReason::Restored) {
            let phase = match remaining {
                Some(_) => AgentPhase::Parked,
                None => AgentPhase::Active,
            };
            self.set_phase(id, phase, remaining);
        }
        Ok(())
    }
}
