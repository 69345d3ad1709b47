//! Finds the agents that wait for a person, without visiting the others.

use std::collections::BTreeSet;

use prism_types::{AgentId, Name};

use crate::{AgentReason, AgentRecord, AgentState, AgentTable, Text};

/// The agents of one namespace that wait for a person.
#[derive(Clone, Copy, Debug)]
pub struct NamespaceAttention<'a> {
    /// The namespace.
    pub namespace: &'a Name,
    /// The number of all its agents.
    pub total: usize,
    /// The parked agents.
    pub parked: &'a BTreeSet<AgentId>,
    /// The agents that have failed or reached their budget.
    pub halted: &'a BTreeSet<AgentId>,
    /// The steps that wait for an approval.
    pub approvals: &'a BTreeSet<(AgentId, Text)>,
}

impl AgentRecord {
    /// Whether the agent has failed or reached its budget. A child's failure goes to its parent.
    pub(crate) fn is_halted(&self) -> bool {
        match self.state() {
            AgentState::Failed => self.parent.is_none(),
            AgentState::Paused => self.pause == Some(AgentReason::BudgetReached),
            _ => false,
        }
    }
}

impl AgentTable {
    /// One entry for each namespace with agents or keys.
    pub fn attention(&self) -> impl Iterator<Item = NamespaceAttention<'_>> {
        self.namespaces
            .iter()
            .map(|(namespace, entry)| NamespaceAttention {
                namespace,
                total: entry.agents.len(),
                parked: &entry.parked,
                halted: &entry.halted,
                approvals: &entry.approvals,
            })
    }
}
