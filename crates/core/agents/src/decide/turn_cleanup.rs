//! Lets a cancelled turn stop its outside work before it ends.
//!
//! The program sees the cancellation as that of its agent, in the present process or in a replay.
//! But the agent continues, so the program may do nothing except stop that work.

use std::sync::Arc;

use prism_types::{AgentId, Reason, Rejection};

use super::journal::fiber_prefix;
use super::{Draft, Result, reject};
use crate::{
    AgentRecord, CommandReply, OutsideWork, ProgramCall, StepRecord, StepState, TurnCleanup,
};

/// Whether a step is in the fiber of some of this work.
pub(super) fn belongs_to(work: &[Arc<OutsideWork>], step: &str) -> bool {
    work.iter()
        .any(|it| step.starts_with(&fiber_prefix(&it.fiber)))
}

impl AgentRecord {
    /// Whether the current run is the one that cleans up after a cancelled turn.
    pub(super) fn runs_turn_cleanup(&self) -> bool {
        matches!(self.turn_cleanup(), Some(TurnCleanup::Until(_)))
            && (self.run.as_ref()).is_some_and(|run| !(run.replace || run.stopping))
    }
}

impl Draft<'_> {
    pub fn set_turn_cleanup(&mut self, id: AgentId, cleanup: Option<TurnCleanup>) {
        self.update_turns(id, |turns| {
            if let Some(open) = &mut turns.open {
                open.cleanup = cleanup;
            }
        });
    }

    /// Whether the present process should clean up, given the turn's open steps. A running step would
    /// delay it, but a replay does not enter a step, so it cannot reach a call that waits inside one.
    pub fn can_clean_up_in_place(&self, id: AgentId, steps: &[StepRecord]) -> bool {
        let (agent, work) = (self.agent(id), self.turn_work(id));
        let Some(run) = agent.run.as_ref().filter(|it| it.stop_by.is_none()) else {
            return false;
        };
        let calls = Vec::from_iter(steps.iter().filter(|it| belongs_to(&work, &it.name)));
        let running = Vec::from_iter(steps.iter().filter(|it| it.state == StepState::Running));
        let encloses_call = |step: &&StepRecord| {
            let prefix = fiber_prefix(&step.name);
            calls.iter().any(|call| call.name.starts_with(&prefix))
        };
        let is_idle = running.is_empty() && run.ticket.is_none();
        !(work.is_empty() || run.replace) && (is_idle || running.iter().any(encloses_call))
    }

    /// Starts the grace period of a cleanup that was waiting for a process.
    pub fn begin_turn_cleanup(&mut self, id: AgentId) {
        let agent = self.agent(id);
        if agent.turn_cleanup() == Some(TurnCleanup::Pending) {
            let deadline = self.now.after(agent.grace);
            self.set_turn_cleanup(id, Some(TurnCleanup::Until(deadline)));
        }
    }

    /// Stops the process that cleans up. The turn then fails before the next run starts.
    pub fn end_turn_cleanup(&mut self, id: AgentId) {
        let now = self.now;
        if self.agent(id).turn_cleanup_deadline().is_some() {
            self.update_run(id, |run| (run.replace, run.stop_by) = (true, Some(now)));
        }
        self.set_turn_cleanup(id, None);
    }

    /// Whether a cleanup step may run. In a cancelled turn, it must concern the turn's outside work.
    pub fn allows_cleanup(&self, id: AgentId, step: &str) -> bool {
        !self.agent(id).has_cancelled_turn() || belongs_to(&self.turn_work(id), step)
    }

    /// Answers the calls of a cleanup that would change more than the cancelled turn's steps.
    pub fn intercept_in_turn_cleanup(&mut self, id: AgentId, call: &ProgramCall) -> Option<Result> {
        use ProgramCall as P;
        Some(match call {
            P::Complete { .. } | P::Fail { .. } => {
                self.end_turn_cleanup(id);
                let message = "the turn was cancelled; a new process serves the next message";
                Ok(CommandReply::Refused(Rejection::new(
                    Reason::Fenced,
                    message,
                )))
            }
            P::Stash(_) | P::Checkpoint(_) => reject(Reason::Cancelled, "the turn was cancelled"),
            P::Suspend { .. } | P::Freeze { .. } => Ok(CommandReply::Suspended(false)),
            // Other fibers unwind too, but the next run must find their steps as they were.
            P::CancelSteps(_) => Ok(CommandReply::Done),
            // The answer could show the turn's changes to the state.
            P::AnswerQuery(..) => Ok(CommandReply::Held),
            _ => return None,
        })
    }
}
