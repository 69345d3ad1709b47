//! Resumes agents and applies an operator's decisions about their steps.

use prism_types::{AgentId, Reason};

use super::begin::hash_id;
use super::lifecycle::blocked_cause;
use super::{Draft, Result, reject};
use crate::limits::JOURNAL_EXTENSIONS_MAX;
use crate::{
    AgentPhase, AgentReason, Resolution, Resume, StepError, StepRecord, StepResult, StepState,
};

impl Draft<'_> {
    pub fn resume(&mut self, id: AgentId, resume: &Resume) -> Result<()> {
        self.check_resumable(id, "be resumed")?;
        if resume.accept_divergence {
            self.accept_divergence(id)?;
        }
        let agent = self.agent(id);
        let stopped = matches!(agent.phase, AgentPhase::Parked | AgentPhase::Failed);
        let only_inherited = agent.parent_paused && agent.pause.is_none() && !stopped;
        if let Some(parent) = agent.parent.map(|parent| self.agent(parent))
            && (!parent.can_continue() || (only_inherited && *resume == Resume::default()))
        {
            return reject(
                Reason::WrongState,
                format!(
                    "agent {} cannot resume while its parent {} is {}",
                    agent.name,
                    parent.name,
                    parent.state()
                ),
            );
        }
        let holder = self.agent(self.budget_owner(id));
        let old = holder.budget.as_deref().copied().unwrap_or_default();
        let (budget, holder_id) = (resume.budget.or(old), holder.id);
        if let Some(problem) = budget.reached(&holder.usage) {
            return reject(
                Reason::WrongState,
                format!(
                    "agent {} cannot resume: {problem}; resume it with a higher budget",
                    agent.name
                ),
            );
        }
        self.update(holder_id, |holder| holder.budget = budget.boxed());
        self.update(id, |agent| {
            agent.pause = None;
            agent.model_limit = None;
        });
        if budget != old {
            self.continue_family(holder_id);
        }
        self.meter(id);
        if resume.skip_turn {
            return self.skip_turn(id);
        }
        if resume.skip_added {
            let result = match &resume.resolution {
                Some(Resolution::Result(result)) => Some(result),
                _ => None,
            };
            self.skip_added_step(id, result)?;
            self.unpark(id);
            return Ok(());
        }
        if !stopped {
            return Ok(());
        }
        for step in self.steps_to_resolve(id, resume)? {
            self.resolve(step, resume.resolution.as_ref())?;
        }
        self.unpark(id);
        Ok(())
    }

    /// Activates the agent, unless a step still needs a decision.
    pub fn unpark(&mut self, id: AgentId) {
        self.unsettle_child(id);
        let remaining = self
            .open_steps(id)
            .iter()
            .find_map(|step| Some(blocked_cause(step, step.blocked?)));
        let phase = if remaining.is_some() {
            AgentPhase::Parked
        } else {
            AgentPhase::Active
        };
        self.set_phase(id, phase, remaining);
        self.update(id, |agent| {
            agent.failed_starts = 0;
            let is_full = agent.journal_steps() >= agent.steps_max();
            agent.journal_extensions +=
                u8::from(is_full && agent.journal_extensions < JOURNAL_EXTENSIONS_MAX);
        });
    }

    fn steps_to_resolve(&self, id: AgentId, resume: &Resume) -> Result<Vec<StepRecord>> {
        let mut steps = self.open_steps(id);
        steps.retain(|step| step.blocked.is_some());
        if let Some(name) = &resume.step {
            steps.retain(|step| step.name == *name);
            if steps.is_empty() {
                return reject(
                    Reason::WrongState,
                    format!("step {name:?} does not need a decision"),
                );
            }
        } else {
            // The operator has seen only the step that parked the agent.
            let shown = self.agent(id).cause().and_then(|cause| cause.step);
            steps.retain(|step| {
                step.blocked != Some(AgentReason::Restored) || shown.as_ref() == Some(&step.name)
            });
        }
        match resume.resolution {
            Some(Resolution::Result(_) | Resolution::Fail) if steps.is_empty() => reject(
                Reason::WrongState,
                "no step needs a decision; resume without one",
            ),
            Some(Resolution::Result(_)) if steps.len() > 1 => reject(
                Reason::Invalid,
                format!(
                    "{} steps need a decision; name the step that has this result, such as with --step {:?}",
                    steps.len(),
                    steps[0].name
                ),
            ),
            _ => Ok(steps),
        }
    }

    pub fn resolve(&mut self, mut step: StepRecord, resolution: Option<&Resolution>) -> Result<()> {
        if self.continue_restored_job(&step, resolution) {
            return Ok(());
        }
        let reason = step.blocked.take();
        if reason == Some(AgentReason::CrashLoop) {
            if matches!(resolution, None | Some(Resolution::Fail)) {
                self.put_step(step);
                return Ok(());
            }
            self.waive_error_handling(&step);
        }
        if let (
            Some(
                reason @ (AgentReason::UnknownOutcome
                | AgentReason::Restored
                | AgentReason::InputChanged),
            ),
            None,
        ) = (reason, resolution)
        {
            return reject(
                Reason::Invalid,
                format!(
                    "{}; resume with retry, result or fail",
                    blocked_cause(&step, reason).message
                ),
            );
        }
        if let Some(job) = step.job() {
            return reject(
                Reason::WrongState,
                format!(
                    "step {:?} is waiting for job {job}; cancel the job or let it finish",
                    step.name
                ),
            );
        }
        if step.state == StepState::Running {
            return reject(
                Reason::WrongState,
                format!(
                    "step {:?} is still running; wait for it to finish",
                    step.name
                ),
            );
        }
        self.abandon_wait(&mut step);
        let changed = reason == Some(AgentReason::InputChanged);
        if changed {
            step.input = None;
        }
        match resolution {
            Some(Resolution::Result(value)) => {
                self.conclude(&mut step, Ok(StepResult::Value(value.clone())))
            }
            Some(Resolution::Fail) if step.state == StepState::Failed => {}
            Some(Resolution::Fail) => {
                let error = StepError::new(Reason::StepFailed, "an operator failed this step");
                self.conclude(&mut step, Err(error));
            }
            Some(Resolution::Retry) | None => {
                if changed {
                    // Different input is a different effect, which a receiver must not deduplicate.
                    step.effect_key = hash_id(&step.effect_key.0.to_be_bytes());
                }
                step.enter(StepState::Retrying);
                step.used_attempts = 0;
            }
        }
        self.put_step(step);
        Ok(())
    }
}
