//! Removes finished agents by age, and with their namespace.

use std::collections::BTreeSet;

use prism_agents::limits::BATCH_WARMED_BYTES;
use prism_agents::{AgentChange, AgentCommand, RecordKey};
use prism_types::{AgentId, Millis, Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{AgentStateChange, State};

/// Changes after which a decision leaves the remaining agents to the next.
const CHANGES_MAX: usize = 5_000;

/// Applies the retention policy's `age`. Sub-agents are removed with their top-level agent.
pub(crate) fn expire(d: &mut ChangeBuilder<'_>, least: Millis) {
    let (state, now) = (d.state, d.now);
    let expired = (state.namespaces.0.keys())
        .filter(|name| state.agents.uses_namespace(name))
        .filter_map(|name| Some((name, state.limits(Some(name), now).age?.max(least))))
        .flat_map(|(name, age)| {
            let finished = state.agents.finished_in(name);
            finished.take_while(move |(at, _)| state.is_older(*at, age, now))
        })
        .map(|(_, id)| id);
    delete(d, expired);
}

/// Checks that all agents of a namespace have finished and stopped.
pub(crate) fn check_finished(state: &State, name: &Name) -> Result<(), Rejection> {
    let table = &state.agents;
    let resident = (table.resident())
        .find(|agent| agent.namespace == *name && (!agent.is_finished() || agent.run.is_some()));
    let classes = (table.cold_unfinished_in(name) > 0).then(|| table.cold_classes());
    let cold = (classes.into_iter().flatten())
        .filter(|(class, _)| class.namespace == *name && !class.state.is_finished())
        .filter_map(|(class, _)| Some(table.cold_members(&class).next()?.0));
    let oldest = cold.chain(resident.map(|agent| agent.id)).min();
    match oldest.and_then(|id| table.agent(id)) {
        Some(agent) => Err(Rejection::retryable(
            Reason::WrongState,
            format!(
                "namespace {name} still has the active agent {}; cancel it or wait for it to finish",
                agent.name
            ),
        )),
        None => Ok(()),
    }
}

/// Removes a bounded part of a namespace's agents and keys.
pub(crate) fn empty_namespace(d: &mut ChangeBuilder<'_>, name: &Name) {
    let table = &d.state.agents;
    let roots = table
        .agents_in(name, None)
        .filter(|agent| agent.parent.is_none() && !agent.deleting);
    delete(d, roots.map(|agent| agent.id));
    for key in table.keys(name, "").take(CHANGES_MAX) {
        let key = RecordKey::Key(name.clone(), key.key.clone());
        d.push(AgentStateChange::Table(AgentChange::Remove(key)));
    }
}

/// Deletes a batch of agents. The deletions do not see each other's changes, so one that overlaps an
/// earlier one is left for a later batch.
fn delete(d: &mut ChangeBuilder<'_>, agents: impl Iterator<Item = AgentId>) {
    let (mut touched, mut warmed_bytes) = (BTreeSet::new(), 0);
    for id in agents.take(CHANGES_MAX) {
        if d.changes.len() >= CHANGES_MAX || warmed_bytes >= BATCH_WARMED_BYTES {
            return;
        }
        let Ok(decision) = prism_agents::decide(&d.state.agents, &AgentCommand::Delete(id), d.now)
        else {
            continue;
        };
        let affected: BTreeSet<AgentId> = decision
            .changes
            .iter()
            .filter_map(|change| change.key()?.agent())
            .collect();
        if touched.is_disjoint(&affected) {
            let cold = affected
                .iter()
                .filter_map(|id| d.state.agents.cold_agent(*id));
            warmed_bytes += cold.map(|agent| agent.bytes()).sum::<u64>();
            touched.extend(affected);
            super::accept(d, decision);
        }
    }
}
