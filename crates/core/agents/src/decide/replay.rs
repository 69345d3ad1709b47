//! Records the progress of replays, parks diverged runs and waives recorded steps.

use prism_types::{AgentId, Reason};

use super::{Draft, Result, reject};
use crate::replay::{enclosing_steps, label};
use crate::{
    AgentCause, AgentReason, BeginStep, Divergence, FileReport, ReplayMark, ReplayRule,
    ReplayUpdate, RunEnd, StepRecord,
};

impl Draft<'_> {
    pub fn update_replay(&mut self, id: AgentId, update: &ReplayUpdate) {
        match update {
            ReplayUpdate::Version(version) => self.update(id, |agent| {
                agent.epochs.current += u32::from(agent.epochs.version != *version);
                agent.epochs.version = *version;
            }),
            ReplayUpdate::Stage(stage) => {
                self.update_run(id, |run| run.replay = run.replay.max(*stage));
            }
            ReplayUpdate::Restart if self.agent(id).external => self.end_run(id, &RunEnd::Lost),
            ReplayUpdate::Restart => self.update_run(id, |run| run.replace = true),
            ReplayUpdate::Diverged(divergence) => self.stop_diverged(id, divergence),
        }
    }

    fn stop_diverged(&mut self, id: AgentId, divergence: &Divergence) {
        let (agent, mut cause) = (self.agent(id), diverged_cause(divergence));
        if !agent.is_fork_before_turns() || divergence.upgraded {
            return self.park(id, cause);
        }
        let is_turn_fork = agent.parent.is_some();
        let message = format!(
            "{}; a fork has its own name and key, so a constructor's steps must not depend on them",
            cause.message
        );
        cause.message = message.as_str().into();
        self.park(id, cause);
        // Every fork of the program would park in the same way, while its turn waits for them.
        if is_turn_fork {
            self.cancel_because(id, AgentReason::Diverged, &message);
        }
    }

    /// Warns that a new step ran during a replay, because it may replace a recorded one. Steps with the
    /// same label share one warning.
    pub fn warn_of_insertion(&mut self, id: AgentId, name: &str) {
        let agent = self.agent(id);
        if enclosing_steps(self.table, agent, name).next().is_some() {
            return;
        }
        let warning = format!(
            "the new step {:?} ran while recorded steps were still to be replayed; if it replaces \
             one of them, it may have repeated an effect",
            label(name.rsplit('/').next().unwrap_or(name))
        );
        self.report_files(id, &FileReport::Warnings(vec![warning.into()]));
    }

    /// Lets a diverged agent continue without replaying the steps recorded so far. It starts a new epoch
    /// instead of marking each step, because the steps may be archived.
    pub fn accept_divergence(&mut self, id: AgentId) -> Result<()> {
        let agent = self.agent(id);
        if agent
            .cause()
            .is_none_or(|cause| cause.reason != AgentReason::Diverged)
        {
            let message = format!("agent {} has no divergence to accept", agent.name);
            return reject(Reason::WrongState, message);
        }
        self.update(id, |agent| {
            agent.epochs.current += 1;
            agent.epochs.accepted = agent.epochs.current;
        });
        self.set_aside_waived_receives(id);
        Ok(())
    }

    /// Sets aside the `receive` steps from before an accepted divergence, whose messages the program may
    /// never read. They take messages again once the program requests them.
    pub fn set_aside_waived_receives(&mut self, id: AgentId) {
        let (table, epochs) = (self.table, self.agent(id).epochs);
        if epochs.accepted == 0 {
            return;
        }
        let mut unread = Vec::new();
        for step in table.steps(id) {
            let holds_messages = step.blocked.is_none()
                && !step.is_set_aside()
                && (step.is_open() || (step.undelivered && step.message().is_some()));
            if holds_messages && step.replay.is_waived(epochs) {
                unread.extend(self.set_aside_until_requested(step));
            }
        }
        self.return_messages(unread);
    }

    pub fn replay_mark(&self, id: AgentId, begin: &BeginStep) -> ReplayMark {
        ReplayMark {
            rule: match begin.replay.patch {
                Some(_) => ReplayRule::Skippable,
                None => begin.replay.rule,
            },
            epoch: self.agent(id).epochs.current,
        }
    }

    /// Gives a step a rule under which a replay need not request it.
    pub fn relax_step(&mut self, step: &StepRecord, rule: ReplayRule) {
        if let Some(mut step) = self.step(step.agent, &step.name)
            && step.replay.rule != ReplayRule::Skippable
        {
            step.replay.rule = rule;
            self.put_step(step);
        }
    }

    /// Whether the program began a step, which is still open, after it could see this failure.
    pub fn continued_after(&self, failed: &StepRecord) -> bool {
        !failed.undelivered
            && self.table.open_steps(failed.agent).any(|step| {
                Some(step.started) > failed.finished
                    && !are_parallel_items(&step.name, &failed.name)
            })
    }

    /// Waives the steps that may have handled a failure, since its retry may succeed.
    pub fn waive_error_handling(&mut self, failed: &StepRecord) {
        let table = self.table;
        for step in table.steps(failed.agent) {
            let later = Some(step.started) >= failed.finished
                && (step.sequence.is_none() || step.sequence > failed.sequence);
            if later && !are_parallel_items(&step.name, &failed.name) {
                self.relax_step(step, ReplayRule::Waived);
            }
        }
    }
}

/// Whether two steps are in different fibers with the same label.
fn are_parallel_items(left: &str, right: &str) -> bool {
    let (Some((left, _)), Some((right, _))) = (left.rsplit_once('/'), right.rsplit_once('/'))
    else {
        return false;
    };
    let mut pairs = left.split('/').zip(right.split('/'));
    pairs
        .find(|(a, b)| a != b)
        .is_some_and(|(a, b)| label(a) == label(b))
}

/// Describes a divergence. The message omits step inputs, because events and webhooks repeat it.
fn diverged_cause(divergence: &Divergence) -> AgentCause {
    let (recorded, requested) = (&divergence.recorded, &divergence.requested);
    let call = match &*requested.kind {
        "complete" => "tried to complete".to_owned(),
        "cancel_steps" => format!("tried to cancel step {:?}", requested.name),
        "stash" => format!("tried to stash fiber {:?}", requested.name),
        _ => format!("requested the new step {:?}", requested.name),
    };
    let message = match divergence.added {
        true => format!(
            "an upgrade added step {:?}, which would run for messages that were already handled",
            requested.name
        ),
        false => format!(
            "the replay diverged: the program {call} instead of replaying step {:?}",
            recorded.name
        ),
    };
    AgentCause {
        step: Some(recorded.name.clone()),
        divergence: Some(Box::new(divergence.clone())),
        ..AgentCause::new(AgentReason::Diverged, &message)
    }
}
