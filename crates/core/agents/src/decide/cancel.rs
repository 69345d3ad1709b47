//! Cancels steps and fibers for their program. Such a step is called withdrawn, to tell it from one
//! that was cancelled with its agent.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::finish::bounded;
use super::journal::with_prefix;
use super::program::check_step_count;
use super::{Draft, Result};
use crate::name::check_name;
use crate::{
    AgentChange, AgentPhase, BeginStep, CancelSteps, CommandReply, Digest, FinishStep,
    MessageRecord, OnCrash, StepAction, StepError, StepOptions, StepRecord, StepState, StepWait,
    Text,
};

impl Draft<'_> {
    pub fn cancel_steps(&mut self, id: AgentId, cancel: &CancelSteps) -> Result {
        cancel.check()?;
        // A parked program may be unwinding from an error that the operator will resolve.
        if self.agent(id).phase == AgentPhase::Parked {
            return Ok(CommandReply::Held);
        }
        let (before, mut unread) = (self.agent(id).sequence, Vec::new());
        for name in &cancel.steps {
            unread.extend(self.withdraw_tree(id, name, &format!("{name}/"))?);
        }
        if let Some(fiber) = &cancel.fiber {
            let prefix = Text::from(format!("{fiber}/"));
            unread.extend(self.withdraw_tree(id, &prefix, &prefix)?);
        }
        self.return_messages(unread);
        self.commit_directory(id, cancel.directory);
        if self.agent(id).sequence != before {
            self.charge(id, cancel.usage);
            self.mark_progress(id);
        }
        Ok(CommandReply::Done)
    }

    /// Withdraws a step and the unfinished work under `prefix`. Returns their messages.
    fn withdraw_tree(
        &mut self,
        id: AgentId,
        name: &Text,
        prefix: &str,
    ) -> Result<Vec<Arc<MessageRecord>>> {
        let mut unread = Vec::new();
        if self.step(id, name).is_some_and(|step| step.is_withdrawn()) {
            return Ok(unread);
        }
        for step in with_prefix(&self.table.home(id).steps, id, prefix) {
            let unused =
                !step.state.is_finished() || (step.undelivered && step.message().is_some());
            if unused
                && !step.cleanup
                && let Some(mut step) = self.step(id, &step.name)
            {
                unread.extend(self.withdraw(&mut step));
                self.put_step(step);
            }
        }
        let mut step = match self.step(id, name) {
            Some(step) => step,
            None => self.placeholder(id, name)?,
        };
        unread.extend(self.withdraw(&mut step));
        self.put_step(step);
        Ok(unread)
    }

    /// The record of a fiber, or of a step whose request has yet to arrive.
    fn placeholder(&self, id: AgentId, name: &Text) -> Result<StepRecord> {
        let begin = BeginStep {
            name: name.clone(),
            input: Digest::default(),
            preview: None,
            token: None,
            stash: None,
            replay: Default::default(),
            on_crash: OnCrash::Park,
            max_attempts: 1,
            cleanup: false,
            writes: None,
            options: StepOptions::default(),
            action: StepAction::Local,
        };
        let stash = self.check_stash_number(id, &begin, None)?;
        Ok(StepRecord {
            input: None,
            ..self.new_step(id, &begin, stash)?
        })
    }

    /// Cancels a step at the program's request. Returns the message that it held. The caller stores the
    /// step.
    pub fn withdraw(&mut self, step: &mut StepRecord) -> Option<Arc<MessageRecord>> {
        if step.state == StepState::Cancelled || step.blocked.is_some() {
            return None;
        }
        let message = step.message().cloned();
        let result = step.result.take().filter(|_| message.is_none());
        // Keep a finished step's rank, so that a replayed wait for several steps returns the same one.
        let rank = step.state.is_finished().then(|| Box::new(step.rank()));
        let unsettled = step.state == StepState::Running && step.attempt > 0;
        self.end_early(
            step,
            StepError::new(Reason::StepCancelled, "the program cancelled this step"),
        );
        step.state = StepState::Cancelled;
        step.undelivered = false;
        step.receiver = None;
        (step.result, step.rank, step.unsettled) = (result, rank, unsettled);
        message
    }

    /// Fails a step. It keeps its job, if any, until that has been cancelled and charged.
    pub fn end_early(&mut self, step: &mut StepRecord, error: StepError) {
        let job = step
            .wait
            .take_if(|wait| matches!(**wait, StepWait::Job { .. }));
        self.abandon_wait(step);
        self.conclude(step, Err(error));
        if job.is_some() {
            self.notices.push(AgentChange::Reconcile(step.agent));
        }
        step.wait = job;
    }

    /// Gives the stopping job of a dropped step its own record, which frees the step's name.
    pub fn keep_stopping_job(&mut self, step: &StepRecord, prefix: &str) {
        if let Some(job) = step.job() {
            let mut step = StepRecord {
                name: format!("{prefix}{job}").into(),
                ..step.clone()
            };
            self.withdraw(&mut step);
            self.put_step(step);
        }
    }

    /// Charges an attempt that outlived its cancellation, and keeps its result for people to see.
    pub fn settle(&mut self, step: &mut StepRecord, finish: &FinishStep) {
        if std::mem::take(&mut step.unsettled) {
            step.result = bounded(&finish.outcome).ok();
            self.charge(step.agent, finish.usage);
        }
    }
}

impl CancelSteps {
    /// Validates the names.
    pub fn check(&self) -> Result<()> {
        if !self.steps.is_empty() {
            check_step_count(&self.steps)?;
        }
        self.steps
            .iter()
            .try_for_each(|name| check_name("step name", name))?;
        self.fiber
            .iter()
            .try_for_each(|fiber| check_name("fiber", fiber))
    }
}
