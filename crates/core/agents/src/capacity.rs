//! Warns of a journal or a state that is near its limit.

use std::collections::BTreeSet;

use prism_types::{AgentId, Name};

use crate::limits::{EXTRA_STEPS, PAYLOAD_MAX, STEPS_MAX};
use crate::{AgentRecord, AgentTable};

/// The share of a limit from which an agent has a warning.
const WARNING_PERCENT: u64 = 80;

impl AgentRecord {
    /// The steps in the journal, including archived ones.
    pub fn journal_steps(&self) -> u32 {
        self.counts.steps + self.counts.archived_steps
    }

    /// The number of steps at which the journal is full.
    pub fn steps_max(&self) -> u32 {
        STEPS_MAX + u32::from(self.journal_extensions) * EXTRA_STEPS
    }

    fn is_journal_filling(&self) -> bool {
        u64::from(self.journal_steps()) * 100 >= u64::from(STEPS_MAX) * WARNING_PERCENT
    }

    fn state_bytes(&self) -> u64 {
        self.turns.as_ref().map_or(0, |turns| turns.state_bytes)
    }

    pub(crate) fn is_filling(&self) -> bool {
        self.can_continue()
            && (self.is_journal_filling()
                || self.state_bytes() * 100 >= PAYLOAD_MAX * WARNING_PERCENT)
    }

    /// Describes the limit that the agent is about to reach, and the way out.
    pub fn capacity_warning(&self) -> Option<String> {
        self.is_filling().then(|| match self.is_journal_filling() {
            true => format!(
                "the journal has {} of at most {} steps; add a stash to the program's loop with `root_fiber`",
                self.journal_steps(),
                self.steps_max()
            ),
            false => format!(
                "the state has about {} of at most {} MiB; shorten the history or move it to the agent's directory",
                self.state_bytes() >> 20,
                PAYLOAD_MAX >> 20
            ),
        })
    }
}

impl AgentTable {
    /// The agents with a [`AgentRecord::capacity_warning`], in each namespace that has any.
    pub fn filling(&self) -> impl Iterator<Item = (&Name, &BTreeSet<AgentId>)> {
        let all = self.namespaces.iter();
        all.map(|(name, entry)| (name, &entry.filling))
            .filter(|(_, agents)| !agents.is_empty())
    }
}
