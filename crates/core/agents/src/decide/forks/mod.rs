//! Leaves fork points, and creates forks for operators and for programs.

mod adoption;
mod budget;
mod cleanup;
mod copy;
mod create;
mod points;
mod programs;
mod turn_forks;

use prism_types::{AgentId, is_default};

use super::Draft;
use crate::ForkLedger;

impl Draft<'_> {
    /// The agent must have used turns.
    fn update_ledger(&mut self, id: AgentId, edit: impl FnOnce(&mut ForkLedger)) {
        self.update_turns(id, |turns| {
            let mut ledger = turns.forks.take().unwrap_or_default();
            edit(&mut ledger);
            turns.forks = (!is_default(&ledger)).then_some(ledger);
        });
    }
}
