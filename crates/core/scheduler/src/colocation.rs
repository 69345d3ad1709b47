//! Chooses one node for all workloads of a `colocate` group.

use prism_state::State;
use prism_types::{Name, NodeId, Resources};

use crate::explain::lacking;
use crate::pool::{CandidateNode, PlacementNeeds, Pool};

/// The needs of all members, including those that still wait for a dependency.
struct GroupNeeds<'a> {
    members: Vec<(&'a Name, PlacementNeeds<'a>)>,
    total: Resources,
}

impl<'a> GroupNeeds<'a> {
    fn new(state: &'a State, namespace: &Name, group: &Name) -> Self {
        let (mut members, mut total) = (Vec::new(), Resources::default());
        for workload in state.colocated(namespace, group).filter(|w| !w.stopped) {
            let Some(spec) = state.workload_spec(workload.id) else {
                continue;
            };
            members.push((
                &workload.name,
                PlacementNeeds::of_instance(state, spec, None),
            ));
            // A one-shot releases its resources before its dependents start.
            if !workload.policy.one_shot {
                total = total.plus(&spec.requests, workload.replicas);
            }
        }
        Self { members, total }
    }

    /// Why the node could not run the group even if it were empty.
    fn misfit(&self, slot: &CandidateNode<'_>) -> Option<String> {
        let capacity = &slot.node.record().capacity;
        let too_small = |need: &Resources| {
            (!need.fits(capacity)).then(|| format!("has only {} in total", lacking(need, capacity)))
        };
        let of_member = self.members.iter().find_map(|(name, need)| {
            let why = need
                .infeasible_reason(slot.node, Some(&slot.view))
                .map(|why| why.message)
                .or_else(|| too_small(&need.limit))?;
            Some(format!("{why} (for {name})"))
        });
        of_member.or_else(|| too_small(&self.total))
    }

    /// Prefers nodes that fit the group now, then those that will once their tasks finish.
    fn best_node(&self, pool: &mut Pool<'_>) -> Option<NodeId> {
        let views = pool.views;
        let slots: Vec<usize> = views.keys().filter_map(|id| pool.load(*id)).collect();
        let ranks = slots
            .into_iter()
            .filter(|n| self.misfit(&pool.slots[*n]).is_none())
            .map(|n| {
                let slot = &pool.slots[n];
                let record = slot.node.record();
                let is_full = !self.total.fits(slot.free_for(None));
                let stays_full = is_full
                    && !pool
                        .state
                        .instances_on(slot.node)
                        .fold(self.total, |sum, i| sum.plus(&i.spec.requests, 1))
                        .fits(&record.capacity);
                let score = (pool.score(n, &self.total).total() * 1e9) as i64;
                (
                    stays_full,
                    is_full,
                    slot.view.utilization.is_busy(),
                    score,
                    record.id,
                )
            });
        ranks.min().map(|(.., node)| node)
    }
}

/// The node of a group in this round. `None` if no node can run all of its workloads.
pub(crate) fn group_node<'a>(
    pool: &mut Pool<'a>,
    namespace: &'a Name,
    group: &'a Name,
) -> Option<NodeId> {
    if let Some(known) = pool.group_nodes.get(&(namespace, group)) {
        return *known;
    }
    let state = pool.state;
    let node = state
        .colocation_node(namespace, group)
        .or_else(|| GroupNeeds::new(state, namespace, group).best_node(pool));
    pool.group_nodes.insert((namespace, group), node);
    node
}

/// Why none of the open nodes can run a whole group.
pub(crate) fn explain<'a>(
    pool: &mut Pool<'a>,
    namespace: &'a Name,
    group: &'a Name,
) -> Option<String> {
    if group_node(pool, namespace, group).is_some() {
        return None;
    }
    let largest = pool
        .slots
        .iter()
        .max_by_key(|slot| slot.node.record().capacity.memory)?;
    let why = GroupNeeds::new(pool.state, namespace, group).misfit(largest)?;
    Some(format!(
        "no node can run all workloads of the group {group} together: {} {why}",
        largest.node.record().name
    ))
}
