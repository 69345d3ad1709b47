//! Fails a turn that an operator has skipped, or that was cancelled.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::journal::{fiber_prefix, with_prefix};
use super::{Draft, Result, reject};
use crate::outside_work::with_remaining_work;
use crate::task_query::cancelled_error;
use crate::{
    MessageRecord, NewStash, OpenTurn, OutsideWork, Payload, StepError, StepRecord, StepState, Text,
};

impl Draft<'_> {
    /// Replaces the process, and marks the turn to fail then. Its steps may be archived until that time.
    pub fn skip_turn(&mut self, id: AgentId) -> Result<()> {
        let agent = self.agent(id);
        let Some(open) = agent.open_turn() else {
            let message = format!("agent {} has no turn in progress", agent.name);
            return reject(Reason::WrongState, message);
        };
        let skipped = true;
        self.update_turns(id, |turns| turns.open = Some(OpenTurn { skipped, ..open }));
        self.update_run(id, |run| run.replace = true);
        let prefix = fiber_prefix(&self.turn_fiber(id));
        let mut unread = Vec::new();
        for mut step in self.open_steps(id) {
            if step.name.starts_with(&prefix) && step.blocked.take().is_some() {
                unread.extend(self.abandon_step(step));
            }
        }
        self.return_messages(unread);
        self.unpark(id);
        Ok(())
    }

    pub fn turn_fiber(&self, id: AgentId) -> Text {
        let name = self.turn_receive(id).and_then(|name| name.rsplit_once('/'));
        name.map_or("", |(fiber, _)| fiber).into()
    }

    /// Whether the step belongs to a turn that an operator has skipped, and so needs no decision.
    pub fn is_in_skipped_turn(&self, step: &StepRecord) -> bool {
        let turn = self.agent(step.agent).open_turn();
        turn.is_some_and(|turn| turn.skipped)
            && step
                .name
                .starts_with(&fiber_prefix(&self.turn_fiber(step.agent)))
    }

    /// Returns the step's message if the program has not read it.
    pub fn abandon_step(&mut self, mut step: StepRecord) -> Option<Arc<MessageRecord>> {
        let unread = step.message().filter(|_| step.undelivered).cloned();
        self.end_skipped_step(&mut step);
        step.undelivered = false;
        self.put_step(step);
        unread
    }

    /// Ends a step of a skipped turn, unless it has finished. The caller stores the step.
    pub fn end_skipped_step(&mut self, step: &mut StepRecord) {
        if step.state.is_finished() {
            return;
        }
        if self.agent(step.agent).turn_cleanup().is_some() {
            // The program will read this outcome, and must unwind instead of handling a failure.
            self.end_early(step, cancelled_error(&[]));
            (step.state, step.undelivered) = (StepState::Cancelled, false);
        } else {
            self.end_early(step, self.skipped_error(step.agent, &[]));
        }
    }

    /// Fails a skipped turn with the state that it began with. The journal must be in memory.
    pub fn end_skipped_turn(&mut self, id: AgentId) {
        let Some(open) = self
            .agent(id)
            .open_turn()
            .filter(|it| it.skipped && it.cleanup.is_none())
        else {
            return;
        };
        let (table, fiber) = (self.table, self.turn_fiber(id));
        let old = table.stash(id, &fiber);
        let number = old.map_or(0, |stash| stash.number);
        let mut unread = Vec::new();
        for step in with_prefix(&table.home(id).steps, id, &fiber_prefix(&fiber)) {
            if self.turn_receive(id) == Some(&step.name) {
                // A turn can be cancelled before the program has read its message.
                let mut receive = StepRecord::clone(step);
                (receive.undelivered, receive.receiver) = (false, None);
                self.put_step(receive);
            } else if step.started >= open.started {
                // Actions that earlier turns started continue.
                unread.extend(self.abandon_step(StepRecord::clone(step)));
            }
        }
        let stash = NewStash {
            fiber,
            number: number + 1,
            state: old.map_or_else(|| Payload::of("{}"), |stash| stash.state.clone()),
            changes: old.map(|stash| stash.changes.clone()).unwrap_or_default(),
            request: 0,
            keep: Vec::new(),
            changed_state: false,
            turn: Some(Err(self.skipped_error(id, &self.turn_work(id)))),
            directory: None,
        };
        if self.stash(id, &stash).is_err() {
            self.drop_turn(id);
        }
        self.return_messages(unread);
    }

    fn skipped_error(&self, id: AgentId, work: &[Arc<OutsideWork>]) -> StepError {
        if self.agent(id).has_cancelled_turn() {
            return super::cancelled_turns::cancelled_turn_error(work);
        }
        let message = with_remaining_work("an operator skipped the turn", work);
        StepError::new(Reason::StepFailed, &message)
    }
}
