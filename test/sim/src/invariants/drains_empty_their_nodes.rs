//! Invariant: a cordoned node gets no new instance, and a drained node has no active one.

use prism_state::{Change, DrainStage, InstanceChange, State};
use prism_types::DesiredState;

use super::CheckResult;
use crate::sim::Sim;

/// Checks the changes of one command before they are applied.
pub fn before(sim: &mut Sim, state: &State, changes: &[Change]) -> CheckResult {
    for change in changes {
        let Change::Instance(InstanceChange::Put(new)) = change else {
            continue;
        };
        let node = new.node.and_then(|id| state.node(id));
        let Some(node) = node.filter(|node| node.record().cordoned && !new.state.is_final()) else {
            continue;
        };
        let old = state
            .instance(new.id)
            .filter(|old| old.node == new.node && !old.state.is_final());
        let Some(old) = old else {
            return Err(format!(
                "{new:?} was placed on the cordoned node {}",
                node.record().name
            ));
        };
        if !old.is_ready() || !old.is_workload() {
            continue;
        }
        let is_replaced = || {
            state
                .instances()
                .any(|i| i.parent == old.parent && i.node != old.node && i.is_ready())
        };
        match new.desired {
            DesiredState::Deleted if is_replaced() => {
                sim.sometimes("a replica left a draining node")
            }
            DesiredState::Stopped if new.reason.is_some() && new.spec.has_node_data() => {
                sim.sometimes("a drain stopped a replica with data")
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the state after a command.
pub fn after(state: &State) -> CheckResult {
    for node in state.nodes() {
        if node
            .record()
            .drain
            .is_some_and(|drain| drain.phase == DrainStage::Done)
            && let Some(active) = state.instances_on(node).find(|i| !i.disconnected)
        {
            return Err(format!(
                "the drained node {} has {active:?}",
                node.record().name
            ));
        }
    }
    Ok(())
}
