//! Work that a program has started outside Prism, such as a task on a remote agent.
//!
//! Only the program has the credentials to stop such work. Prism keeps the list, lets a cancelled
//! turn stop its share, and reports what is left.

use std::sync::Arc;

use prism_types::{AgentId, is_default};
use serde::{Deserialize, Serialize};

use crate::query::of_agent;
use crate::{AgentRecord, AgentTable, Text};

/// The most descriptions in one report, which has to fit into an error message.
const DESCRIPTIONS_SHOWN: usize = 3;

/// Outside work that the program has not reported as ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutsideWork {
    /// The agent.
    pub agent: AgentId,
    /// Unique in the agent.
    pub key: Text,
    /// Names the work for people.
    pub description: Text,
    /// What the program needs to stop the work.
    pub note: Text,
    /// The fiber of the step that last reported the work.
    pub fiber: Text,
    /// The [`AgentRecord::turn_ordinal`] of that step's turn, if it had one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub turn: Option<u64>,
}

/// A report about outside work, which commits with a step's outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutsideWorkChange {
    /// The work may be running from now on.
    Started {
        /// See [`OutsideWork::key`].
        key: Text,
        /// See [`OutsideWork::description`].
        description: Text,
        /// See [`OutsideWork::note`].
        note: Text,
    },
    /// The work with this key has finished or stopped.
    Ended(Text),
}

impl AgentRecord {
    /// Identifies the open turn. Unlike the turn's number, it is known while the journal is archived.
    pub fn turn_ordinal(&self) -> Option<u64> {
        let turns = self.turns.as_ref()?;
        turns.open.map(|_| turns.last + 1)
    }

    /// Whether the open turn has started this work.
    pub(crate) fn is_turn_work(&self, work: &OutsideWork) -> bool {
        work.turn.is_some() && work.turn == self.turn_ordinal()
    }
}

impl AgentTable {
    /// An agent's outside work, by key.
    pub fn outside_work(&self, agent: AgentId) -> impl Iterator<Item = &Arc<OutsideWork>> {
        of_agent(&self.home(agent).outside_work, agent)
    }
}

/// Extends the message about an agent's or a turn's end by the work that outlives it.
pub(crate) fn with_remaining_work(message: &str, work: &[Arc<OutsideWork>]) -> String {
    if work.is_empty() {
        return message.to_owned();
    }
    let shown = work.iter().take(DESCRIPTIONS_SHOWN);
    let list = Vec::from_iter(shown.map(|it| &*it.description)).join(", ");
    let more = match work.len().saturating_sub(DESCRIPTIONS_SHOWN) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!("{message}; this work was not stopped and may still run: {list}{more}")
}
