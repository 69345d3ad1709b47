//! Invariant: a controller stops a healthy replica only if another serves its slot, or if no more
//! than `max_unavailable` slots are then out of service. Health is judged by the nodes' reports,
//! because no leader can know of a failure that is still unreported.

use std::collections::BTreeSet;

use prism_spec::UpdateOrder;
use prism_state::{Change, InstanceChange, InstanceRecord, Node, State, WorkloadRecord};
use prism_types::{DesiredState, Health, InstanceRole, InstanceState, NodeState};

use super::CheckResult;
use crate::sim::Sim;

/// Checks the changes of one controller command before they are applied.
pub fn check(sim: &mut Sim, state: &State, changes: &[Change]) {
    for change in changes {
        if let Change::Instance(InstanceChange::Put(new)) = change
            && !serves(new)
            && let Some(old) = state.instance(new.id).filter(|old| serves(old))
            && let Some(workload) = state.workload_of(old).filter(|w| !w.stopped && !w.deleting)
        {
            let held = check_stop(sim, state, workload, old);
            sim.check("rollouts_respect_max_unavailable", held);
        }
    }
}

fn serves(instance: &InstanceRecord) -> bool {
    instance.role == InstanceRole::Replica
        && instance.desired == DesiredState::Running
        && instance.state == InstanceState::Running
        && matches!(instance.health, Health::Healthy | Health::Unchecked)
        && !instance.disconnected
}

fn slot_of(instance: &InstanceRecord) -> Option<u32> {
    Some(instance.parent.replica()?.slot)
}

fn check_stop(
    sim: &mut Sim,
    state: &State,
    workload: &WorkloadRecord,
    victim: &InstanceRecord,
) -> CheckResult {
    let slots: BTreeSet<u32> = match workload.policy.per_node {
        true => state
            .nodes()
            .map(Node::record)
            .filter(|node| node.state == NodeState::Healthy && node.drain.is_none())
            .map(|node| node.no.0)
            .collect(),
        false => (0..workload.replicas).collect(),
    };
    let Some(slot) = slot_of(victim).filter(|slot| slots.contains(slot)) else {
        return Ok(());
    };
    let served: BTreeSet<u32> = state
        .instances_of(workload.id)
        .filter(|i| i.id != victim.id && serves(i))
        .filter_map(slot_of)
        .collect();
    if served.contains(&slot) {
        sim.sometimes("a ready replica stopped after its replacement was ready");
        return Ok(());
    }
    let unavailable = slots.difference(&served).count();
    let limit = limit(state, workload, victim, slots.len());
    if unavailable == limit {
        sim.sometimes("a ready replica stopped at the limit of max_unavailable");
    }
    match unavailable <= limit {
        true => Ok(()),
        false => Err(format!(
            "stopping {} leaves only {served:?} of slots {slots:?} in service, but the limit is {limit}: {workload:?}",
            victim.id
        )),
    }
}

/// The stated limit, or the documented default.
fn limit(state: &State, workload: &WorkloadRecord, victim: &InstanceRecord, slots: usize) -> usize {
    let update = &workload.policy.update;
    let has_volume = !victim.spec.attached.volumes.is_empty();
    let stops_first = has_volume
        || !victim.spec.resolved.image_config.volumes.is_empty()
        || update.max_surge == 0
        || update.order == Some(UpdateOrder::StopFirst);
    let surge_waits = state
        .instances_of(workload.id)
        .any(|i| i.state == InstanceState::Pending && slot_of(i) == slot_of(victim));
    match update.max_unavailable {
        Some(stated) => stated as usize,
        None if has_volume && !workload.policy.per_node => slots,
        None => usize::from(stops_first || (surge_waits && slots > 1)),
    }
}
