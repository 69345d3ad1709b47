//! Pauses, parks, upgrades, cancels and finishes agents.

use std::sync::Arc;

use prism_types::{AgentId, Reason, TimeMs};

use super::{Draft, Result, reject};
use crate::name::truncate;
use crate::outside_work::with_remaining_work;
use crate::{
    AgentCause, AgentPhase, AgentReason, OnCrash, PendingUpgrade, RunEnd, StepRecord, StepState,
    Text, Upgrade,
};

impl Draft<'_> {
    pub fn wrong_state<T>(&self, id: AgentId, action: &str) -> Result<T> {
        let agent = self.agent(id);
        reject(
            Reason::WrongState,
            format!(
                "agent {} is {} and cannot {action}",
                agent.name,
                agent.state()
            ),
        )
    }

    pub fn set_phase(&mut self, id: AgentId, phase: AgentPhase, mut cause: Option<AgentCause>) {
        if let (AgentPhase::Cancelled | AgentPhase::Failed, Some(cause)) = (phase, &mut cause) {
            cause.message = truncate(&with_remaining_work(&cause.message, &self.outside_work(id)));
        }
        self.update(id, |agent| {
            agent.phase = phase;
            agent.phase_cause = cause.map(Arc::new);
            agent.due = TimeMs(0);
        });
        let agent = self.agent(id);
        if agent.is_finished() && agent.external {
            self.end_run(id, &RunEnd::Lost);
        } else if agent.is_finished() || phase == AgentPhase::Parked {
            // The process may have seen an error, so even an immediate resume needs a new one.
            self.update_run(id, |run| run.replace = true);
        }
    }

    pub fn pause(&mut self, id: AgentId) -> Result<()> {
        if self.agent(id).is_ending() {
            return self.wrong_state(id, "be paused");
        }
        self.update(id, |agent| {
            // Unlike the pause for a model limit, this one must not end by itself.
            if agent.model_limit.take().is_some() {
                agent.pause = None;
            }
            agent.pause.get_or_insert(AgentReason::Requested);
        });
        Ok(())
    }

    pub fn park(&mut self, id: AgentId, cause: AgentCause) {
        if matches!(
            self.agent(id).phase,
            AgentPhase::Active | AgentPhase::Waiting
        ) {
            self.set_phase(id, AgentPhase::Parked, Some(cause));
        }
    }

    pub fn cannot_run(&mut self, id: AgentId, reason: AgentReason, message: &str) {
        let cause = AgentCause::new(reason, message);
        match self.agent(id).phase {
            AgentPhase::Cancelling => self.set_phase(id, AgentPhase::Cancelled, Some(cause)),
            _ => self.park(id, cause),
        }
    }

    /// Parks the agent until an operator decides about the step.
    pub fn block(&mut self, step: &mut StepRecord, reason: AgentReason) {
        if self.is_in_skipped_turn(step) {
            return self.end_skipped_step(step);
        }
        step.blocked = Some(reason);
        self.park(step.agent, blocked_cause(step, reason));
    }

    /// Marks the failed step that a resume retries: the named one, or else the last to finish.
    /// After a crash loop, a failure that the program handled is retried only on request.
    pub fn mark_for_retry(
        &mut self,
        id: AgentId,
        name: Option<&Text>,
        reason: AgentReason,
    ) -> Option<Text> {
        let last = || {
            self.table
                .steps(id)
                .max_by_key(|step| step.sequence)
                .map(|step| &step.name)
        };
        let mut step = self.step(id, name.or_else(last)?).filter(|step| {
            step.state == StepState::Failed || (name.is_some() && step.is_withdrawn())
        })?;
        if reason == AgentReason::CrashLoop && self.continued_after(&step) {
            step.blocked.get_or_insert(reason);
            return Some(self.put_step(step).name.clone());
        }
        self.waive_error_handling(&step);
        let cut_short = step.is_withdrawn() || step.failed_with(Reason::Timeout);
        let at_most_once = step.kind.is_local() && step.on_crash == OnCrash::Park;
        let may_have_worked =
            step.result.is_some() || (cut_short && at_most_once && step.attempt > 0);
        step.blocked.get_or_insert(match may_have_worked {
            true => AgentReason::UnknownOutcome,
            false => AgentReason::ProgramFailed,
        });
        Some(self.put_step(step).name.clone())
    }

    pub fn upgrade(&mut self, id: AgentId, upgrade: &Upgrade) -> Result<()> {
        self.check_resumable(id, "be upgraded")?;
        let agent = self.agent(id);
        let waits = agent.defers_upgrade() && agent.program != upgrade.program;
        let new = PendingUpgrade {
            program: upgrade.program,
            grace: upgrade.grace,
            methods: upgrade.methods.clone(),
        };
        let pending = (waits && !upgrade.interrupts_turn).then(|| Box::new(new.clone()));
        if pending.is_none() {
            self.replace_program(id, &new);
        }
        self.update(id, |agent| {
            if agent.parent.is_none() {
                agent.request = upgrade.request.short();
            }
            if let Some(turns) = &mut agent.turns {
                turns.upgrade = pending;
            }
        });
        Ok(())
    }

    pub fn replace_program(&mut self, id: AgentId, upgrade: &PendingUpgrade) {
        if self.agent(id).program != upgrade.program {
            self.keep_past_program(id);
            self.update_run(id, |run| run.replace = true);
            self.update_files(id, |files| files.warnings.clear());
            // The new program may use the recorded input. If it does not, it parks again.
            for mut step in self.open_steps(id) {
                step.blocked
                    .take_if(|reason| *reason == AgentReason::InputChanged);
                self.put_step(step);
            }
            self.update(id, |agent| {
                agent.epochs.current += 1;
                agent.skipped_steps = Box::default();
                if let Some(open) = agent.turns.as_mut().and_then(|it| it.open.as_mut()) {
                    open.inherited = true;
                }
                agent.failed_starts = 0;
                agent.due = TimeMs(0);
            });
        }
        self.update(id, |agent| {
            agent.program = upgrade.program;
            agent.grace = upgrade.grace;
            agent.methods = upgrade
                .methods
                .clone()
                .map(Box::new)
                .or(agent.methods.take());
        });
        // An upgrade also gives the agent a new owner.
        let reason = self
            .agent(id)
            .phase_cause
            .as_ref()
            .map(|cause| cause.reason);
        if reason == Some(AgentReason::Orphaned) {
            self.unpark(id);
        }
    }

    pub fn check_resumable(&self, id: AgentId, action: &str) -> Result<()> {
        let agent = self.agent(id);
        if agent.deleting {
            return reject(
                Reason::WrongState,
                format!("agent {} is being deleted and cannot {action}", agent.name),
            );
        }
        if agent.abandoned {
            return reject(
                Reason::WrongState,
                format!(
                    "agent {} was cancelled after it failed and cannot {action}",
                    agent.name
                ),
            );
        }
        if !agent.can_continue() {
            return self.wrong_state(id, action);
        }
        Ok(())
    }

    pub fn cancel(&mut self, id: AgentId, reason: AgentReason) {
        let message = match reason {
            AgentReason::ParentFinished => "the parent agent finished or was cancelled",
            _ => "cancelled by request",
        };
        self.cancel_because(id, reason, message);
    }

    pub fn cancel_because(&mut self, id: AgentId, reason: AgentReason, message: &str) {
        let agent = self.agent(id);
        if agent.phase == AgentPhase::Failed {
            return self.update(id, |agent| agent.abandoned = true);
        }
        if agent.is_ending() {
            return;
        }
        let cause = Some(AgentCause::new(reason, message));
        // An agent that never ran has nothing to clean up, and a parked one cannot replay.
        if agent.fence == 0 || agent.phase == AgentPhase::Parked || self.is_idle_fork(id) {
            return self.set_phase(id, AgentPhase::Cancelled, cause);
        }
        let deadline = self.now.after(agent.grace);
        self.set_phase(id, AgentPhase::Cancelling, cause);
        self.update(id, |agent| agent.due = deadline);
    }

    pub fn end_cleanup(&mut self, id: AgentId) {
        self.set_phase(id, AgentPhase::Cancelled, self.agent(id).cause());
    }

    pub fn delete(&mut self, id: AgentId) {
        self.cancel(id, AgentReason::Requested);
        self.update(id, |agent| agent.deleting = true);
    }
}

pub(super) fn blocked_cause(step: &StepRecord, reason: AgentReason) -> AgentCause {
    let name = &step.name;
    let message = match reason {
        AgentReason::UnknownOutcome if step.failed_with(Reason::Timeout) => {
            format!("step {name:?} timed out, but may have taken effect")
        }
        AgentReason::UnknownOutcome if step.is_withdrawn() => {
            format!("step {name:?} was cancelled, but may have taken effect")
        }
        AgentReason::UnknownOutcome if step.partly_saved => format!(
            "the process stopped during step {name:?}, and another step's save may include its partial writes; check them with `prismctl agent state`, and set `writes` to false on steps that do not write"
        ),
        AgentReason::UnknownOutcome => {
            format!("the process stopped during step {name:?}, so its outcome is unknown")
        }
        AgentReason::Restored => {
            format!("step {name:?} may have run after the restored backup was taken")
        }
        AgentReason::InputChanged => {
            format!("step {name:?} is already recorded with different input")
        }
        _ => format!(
            "step {name:?} failed on attempt {}: {}",
            step.attempt,
            step.error.as_ref().map_or("", |error| &error.message)
        ),
    };
    AgentCause {
        step: Some(name.clone()),
        ..AgentCause::new(reason, &message)
    }
}
