//! Lets a program fork itself during a turn.
//!
//! Such a fork is a sub-agent, so it shares its parent's budget, rights and pauses. It lasts for one turn.

use prism_types::{AgentId, Name, Reason};

use super::copy::check_obstacle;
use crate::decide::{Draft, Result, check_limit, reject};
use crate::limits::TURN_FORKS_MAX;
use crate::{
    AgentName, AgentReason, Budget, Digest, NewChild, NewStash, StepRecord, StepWait, TurnRecord,
};

impl Draft<'_> {
    /// Creates a fork with the state from before the open turn, and the files of the last save.
    pub fn fork_self(
        &mut self,
        step: &StepRecord,
        name: &Name,
        budget: Budget,
        request: Digest,
    ) -> Result<AgentName> {
        let (table, id, turn) = (self.table, step.agent, step.turn);
        let parent = self.agent(id).clone();
        if turn == 0 || parent.external {
            let message = "only an agent that Prism runs can fork itself, and only inside a turn";
            return reject(Reason::WrongState, message);
        }
        let ledger = parent.fork_ledger().filter(|it| it.forked_turn == turn);
        let count = ledger.map_or(0, |it| it.fork_count);
        check_limit(count, TURN_FORKS_MAX, "forks in one turn", "use fewer")?;
        let child = NewChild {
            name: fork_segment(turn, name)?,
            entry: parent.entry.as_deref().cloned().unwrap_or_default(),
            input: parent.input.as_deref().cloned(),
            budget,
            methods: parent.methods.as_deref().cloned(),
        };
        let full = parent.name.child(&child.name)?;
        if table.named(&parent.namespace, &full).is_some() {
            let message = format!("agent {full} already exists; give each fork its own name");
            return reject(Reason::Conflict, message);
        }
        let point = self.capture_point(id, &self.turn_fiber(id), Some(turn));
        check_obstacle(&parent, &point, &format!("in turn {turn}"))?;
        self.spawn(id, &child, request, step.effect_key)?;
        let fork = self.child_id(step.effect_key);
        self.copy_point(fork, &parent, &point, false);
        self.warn_of_triggers(fork, &point);
        self.update_ledger(fork, |it| it.base_directory = point.directory);
        self.update_ledger(id, |it| (it.forked_turn, it.fork_count) = (turn, count + 1));
        if count == 0 {
            for earlier in self.turn_forks(id) {
                self.delete(earlier);
            }
        }
        Ok(full)
    }

    /// Cancels the calls that the forks of the ending turn have not answered. They would stay open
    /// during those forks' cleanup, and an open step prevents further forks.
    pub fn withdraw_fork_calls(&mut self, id: AgentId) {
        if !self.agent(id).has_turn_forks() {
            return;
        }
        let forks = self.turn_forks(id);
        for mut step in self.open_steps(id) {
            if matches!(step.wait.as_deref(), Some(StepWait::Call { to, .. }) if forks.contains(to))
            {
                self.withdraw(&mut step);
                self.put_step(step);
            }
        }
    }

    /// Applies the adoption of a turn that has just ended, and cancels the turn's forks.
    pub(super) fn end_turn_forks(
        &mut self,
        id: AgentId,
        stash: &NewStash,
        turn: &TurnRecord,
    ) -> Result<()> {
        if let Some(adoption) = self.agent(id).adoption().filter(|_| turn.outcome.is_ok()) {
            self.continue_from(id, stash, adoption)?;
        }
        self.cancel_turn_forks(id);
        Ok(())
    }

    /// Closes the open turn without a record. As in a failed turn, the agent adopts nothing.
    pub fn drop_turn(&mut self, id: AgentId) {
        self.withdraw_fork_calls(id);
        self.cancel_turn_forks(id);
        self.update_turns(id, |turns| turns.open = None);
    }

    fn cancel_turn_forks(&mut self, id: AgentId) {
        let Some(ledger) = self.agent(id).fork_ledger() else {
            return;
        };
        let has_forks = ledger.fork_count > 0;
        self.update_ledger(id, |it| {
            (it.forked_turn, it.fork_count, it.adoption) = (0, 0, None);
            it.unchanged_directory = None;
        });
        if has_forks {
            let message = "the turn that created this fork has ended";
            for fork in self.turn_forks(id) {
                self.cancel_because(fork, AgentReason::ParentFinished, message);
            }
        }
    }

    /// The committed sub-agents that are forks.
    pub(super) fn turn_forks(&self, id: AgentId) -> Vec<AgentId> {
        let forks = self.table.children(id).filter(|it| it.fork.is_some());
        Vec::from_iter(forks.map(|it| it.id))
    }
}

/// The turn's number keeps the name apart from those of earlier turns, whose forks may still exist.
fn fork_segment(turn: u64, name: &Name) -> Result<Name> {
    match format!("t{turn}-{name}").parse() {
        Ok(segment) => Ok(segment),
        Err(why) => reject(Reason::Invalid, format!("fork {name}: {why}")),
    }
}
