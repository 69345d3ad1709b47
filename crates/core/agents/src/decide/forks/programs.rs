//! Keeps replaced programs for as long as fork points need them.

use prism_types::AgentId;

use crate::decide::Draft;
use crate::limits::{FORK_PROGRAMS_KEPT, TURN_RETENTION};
use crate::{PastProgram, RecordKey};

impl Draft<'_> {
    /// Keeps the program that an upgrade is about to replace, if it has left a point.
    pub fn keep_past_program(&mut self, id: AgentId) {
        let agent = self.agent(id);
        let Some(turns) = agent.turns.as_deref() else {
            return;
        };
        let previous = agent.fork_ledger().and_then(|it| it.past_programs.last());
        let since = (previous.map(|it| it.last_turn)).or(agent.fork.as_ref().map(|it| it.turn));
        let has_points =
            turns.last > since.unwrap_or(0) && self.now.since(turns.last_finished) < TURN_RETENTION;
        if !has_points || agent.parent.is_some() || agent.membership.is_some() {
            return;
        }
        let past = PastProgram {
            last_turn: turns.last,
            version: agent.current_version(),
        };
        self.update_ledger(id, |ledger| {
            let all = &mut ledger.past_programs;
            all.retain(|it| it.version.program != past.version.program);
            all.push(past);
            all.drain(..all.len().saturating_sub(FORK_PROGRAMS_KEPT));
        });
    }

    /// Releases the programs that ended only turns before `turn`.
    pub(super) fn forget_programs_before(&mut self, id: AgentId, turn: u64) {
        if self.agent(id).fork_ledger().is_some() {
            self.update_ledger(id, |it| it.past_programs.retain(|it| it.last_turn >= turn));
        }
    }

    /// Removes a turn or an archive that ends with turn `last`, together with its points.
    pub fn expire_turns(&mut self, key: &RecordKey, last: u64) {
        self.remove(key.clone());
        if let Some(id) = key.agent() {
            self.forget_programs_before(id, last + 1);
        }
    }
}
