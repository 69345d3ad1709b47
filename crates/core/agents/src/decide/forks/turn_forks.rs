//! Lets a program fork itself during a turn, and continue from one of the forks.
//!
//! Such a fork is a sub-agent, so it shares its parent's budget, rights and pauses. It lasts for one turn.

use std::sync::Arc;

use prism_types::{AgentId, Name, Reason};

use super::copy::check_obstacle;
use crate::decide::{Draft, Result, check_limit, reject};
use crate::limits::TURN_FORKS_MAX;
use crate::{
    AgentName, AgentReason, AgentRecord, Budget, Digest, ForkAdoption, NewChild, Payload, Record,
    RecordKey, StashRecord, StepRecord, StepWait, Text, TurnRecord,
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
        self.update_ledger(id, |it| (it.forked_turn, it.fork_count) = (turn, count + 1));
        if count == 0 {
            for earlier in self.turn_forks(id) {
                self.delete(earlier);
            }
        }
        Ok(full)
    }

    /// Chooses the fork that the agent continues from, if the open turn succeeds.
    pub fn adopt(&mut self, step: &StepRecord, name: &AgentName, state: bool) -> Result<()> {
        let agent = self.agent(step.agent);
        let fork = self.agent(self.find(&agent.namespace, name)?);
        if step.turn == 0 || fork.parent != Some(agent.id) || !fork.is_adoptable() {
            let message = format!(
                "agent {} can adopt only an active fork of its open turn, not {name}",
                agent.name
            );
            return reject(Reason::WrongState, message);
        }
        check_settled(fork)?;
        let fork = fork.id;
        self.update_ledger(step.agent, |it| {
            it.adoption = Some(ForkAdoption { fork, state });
        });
        Ok(())
    }

    /// Cancels the calls that the forks of the ending turn have not answered. They would stay open
    /// during those forks' cleanup, and an open step prevents further forks.
    pub fn withdraw_fork_calls(&mut self, id: AgentId) {
        let ledger = self.agent(id).fork_ledger();
        if ledger.is_none_or(|it| it.fork_count == 0) {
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
        fiber: &Text,
        turn: &TurnRecord,
    ) -> Result<()> {
        let adoption = self.agent(id).fork_ledger().and_then(|it| it.adoption);
        if let Some(adoption) = adoption.filter(|_| turn.outcome.is_ok()) {
            self.continue_from(id, fiber, adoption)?;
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
        });
        if has_forks {
            let message = "the turn that created this fork has ended";
            for fork in self.turn_forks(id) {
                self.cancel_because(fork, AgentReason::ParentFinished, message);
            }
        }
    }

    /// The committed sub-agents that are forks.
    fn turn_forks(&self, id: AgentId) -> Vec<AgentId> {
        let forks = self.table.children(id).filter(|it| it.fork.is_some());
        Vec::from_iter(forks.map(|it| it.id))
    }

    /// Takes the fork's files and state, and stops the process, which still has the old ones.
    fn continue_from(&mut self, id: AgentId, fiber: &Text, adoption: ForkAdoption) -> Result<()> {
        let (table, agent) = (self.table, self.agent(id));
        let fork = table.agent(adoption.fork).filter(|it| it.is_adoptable());
        let found = fork.and_then(|fork| Some((fork, table.stash(fork.id, fiber)?)));
        let Some((fork, theirs)) = found else {
            let message = "the adopted fork has finished or was deleted";
            return reject(Reason::WrongState, message);
        };
        check_settled(fork)?;
        if agent.counts.running_steps > 0 {
            let message = format!(
                "agent {} cannot adopt {} while a step is running; wait for the step first",
                agent.name, fork.name
            );
            return reject(Reason::WrongState, message);
        }
        if !adoption.state && agent.directory == fork.directory {
            return Ok(());
        }
        if adoption.state
            && let Some(Record::Stash(own)) = self.get(&RecordKey::Stash(id, fiber.clone()))
        {
            self.put(Record::Stash(Arc::new(StashRecord {
                state: theirs.state.clone(),
                changes: theirs.changes.clone(),
                ..Arc::unwrap_or_clone(own)
            })));
            let bytes = theirs.payloads().map(Payload::size).sum();
            self.update_turns(id, |turns| turns.state_bytes = bytes);
        }
        self.update(id, |agent| agent.directory = fork.directory);
        self.update_files(id, |files| files.bytes = fork.directory_bytes());
        let now = self.now;
        self.update_run(id, |run| {
            (run.replace, run.stopping, run.outdated) = (true, true, true);
            run.stop_by = Some(now);
        });
        Ok(())
    }
}

/// The turn's number keeps the name apart from those of earlier turns, whose forks may still exist.
fn fork_segment(turn: u64, name: &Name) -> Result<Name> {
    match format!("t{turn}-{name}").parse() {
        Ok(segment) => Ok(segment),
        Err(why) => reject(Reason::Invalid, format!("fork {name}: {why}")),
    }
}

/// Checks that a fork's state and files are those of the end of one of its own turns.
fn check_settled(fork: &AgentRecord) -> Result<()> {
    if fork.open_turn().is_none() && !fork.is_fork_before_turns() {
        return Ok(());
    }
    let message = format!(
        "fork {} cannot be adopted before it has finished its turn; wait for its reply",
        fork.name
    );
    reject(Reason::WrongState, message)
}
