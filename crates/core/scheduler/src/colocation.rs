//! Chooses one node for all workloads of a `colocate` group.

use prism_state::State;
use prism_types::{Name, NodeId, Resources};

use crate::explain::lacking;
use crate::pool::{CandidateNode, CandidatePool, PlacementNeeds};

/// The combined requirements of a group's workloads, including those that still wait for a dependency.
struct GroupNeeds<'a> {
    workloads: Vec<(&'a Name, PlacementNeeds<'a>)>,
    total: Resources,
}

impl<'a> GroupNeeds<'a> {
    fn new(state: &'a State, namespace: &Name, group: &Name) -> Self {
        let (mut workloads, mut total) = (Vec::new(), Resources::default());
        for workload in state.colocated(namespace, group).filter(|w| !w.stopped) {
            let Some(spec) = state.workload_spec(workload.id) else {
                continue;
            };
            workloads.push((
                &workload.name,
                PlacementNeeds::of_instance(state, spec, None),
            ));
            // A one-shot releases its resources before its dependents start.
            if !workload.policy.one_shot {
                total = total.plus(&spec.requests, workload.replicas);
            }
        }
        Self { workloads, total }
    }

    /// Why the node could not run the group even if it were empty.
    fn infeasible_reason(&self, candidate: &CandidateNode<'_>) -> Option<String> {
        let capacity = &candidate.node.record().capacity;
        let too_small = |need: &Resources| {
            (!need.fits(capacity)).then(|| format!("has only {} in total", lacking(need, capacity)))
        };
        let workload_reason = self.workloads.iter().find_map(|(name, need)| {
            let why = need
                .infeasible_reason(candidate.node, Some(&candidate.view))
                .map(|why| why.message)
                .or_else(|| too_small(&need.limit))?;
            Some(format!("{why} (for {name})"))
        });
        workload_reason.or_else(|| too_small(&self.total))
    }

    /// Prefers nodes that fit the group now, then those that will once their tasks finish.
    fn best_node(&self, pool: &mut CandidatePool<'_>) -> Option<NodeId> {
        let views = pool.views;
        let indices: Vec<usize> = views.keys().filter_map(|id| pool.load(*id)).collect();
        let ranks = indices
            .into_iter()
            .filter(|n| self.infeasible_reason(&pool.nodes[*n]).is_none())
            .map(|n| {
                let candidate = &pool.nodes[n];
                let record = candidate.node.record();
                let is_full = !self.total.fits(candidate.free_for(None));
                let stays_full = is_full
                    && !pool
                        .state
                        .instances_on(candidate.node)
                        .fold(self.total, |sum, i| sum.plus(&i.spec.requests, 1))
                        .fits(&record.capacity);
                let score = (pool.score(n, &self.total).total() * 1e9) as i64;
                (
                    stays_full,
                    is_full,
                    candidate.view.utilization.is_busy(),
                    score,
                    record.id,
                )
            });
        ranks.min().map(|(.., node)| node)
    }
}

/// The node of a group in this round. `None` if no node can run all of its workloads.
pub(crate) fn group_node<'a>(
    pool: &mut CandidatePool<'a>,
    namespace: &'a Name,
    group: &'a Name,
) -> Option<NodeId> {
    if let Some(cached) = pool.group_nodes.get(&(namespace, group)) {
        return *cached;
    }
    let state = pool.state;
    let node = state
        .colocation_node(namespace, group)
        .or_else(|| GroupNeeds::new(state, namespace, group).best_node(pool));
    pool.group_nodes.insert((namespace, group), node);
    node
}

/// Explains why no schedulable node can run the whole group. Returns `None` if one can.
pub(crate) fn explain<'a>(
    pool: &mut CandidatePool<'a>,
    namespace: &'a Name,
    group: &'a Name,
) -> Option<String> {
    if group_node(pool, namespace, group).is_some() {
        return None;
    }
    let largest = pool
        .nodes
        .iter()
        .max_by_key(|candidate| candidate.node.record().capacity.memory)?;
    let why = GroupNeeds::new(pool.state, namespace, group).infeasible_reason(largest)?;
    Some(format!(
        "no node can run all workloads of the group {group} together: {} {why}",
        largest.node.record().name
    ))
}
