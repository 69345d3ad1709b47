//! Lets a program continue from one of its forks, unless that would lose its own work.
//!
//! Saves are never refused or dropped for an adoption. The adoption is refused instead: at `adopt`,
//! where the program can handle the error, and again in the commit that ends the turn.

use std::sync::Arc;

use prism_types::{AgentId, Reason, Rejection};

use crate::decide::{Draft, Result, reject};
use crate::{
    AgentName, AgentRecord, BeginStep, BlobRef, ForkAdoption, NewStash, Payload, Record, RecordKey,
    StashRecord, StepKind, StepRecord,
};

impl Draft<'_> {
    /// Chooses the fork that the agent continues from, if the open turn succeeds.
    pub fn adopt(
        &mut self,
        step: &StepRecord,
        name: &AgentName,
        state: bool,
        overwrites_files: bool,
    ) -> Result<()> {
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
        if !overwrites_files {
            check_unchanged(agent, fork)?;
            self.check_no_writer(step)?;
        }
        let adoption = ForkAdoption {
            fork: fork.id,
            state,
            overwrites_files,
        };
        self.update_ledger(step.agent, |it| it.adoption = Some(adoption));
        Ok(())
    }

    /// A step that contains `adopt` cannot end before it, so the end of the turn checks its writes.
    fn check_no_writer(&self, adopt: &StepRecord) -> Result<()> {
        let may_write = |step: &StepRecord| {
            step.kind.is_local()
                && !step.state.is_finished()
                && step.writes != Some(false)
                && !adopt.name.starts_with(&format!("{}/", step.name))
        };
        let Some(writer) = self.open_steps(adopt.agent).into_iter().find(may_write) else {
            return Ok(());
        };
        let message = format!(
            "step {:?} may still write files, which the fork's would replace; wait for it before `adopt`, or declare `writes: false`",
            writer.name
        );
        reject(Reason::AdoptionConflict, message)
    }

    /// The error for a new step that follows `adopt`, and would use the files that are about to go.
    pub fn refusal_after_adoption(
        &self,
        step: &StepRecord,
        begin: &BeginStep,
    ) -> Option<Rejection> {
        let remedy = match step.kind {
            StepKind::Fork => "fork in a later turn",
            kind if kind.is_local() && begin.writes != Some(false) => {
                "run it in the fork or in a later turn, or declare `writes: false` if it uses no files"
            }
            _ => return None,
        };
        let follows = step.turn != 0 && self.agent(step.agent).adoption().is_some();
        (follows && !begin.cleanup).then(|| {
            let message = format!(
                "step {:?} cannot follow `adopt`, because the fork's files arrive only when the turn ends; {remedy}",
                step.name
            );
            Rejection::new(Reason::AdoptionConflict, message)
        })
    }

    /// See [`crate::FileReport::Unchanged`].
    pub fn expect_unchanged(&mut self, id: AgentId, committed: Option<BlobRef>, version: BlobRef) {
        let agent = self.agent(id);
        if agent.has_turn_forks() && agent.directory == committed {
            self.update_ledger(id, |it| it.unchanged_directory = Some(version));
        }
    }

    /// Keeps the forks adoptable across a save that changes no file. Must precede its commit.
    pub fn rebase_forks(&mut self, id: AgentId, version: BlobRef) {
        let agent = self.agent(id);
        let Some(unchanged) = agent.fork_ledger().and_then(|it| it.unchanged_directory) else {
            return;
        };
        let committed = agent.directory;
        self.update_ledger(id, |it| it.unchanged_directory = None);
        if unchanged != version {
            return;
        }
        for fork in self.turn_forks(id) {
            if self.agent(fork).base_directory() == committed {
                self.update_ledger(fork, |it| it.base_directory = Some(version));
            }
        }
    }

    /// Takes the fork's files and state, and stops the process, which still has the old ones.
    pub(super) fn continue_from(
        &mut self,
        id: AgentId,
        stash: &NewStash,
        adoption: ForkAdoption,
    ) -> Result<()> {
        let (table, agent, fiber) = (self.table, self.agent(id), &stash.fiber);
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
        if adoption.state && stash.changed_state {
            let message = format!(
                "agent {} has changed its state in this turn, and adopting the state of {} would lose the change; make it in the fork, or pass `state: false`",
                agent.name, fork.name
            );
            return reject(Reason::AdoptionConflict, message);
        }
        // A save may have followed `adopt`, or come with the end of the turn.
        if !adoption.overwrites_files {
            check_unchanged(agent, fork)?;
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

fn check_unchanged(agent: &AgentRecord, fork: &AgentRecord) -> Result<()> {
    if agent.directory == fork.base_directory() {
        return Ok(());
    }
    let message = format!(
        "agent {} has changed its files since it created {}, and adopting that fork would lose the changes; make them before `fork` or in the fork, or pass `overwrite_files` to discard them",
        agent.name, fork.name
    );
    reject(Reason::AdoptionConflict, message)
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
