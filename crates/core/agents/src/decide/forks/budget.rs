//! Shares one budget within a family of top-level agents.
//!
//! The oldest member has the budget and the total usage. The others pause when they next charge
//! usage or begin a step, so that spending the budget wakes no sleeping fork.

use prism_types::AgentId;

use crate::decide::Draft;
use crate::{AgentReason, AgentRecord, Usage};

impl AgentRecord {
    /// Adds the usage of another member, which is no part of this agent's open turn.
    fn add_family_usage(&mut self, usage: Usage) {
        self.usage = self.usage.plus(usage);
        if let Some(open) = self.turns.as_mut().and_then(|it| it.open.as_mut()) {
            open.usage = open.usage.plus(usage);
        }
        if self.budget_reached().is_some() {
            self.pause.get_or_insert(AgentReason::BudgetReached);
        }
    }
}

impl Draft<'_> {
    fn oldest_member(&self, family: AgentId) -> Option<AgentId> {
        (self.table.family_members(family)).find(|id| !self.deleted.contains(id))
    }

    /// The agent whose record has the budget of this one: itself, unless it is a top-level fork.
    pub fn budget_owner(&self, id: AgentId) -> AgentId {
        let family = self.agent(id).joined_family();
        family.and_then(|it| self.oldest_member(it)).unwrap_or(id)
    }

    /// The top-level fork of this agent's tree, and the other agent that has its budget.
    fn fork_and_holder(&self, id: AgentId) -> Option<(AgentId, AgentId)> {
        let top = self.lineage(id).last()?.id;
        Some((top, self.budget_owner(top))).filter(|(top, holder)| top != holder)
    }

    /// The agent outside this one's tree whose budget also binds it.
    pub fn family_holder(&self, id: AgentId) -> Option<&AgentRecord> {
        Some(self.agent(self.fork_and_holder(id)?.1))
    }

    pub fn is_family_spent(&self, id: AgentId) -> bool {
        (self.family_holder(id)).is_some_and(|it| it.budget_reached().is_some())
    }

    pub fn charge_family(&mut self, id: AgentId, usage: Usage) {
        if let Some((_, holder)) = self.fork_and_holder(id) {
            self.update(holder, |it| it.add_family_usage(usage));
            self.pause_if_family_spent(id);
        }
    }

    /// Returns whether the agent must wait for a higher budget.
    pub fn pause_if_family_spent(&mut self, id: AgentId) -> bool {
        let spent = (self.fork_and_holder(id)).filter(|_| self.is_family_spent(id));
        let Some((top, _)) = spent else {
            return false;
        };
        self.update(top, |it| {
            it.pause.get_or_insert(AgentReason::BudgetReached);
        });
        self.agent(top).is_paused() && !self.agent(id).is_ending()
    }

    /// Ends the pauses that the family's budget caused, once `holder` has a higher one.
    pub fn continue_family(&mut self, holder: AgentId) {
        let (table, agent) = (self.table, self.agent(holder));
        if agent.parent.is_some() {
            return;
        }
        for id in table.family_members(agent.family()) {
            let member = self.agent(id);
            if member.pause == Some(AgentReason::BudgetReached) && member.model_limit.is_none() {
                self.update(id, |it| it.pause = None);
            }
        }
    }

    /// Marks an agent as deleted. If it had its family's budget, the next member takes that over.
    pub fn delete_member(&mut self, id: AgentId) {
        let agent = self.agent(id);
        let is_holder = agent.parent.is_none() && self.budget_owner(id) == id;
        let (family, budget, total) = (agent.family(), agent.budget.clone(), agent.usage);
        self.deleted.insert(id);
        if is_holder && let Some(heir) = self.oldest_member(family) {
            self.update(heir, |heir| {
                heir.budget = budget;
                heir.add_family_usage(total.minus(heir.usage));
            });
        }
    }
}
