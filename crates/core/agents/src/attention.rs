//! Finds the agents that wait for a person, without visiting the others.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{AgentId, Name};

use crate::{AgentReason, AgentRecord, AgentState, AgentTable, Text};

static NO_AGENTS: BTreeSet<AgentId> = BTreeSet::new();
static NO_STEPS: BTreeSet<(AgentId, Text)> = BTreeSet::new();

/// The agents of one namespace that wait for a person. See also [`AgentTable::newest_halted`].
#[derive(Clone, Copy, Debug)]
pub struct NamespaceAttention<'a> {
    /// The namespace.
    pub namespace: &'a Name,
    /// The number of all its agents.
    pub total: usize,
    /// The parked agents.
    pub parked: &'a BTreeSet<AgentId>,
    /// The steps that wait for an approval.
    pub approvals: &'a BTreeSet<(AgentId, Text)>,
}

impl AgentRecord {
    /// Whether the agent is paused until a limit on model calls is no longer spent.
    pub(crate) fn is_model_paused(&self) -> bool {
        self.model_limit.is_some() && self.is_halted()
    }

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
        let mut totals = BTreeMap::<&Name, usize>::new();
        let resident = (self.namespaces.iter()).map(|(name, entry)| (name, entry.agents.len()));
        let cold = self.cold.namespace_counts().map(|(name, n)| (name, *n));
        for (namespace, count) in resident.chain(cold) {
            *totals.entry(namespace).or_default() += count;
        }
        totals.into_iter().map(|(namespace, total)| {
            let entry = self.namespaces.get(namespace);
            NamespaceAttention {
                namespace,
                total,
                parked: entry.map_or(&NO_AGENTS, |it| &it.parked),
                approvals: entry.map_or(&NO_STEPS, |it| &it.approvals),
            }
        })
    }

    /// The agents that are paused for a limit on model calls. They are always resident.
    pub fn model_paused(&self) -> impl Iterator<Item = AgentId> {
        let halted = self.namespaces.values().flat_map(|entry| &entry.halted);
        halted
            .copied()
            .filter(|id| self.agents[id].is_model_paused())
    }
}
