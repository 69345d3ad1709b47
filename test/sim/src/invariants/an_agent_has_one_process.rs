//! Invariant: the processes of an agent never overlap, and each has a higher fence than the last.

use std::collections::BTreeMap;

use prism_spec::AgentIdentity;
use prism_types::{AgentId, NodeId};

use super::CheckResult;
use crate::sim::Sim;
use crate::worker::Worker;

/// The fence and node of each agent's latest process.
#[derive(Debug, Default)]
pub struct LatestRuns(BTreeMap<AgentId, (u64, NodeId)>);

pub(crate) fn check_start(sim: &mut Sim, agent: &AgentIdentity, node: NodeId) {
    let Some((fence, last_node)) = sim.truth.agent_runs.0.insert(agent.id, (agent.fence, node))
    else {
        return;
    };
    if last_node != node {
        sim.sometimes("an agent moved to another node");
    }
    if agent.fence <= fence {
        let problem = format!(
            "{} started with fence {} after fence {fence}",
            agent.name, agent.fence
        );
        sim.check("an_agent_has_one_process", Err(problem));
    }
}

/// Ignores a process on a frozen node whose lease has expired: it is killed when the node wakes.
pub(crate) fn holds(sim: &Sim, workers: &[Worker]) -> CheckResult {
    let mut running = BTreeMap::new();
    for worker in workers {
        let is_frozen = sim
            .paused
            .get(&worker.addr())
            .is_some_and(|until| *until >= sim.now);
        for (id, process) in &worker.agents {
            let name = &process.program.identity.name;
            if worker.instances.host.running_spec(*id).is_some()
                && !(is_frozen && process.lease <= worker.clock.monotonic(sim.now))
                && let Some(other) = running.insert(name, worker.no)
            {
                return Err(format!("{name} runs on workers {other} and {}", worker.no));
            }
        }
    }
    Ok(())
}
