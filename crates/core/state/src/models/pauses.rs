//! Pauses agents whose limits on model calls are spent, and lets them continue afterwards.

use prism_agents::{AgentCommand, AgentRecord};
use prism_types::AgentId;

use super::limits::{LimitKind, ModelScope, scopes_of};
use super::messages::ScopeUsage;
use super::record::ModelAttribution;
use crate::State;
use crate::agents::decide::notify;
use crate::decide::draft::ChangeBuilder;

pub(super) fn pause(d: &mut ChangeBuilder<'_>, id: AgentId) {
    let state = d.state;
    let agent = state.agents.agent(id);
    if let Some(message) = agent.and_then(|it| state.spent_model_limit(it)) {
        notify(d, &AgentCommand::SetModelLimit(id, Some(message.into())));
    }
}

pub(super) fn lift(d: &mut ChangeBuilder<'_>, id: AgentId) {
    if d.state.can_leave_model_pause(id) {
        notify(d, &AgentCommand::SetModelLimit(id, None));
    }
}

impl State {
    /// The scopes for which this agent is paused. Those of its ancestors pause the ancestors.
    fn agent_scopes(&self, agent: &AgentRecord) -> Vec<ModelScope> {
        let (id, agent_type) = (agent.id.0, self.root_type(agent));
        let holder = self.agents.budget_holder(agent).map(|it| it.id.0);
        let works = Vec::from_iter([id].into_iter().chain(holder));
        scopes_of(&works, &agent.namespace, self.account_of(id), agent_type)
    }

    fn spent_model_limit(&self, agent: &AgentRecord) -> Option<String> {
        self.agent_scopes(agent).iter().find_map(|scope| {
            let (budget, spent) = self.scope_limits(scope)?;
            let kind = LimitKind::reached(budget, spent)?;
            let usage = ScopeUsage {
                state: self,
                scope,
                budget,
                spent,
            };
            Some(usage.spent_message(kind))
        })
    }

    /// The highest agent that a spent scope covers. The pause reaches its sub-agents and jobs.
    pub(super) fn agent_to_pause(
        &self,
        caller: &ModelAttribution,
        spent: &ModelScope,
    ) -> Option<&AgentRecord> {
        // The caller's lineage may end with the original of a fork, whose pause would not reach it.
        let mut ids = caller.lineage.iter();
        let nearest = ids.find_map(|id| self.agents.agent(AgentId(*id)))?;
        let lineage = Vec::from_iter(self.agent_lineage(nearest));
        (lineage.into_iter().rev())
            .find(|agent| !agent.is_ending() && self.agent_scopes(agent).contains(spent))
    }

    fn can_leave_model_pause(&self, id: AgentId) -> bool {
        self.agents.agent(id).is_some_and(|agent| {
            agent.model_limit.is_some() && self.spent_model_limit(agent).is_none()
        })
    }

    /// The agents that are paused for a limit on model calls that is no longer spent.
    pub fn agents_to_continue(&self) -> impl Iterator<Item = AgentId> {
        let halted = self.agents.model_paused();
        halted.filter(|id| self.can_leave_model_pause(*id))
    }
}
