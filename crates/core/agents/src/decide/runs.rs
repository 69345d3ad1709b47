//! Starts, stops and restarts an agent's process.

use prism_types::{AgentId, InstanceId, Millis, Reason, TimeMs};

use super::{Draft, Result};
use crate::limits::FAILED_STARTS_MAX;
use crate::{
    AgentCause, AgentPhase, AgentReason, AgentRecord, AgentRun, Backoff, CommandReply, OnCrash,
    ProcessWant, ReplayStage, RunEnd, StepError, StepRecord, StepState, Text,
};

/// The time that a program has to exit after it calls `complete` or `fail`.
const EXIT_GRACE: Millis = Millis(5_000);
/// The time that a person has to raise a limit on model calls before a waiting step parks.
const MODEL_LIMIT_GRACE: Millis = Millis(24 * 3_600_000);

/// Derives from the rest of the record whether and when the process must stop.
pub(super) fn plan_stop(agent: &mut AgentRecord, has_held_step: bool, now: TimeMs) {
    let keeps_frozen =
        agent.phase == AgentPhase::Waiting && agent.is_frozen() && !agent.is_paused();
    let needed = agent.needs_run() || keeps_frozen;
    let Some(run) = agent
        .run
        .as_mut()
        .filter(|run| run.instance.is_some() && !run.stopping)
    else {
        return;
    };
    if needed && !run.replace {
        run.stop_by = None;
        return;
    }
    let grace = match agent.phase {
        AgentPhase::Completed | AgentPhase::Failed => EXIT_GRACE,
        AgentPhase::Cancelled => Millis(0),
        // A step may be running on the ticket.
        _ if run.ticket.is_some() => agent.grace,
        _ if agent.counts.running_steps == agent.counts.overdue_steps => Millis(0),
        _ if has_held_step && !run.replace => agent.grace.max(MODEL_LIMIT_GRACE),
        _ => agent.grace,
    };
    let deadline = now
        .after(grace)
        .min(run.stop_by.unwrap_or(TimeMs(u64::MAX)));
    run.stop_by = Some(deadline);
    run.stopping = deadline <= now;
}

impl Draft<'_> {
    /// Whether a step that a stop would park may be waiting for a limit on model calls.
    pub fn has_held_step(&self, agent: &AgentRecord) -> bool {
        let would_park =
            |step: &StepRecord| step.state == StepState::Running && step.on_crash == OnCrash::Park;
        agent.is_paused()
            && agent.counts.running_steps > 0
            && self.awaits_model_limit(agent.id)
            && self.open_steps(agent.id).iter().any(would_park)
    }

    pub fn is_current(&self, id: AgentId, instance: InstanceId) -> bool {
        self.table
            .agent(id)
            .is_some_and(|agent| agent.instance() == Some(instance))
    }

    pub fn start_run(&mut self, id: AgentId, instance: InstanceId) -> Result {
        if !self.is_current(id, instance) {
            if !matches!(self.agent(id).process_want(self.now), ProcessWant::Start(_)) {
                return self.wrong_state(id, "start a process");
            }
            self.open_run(id, Some(instance));
        }
        Ok(CommandReply::Started(self.agent(id).fence))
    }

    pub fn open_run(&mut self, id: AgentId, instance: Option<InstanceId>) {
        // The journal may have been archived when a divergence was accepted.
        self.set_aside_waived_receives(id);
        self.begin_turn_cleanup(id);
        self.end_skipped_turn(id);
        self.update(id, |agent| {
            agent.fence += 1;
            agent.run = Some(Box::new(AgentRun {
                instance,
                replay: match agent.counts.steps {
                    0 => ReplayStage::Done,
                    _ => ReplayStage::Fresh,
                },
                ..AgentRun::default()
            }));
        });
    }

    pub fn mark_running(&mut self, id: AgentId) {
        let agent = self.agent(id);
        // The waits of a frozen process are repeated on its behalf.
        if agent.is_frozen() || agent.run.as_ref().is_none_or(|run| run.metered.is_some()) {
            return;
        }
        let now = self.now;
        self.update_run(id, |run| {
            run.metered = Some(now);
            run.frozen = None;
        });
        if self.agent(id).phase == AgentPhase::Active {
            self.set_phase(id, AgentPhase::Active, None);
        }
        self.meter(id);
    }

    pub fn mark_progress(&mut self, id: AgentId) {
        self.update_run(id, |run| run.progressed = true);
        self.update(id, |agent| agent.failed_starts = 0);
    }

    pub fn end_run(&mut self, id: AgentId, end: &RunEnd) {
        let Some(run) = self.agent(id).run.clone() else {
            return;
        };
        self.meter(id);
        self.update(id, |agent| {
            agent.run = None;
            agent.lost_ticket |= run.ticket.is_some();
        });
        let is_expendable = run.stopping || run.frozen.is_some();
        let end = if is_expendable { &RunEnd::Lost } else { end };
        if let (AgentPhase::Cancelling, RunEnd::Crashed(_)) = (self.agent(id).phase, end) {
            self.end_cleanup(id);
        }
        if matches!(end, RunEnd::Crashed(_)) && self.agent(id).turn_cleanup_deadline().is_some() {
            self.end_turn_cleanup(id);
        }
        self.interrupt_steps(id, end);
        if let (AgentPhase::Active, RunEnd::Crashed(message)) = (self.agent(id).phase, end) {
            self.restart(id, run.progressed, message);
        }
    }

    fn interrupt_steps(&mut self, id: AgentId, end: &RunEnd) {
        let cause = match end {
            RunEnd::Crashed(message) => format!("the process crashed: {message}"),
            RunEnd::Lost => "the process stopped during the step".to_owned(),
        };
        for step in self.open_steps(id) {
            self.interrupt_step(step, &cause);
        }
    }

    /// Treats a command step as crashed and replaces the run, which is the only way to discard the
    /// command's remaining processes and partial writes.
    pub fn interrupt_command(&mut self, id: AgentId, name: &Text, cause: &str) -> Result<()> {
        self.interrupt_step(self.require_step(id, name)?, cause);
        self.update_run(id, |run| run.replace = true);
        Ok(())
    }

    fn interrupt_step(&mut self, mut step: StepRecord, cause: &str) {
        if step.state != StepState::Running {
            return;
        }
        let error = StepError::new(Reason::Lost, cause);
        // A held model call never returns, so the step could not have finished.
        if self.awaits_model_limit(step.agent) {
            step.used_attempts = step.used_attempts.saturating_sub(1);
        }
        match step.on_crash {
            _ if step.overdue && !step.partly_saved => {
                let message = "the attempt timed out, so Prism ended its run";
                self.retry_later(&mut step, StepError::new(Reason::Timeout, message));
            }
            OnCrash::Retry if !step.partly_saved => self.fail_attempt(&mut step, error, None),
            OnCrash::Retry | OnCrash::Park => {
                step.enter(StepState::Unknown);
                step.error = Some(Box::new(error));
                self.block(&mut step, AgentReason::UnknownOutcome);
            }
        }
        self.put_step(step);
    }

    fn restart(&mut self, id: AgentId, progressed: bool, message: &str) {
        self.set_phase(
            id,
            AgentPhase::Active,
            Some(AgentCause::new(AgentReason::Crashed, message)),
        );
        if progressed {
            return;
        }
        let failures = self.agent(id).failed_starts + 1;
        let due = self.now.after(Backoff::default().delay(failures.into()));
        self.update(id, |agent| {
            agent.failed_starts = failures;
            agent.due = due;
        });
        if failures >= FAILED_STARTS_MAX {
            let message =
                format!("the process failed {failures} times without progress: {message}");
            let mut cause = AgentCause::new(AgentReason::CrashLoop, &message);
            cause.step = self.mark_for_retry(id, None, cause.reason);
            self.park(id, cause);
        }
    }
}
