//! Collects agents from an index in pages, so that a rare match does not stall the leader.

use std::ops::ControlFlow;

use prism_agents::{AgentName, AgentRecord};
use prism_state::State;
use prism_types::AgentId;

use crate::app::App;

/// The agents that may match, in ID order. A name is present if the index has it.
pub(crate) type AgentCandidates<'s> = Box<dyn Iterator<Item = (AgentId, Option<AgentName>)> + 's>;

/// Converts an index that has names.
pub(crate) fn with_names<'s>(
    agents: impl Iterator<Item = (AgentId, AgentName)> + 's,
) -> AgentCandidates<'s> {
    Box::new(agents.map(|(id, name)| (id, Some(name))))
}

/// Selects agents, and converts each to an item.
pub(crate) trait AgentSelection: Sync {
    /// The result for one agent.
    type Item: Send;

    /// A superset of the selected agents that follow `after`.
    fn candidates<'s>(&'s self, state: &'s State, after: Option<AgentId>) -> AgentCandidates<'s>;

    /// Rules a candidate out before its record is read.
    fn may_match(&self, _id: AgentId, _name: &AgentName) -> bool {
        true
    }

    /// Returns `None` if the agent is not selected.
    fn item(&self, state: &State, agent: &AgentRecord) -> Option<Self::Item>;
}

/// The first `limit` selected agents that follow `after`.
pub(crate) async fn collect<S: AgentSelection>(
    app: &App,
    selection: &S,
    after: Option<AgentId>,
    limit: usize,
) -> Vec<S::Item> {
    collect_within(app, selection, after, limit, u64::MAX)
        .await
        .0
}

/// Like [`collect`], but examines at most `candidates_left` agents. If more remain, it also returns
/// the last one that it examined.
pub(crate) async fn collect_within<S: AgentSelection>(
    app: &App,
    selection: &S,
    mut after: Option<AgentId>,
    limit: usize,
    mut candidates_left: u64,
) -> (Vec<S::Item>, Option<AgentId>) {
    let mut items = Vec::new();
    let scan = app.control.scan(|state, budget| {
        for (id, name) in selection.candidates(state, after) {
            if candidates_left == 0 {
                return ControlFlow::Break(after);
            }
            (after, candidates_left) = (Some(id), candidates_left - 1);
            budget.count_entry();
            if name.is_none_or(|name| selection.may_match(id, &name)) {
                if !state.agents().is_resident(id) {
                    budget.count_record();
                }
                let agent = state.agents().agent(id);
                items.extend(agent.and_then(|agent| selection.item(state, agent)));
            }
            if items.len() >= limit {
                break;
            }
            if budget.is_spent() {
                return ControlFlow::Continue(());
            }
        }
        ControlFlow::Break(None)
    });
    let stopped_at = scan.await;
    (items, stopped_at)
}
