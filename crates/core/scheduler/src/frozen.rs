//! Chooses the frozen processes of agents that must stop so that pending work can start.

use std::collections::BTreeMap;

use prism_state::{InstanceRecord, Plan, State};
use prism_types::{AgentId, InstanceId, Name, NodeId, Resources};

/// The resources that a plan needs beyond the free capacity of each node and the remaining quota of each namespace.
#[derive(Default)]
struct Shortfall<'a> {
    nodes: BTreeMap<NodeId, Resources>,
    quotas: BTreeMap<&'a Name, Resources>,
}

impl<'a> Shortfall<'a> {
    fn of(state: &'a State, plan: &Plan) -> Self {
        let mut needs = Self::default();
        let mut add = |node, namespace: &'a Name, reserved: Resources, charged: Resources| {
            let on_node = needs.nodes.entry(node).or_default();
            *on_node = on_node.plus(&reserved, 1);
            let in_namespace = needs.quotas.entry(namespace).or_default();
            *in_namespace = in_namespace.plus(&charged, 1);
        };
        for (id, node) in &plan.instances {
            let Some((instance, host)) = state.instance(*id).zip(state.node(*node)) else {
                continue;
            };
            let spec = &*instance.spec;
            let (reserved, charged) = match state.released_by(instance) {
                Some(released) => (released, Resources::default()),
                None => (host.record().reservation(spec), spec.charged()),
            };
            add(*node, &spec.namespace, reserved, charged);
        }
        for placement in &plan.placements {
            if let Some((job, node)) = state.job(placement.job).zip(state.node(placement.node)) {
                let held = node.slots().get(&placement.job).copied().unwrap_or(0);
                let slots = placement.slots.saturating_sub(held);
                let added = Resources::default().plus(job.task_resources(), slots);
                add(placement.node, &job.spec().namespace, added, added);
            }
        }
        for (id, need) in &mut needs.nodes {
            let free = state.node(*id).map_or(*need, prism_state::Node::free);
            *need = need.minus(&free, 1);
        }
        for (name, need) in &mut needs.quotas {
            let headroom = state
                .namespace(name)
                .map(|record| record.quota.headroom(&state.usage(name)).resources);
            *need = need.minus(&headroom.unwrap_or(*need), 1);
        }
        needs
    }

    /// Counts the run as stopped, and returns whether that reduces the shortfall.
    fn release(&mut self, run: &InstanceRecord) -> bool {
        let reduce = |need: Option<&mut Resources>, by: Resources| {
            need.is_some_and(|need| {
                let before = *need;
                *need = before.minus(&by, 1);
                *need != before
            })
        };
        let on_node = run.node.and_then(|node| self.nodes.get_mut(&node));
        let frees_capacity = reduce(on_node, run.spec.reserves());
        let frees_quota = reduce(self.quotas.get_mut(&run.spec.namespace), run.spec.charged());
        frees_capacity || frees_quota
    }
}

/// The frozen runs to stop so that `plan`, which was made [without them](State::without_frozen_runs),
/// fits. Those that have been idle longest go first.
pub fn frozen_evictions(state: &State, plan: &Plan) -> Vec<(AgentId, InstanceId)> {
    if !plan.has_placements() {
        return Vec::new();
    }
    let mut shortfall = Shortfall::of(state, plan);
    let (stopping, kept): (Vec<_>, Vec<_>) = state
        .frozen_runs()
        .partition(|(agent, _)| agent.run.as_ref().is_some_and(|run| run.stopping));
    for (_, run) in stopping {
        shortfall.release(run);
    }
    kept.into_iter()
        .filter(|(_, run)| shortfall.release(run))
        .map(|(agent, run)| (agent.id, run.id))
        .collect()
}
