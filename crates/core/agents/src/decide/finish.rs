//! Records the outcomes of steps.

use prism_types::{AgentId, JobId, Reason, TimeMs};

use super::{Draft, Result, reject};
use crate::limits::FINISH_WRITES_MAX;
use crate::{
    AgentPhase, AgentReason, CommandReply, FinishStep, JobWant, OnCrash, Payload, RecordKey,
    StepError, StepRecord, StepResult, StepState, StepWait,
};

pub(super) type Outcome<T = StepResult> = std::result::Result<T, StepError>;

/// Bounds a reported outcome. An oversized value becomes an error.
pub(super) fn bounded(outcome: &Outcome<Payload>) -> Outcome {
    let value = outcome.as_ref().map_err(|error| StepError {
        sealed: error.sealed.clone(),
        ..StepError::new(error.code, &error.message).with_kind(error.kind.as_deref())
    })?;
    value.check()?;
    Ok(StepResult::Value(value.clone()))
}

impl Draft<'_> {
    pub fn finish(&mut self, id: AgentId, finish: &FinishStep) -> Result {
        let name = &finish.name;
        let mut step = self.require_step(id, name)?;
        if !step.kind.is_local() {
            return reject(
                Reason::Invalid,
                format!(
                    "step {name:?} is a {} step, which Prism finishes",
                    step.kind
                ),
            );
        }
        if finish
            .attempt
            .is_some_and(|attempt| attempt != step.attempt)
            || finish.effect_key.is_some_and(|key| key != step.effect_key)
        {
            return reject(
                Reason::Conflict,
                format!(
                    "this outcome is for another attempt: step {name:?} is on attempt {} with effect key {}",
                    step.attempt, step.effect_key
                ),
            );
        }
        if finish.outcome.is_ok() && matches!(step.state, StepState::Retrying | StepState::Unknown)
        {
            return reject(
                Reason::WrongState,
                format!(
                    "step {name:?} is {}; begin it before finishing it",
                    step.state
                ),
            );
        }
        self.commit_directory(id, finish.directory);
        if step.state != StepState::Running {
            self.settle(&mut step, finish);
            return Ok(CommandReply::Step(self.put_step(step)));
        }
        let outcome = bounded(&finish.outcome);
        let too_large = matches!(&outcome, Err(error) if error.code == Reason::TooLarge);
        if !too_large {
            self.commit_writes(id, finish)?;
        }
        self.change_outside_work(&step, &finish.outside_work)?;
        match outcome {
            // The error is probably a held model call's timeout. Prism's own pause must not repeat an effect.
            Err(error)
                if finish.retry
                    && !too_large
                    && step.on_crash == OnCrash::Park
                    && self.awaits_model_limit(id) =>
            {
                step.used_attempts = step.max_attempts;
                self.fail_attempt(&mut step, error, None);
            }
            Err(error) if finish.retry && !too_large => {
                self.retry_later(&mut step, error);
                self.delay_retry(&mut step, finish.retry_after);
            }
            outcome => self.conclude(&mut step, outcome),
        }
        self.forget_lost_ticket(&step);
        self.charge(id, finish.usage);
        self.mark_progress(id);
        Ok(self.deliver(step))
    }

    fn commit_writes(&mut self, id: AgentId, finish: &FinishStep) -> Result<()> {
        let count = finish.set.len() + finish.send.len();
        if count > FINISH_WRITES_MAX {
            return reject(
                Reason::LimitReached,
                format!(
                    "finish has {count} key writes and messages; use at most {FINISH_WRITES_MAX}"
                ),
            );
        }
        let agent = self.table.existing(id);
        for write in &finish.set {
            let result = self.set_key(&agent.namespace, write)?;
            if !result.ok {
                return reject(
                    Reason::Conflict,
                    format!(
                        "key {:?} is at version {}, so nothing was recorded; read it and finish again",
                        write.key, result.version
                    ),
                );
            }
        }
        for message in &finish.send {
            self.send(&agent.namespace, Some(&agent.name), message)?;
        }
        Ok(())
    }

    pub fn fail_attempt(&mut self, step: &mut StepRecord, error: StepError, due: Option<TimeMs>) {
        if step.used_attempts < step.max_attempts {
            step.enter(StepState::Retrying);
            step.error = Some(Box::new(error));
            step.due = due;
        } else {
            self.conclude(step, Err(error));
            if !step.policy().raise {
                self.block(step, AgentReason::AttemptsExhausted);
            }
        }
    }

    /// Gives a step its outcome. The caller stores the step.
    pub fn conclude(&mut self, step: &mut StepRecord, outcome: Outcome) {
        self.wake(step);
        step.enter(StepState::Completed);
        step.error = None;
        match outcome {
            Ok(result) => step.result = Some(result),
            Err(error) => {
                step.state = StepState::Failed;
                step.error = Some(Box::new(error));
            }
        }
        step.undelivered = !step.kind.is_local();
        step.finished = Some(self.now);
        step.sequence = Some(self.next_sequence(step.agent));
    }

    pub fn end_wait(&mut self, mut step: StepRecord, outcome: Outcome) {
        self.conclude(&mut step, outcome);
        self.put_step(step);
    }

    /// Wakes the agent if its last run was suspended on this step.
    pub fn wake(&mut self, step: &mut StepRecord) {
        let agent = self.agent(step.agent);
        if std::mem::take(&mut step.awaited) == agent.fence && agent.phase == AgentPhase::Waiting {
            self.set_phase(step.agent, AgentPhase::Active, None);
        }
    }

    /// Withdraws the call or approval that a step no longer waits for.
    pub fn abandon_wait(&mut self, step: &mut StepRecord) {
        match step.wait.take().as_deref() {
            Some(StepWait::Call { to, message, .. }) => {
                self.remove(RecordKey::Message(*to, *message))
            }
            Some(StepWait::Approval { .. }) => {
                self.expire_approval(step);
            }
            _ => {}
        }
    }

    pub fn cancel_step(&mut self, mut step: StepRecord) {
        self.abandon_wait(&mut step);
        let error = StepError::new(Reason::Cancelled, "the agent finished or was cancelled");
        self.conclude(&mut step, Err(error));
        step.state = StepState::Cancelled;
        self.deliver(step);
    }

    pub fn job_step(&self, job: JobId) -> Option<StepRecord> {
        let step = self.table.job_step(job)?;
        self.step(step.agent, &step.name)
    }

    pub fn finish_job(&mut self, job: JobId, outcome: &Outcome<Payload>) {
        let Some(step) = self.job_step(job) else {
            return;
        };
        let id = step.agent;
        if step.state.is_finished() {
            self.put_step(StepRecord { wait: None, ..step });
        } else if outcome.is_err() && self.agent(id).job_want(step.cleanup) == JobWant::Cancel {
            self.cancel_step(step);
        } else {
            self.end_wait(step, bounded(outcome));
        }
        if self.agent(id).deleting {
            self.update(id, |agent| agent.cascade = true);
        }
    }
}
