//! Invariant: after all faults heal, every agent completes and releases its process.

use prism_agents::AgentState;
use prism_state::State;

use super::CheckResult;
use crate::sim::Sim;

pub(crate) fn holds(sim: &Sim, state: &State) -> CheckResult {
    let table = state.agents();
    let unfinished = table
        .agents()
        .filter(|agent| agent.state() != AgentState::Completed || agent.run.is_some());
    let unfinished = Vec::from_iter(unfinished.map(|agent| {
        let instance = state.agent_instance(agent).map(|instance| instance.state);
        format!(
            "{} is {} with instance {instance:?}",
            agent.name,
            agent.state()
        )
    }));
    let (found, expected) = (table.agent_count(), sim.agents.scripts.len());
    if unfinished.is_empty() && found == expected {
        return Ok(());
    }
    Err(format!(
        "{found} of {expected} agents exist; unfinished: {}",
        unfinished.join(", ")
    ))
}

/// Checks the effects and directories of the finished agents.
pub(crate) fn check_results(sim: &mut Sim, state: &State) {
    sim.check(
        "effects_happen_once",
        sim.truth.effects.check_total(&sim.agents),
    );
    for agent in state.agents().agents() {
        let held = sim
            .truth
            .directories
            .check(agent.id, &sim.agents.directory(agent.directory));
        sim.check("directories_match_journals", held);
    }
}
