//! Checks an agent's outside effects against its messages, journal and directory.
//!
//! An interrupted step may repeat its effect, so counting effects proves nothing. Instead, each effect
//! returns a new receipt, which the next step confirms. A turn with two confirmed receipts ran a
//! completed step again.

use std::collections::{BTreeMap, BTreeSet};

/// The number of turns that an agent completed, and the sum of their receipts.
pub type Totals = [u64; 2];

/// The requests that the outside service received from one agent.
#[derive(Debug, Default)]
pub struct EffectLog {
    /// The turn and message of each effect. Its index is its receipt.
    effects: Vec<(u64, u64)>,
    /// The confirmed receipts of each turn.
    confirmed: BTreeMap<u64, BTreeSet<u64>>,
}

/// A broken guarantee of a durable agent.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentViolation {
    /// A message was lost, repeated or reordered. Holds the turn and the message.
    #[error("turn {0} handled message {1}")]
    WrongMessage(u64, u64),
    /// No effect was confirmed for this acknowledged message.
    #[error("message {0} was never handled")]
    Unhandled(u64),
    /// The completed step of this turn ran again.
    #[error("the completed step of turn {0} ran again")]
    Repeated(u64),
    /// The journal or directory disagrees with the effects. Holds its name, its totals and the expected ones.
    #[error("the {0} has the totals {1:?} instead of {2:?}")]
    WrongTotals(&'static str, Totals, Totals),
}

impl EffectLog {
    /// Records an effect and returns its receipt.
    pub fn act(&mut self, turn: u64, message: u64) -> u64 {
        self.effects.push((turn, message));
        self.effects.len() as u64 - 1
    }

    /// Records that a turn continued with this receipt.
    pub fn confirm(&mut self, turn: u64, receipt: u64) {
        self.confirmed.entry(turn).or_default().insert(receipt);
    }

    /// Checks that the messages `0..sent` were each handled once, in order.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(
        &self,
        sent: u64,
        journal: Totals,
        directory: Totals,
    ) -> Result<(), AgentViolation> {
        if let Some(&(turn, message)) = self.effects.iter().find(|(turn, message)| turn != message)
        {
            return Err(AgentViolation::WrongMessage(turn, message));
        }
        let mut expected = [sent, 0];
        for turn in 0..sent {
            let Some(receipts) = self.confirmed.get(&turn) else {
                return Err(AgentViolation::Unhandled(turn));
            };
            if receipts.len() > 1 {
                return Err(AgentViolation::Repeated(turn));
            }
            expected[1] += receipts.iter().sum::<u64>();
        }
        for (name, totals) in [("journal", journal), ("directory", directory)] {
            if totals != expected {
                return Err(AgentViolation::WrongTotals(name, totals, expected));
            }
        }
        Ok(())
    }
}
