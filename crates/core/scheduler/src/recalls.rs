//! Recalls tasks queued on a node when another job needs the capacity or quota, the node keeps failing them, or another
//! node is free.

use std::cmp::Reverse;

use prism_state::{Job, State};
use prism_types::{JobId, NodeId, TaskState};

use crate::claims::Claimant;
use crate::pool::{CandidateNode, CandidatePool, PlacementNeeds};
use crate::share::JobAllocation;

/// Recalls other jobs' queued tasks from the nodes that `claimant` has claimed or is waiting on.
pub(crate) fn for_claims(
    state: &State,
    pool: &CandidatePool<'_>,
    claimant: JobId,
) -> Vec<(JobId, NodeId)> {
    let claimed = pool
        .nodes
        .iter()
        .filter(|s| s.claimed.or(s.awaited_by.map(Claimant::Job)) == Some(Claimant::Job(claimant)));
    claimed
        .flat_map(|slot| on_node(state, slot, |job| job.id() != claimant))
        .collect()
}

/// The selected jobs that have tasks waiting on a node.
pub(crate) fn on_node(
    state: &State,
    slot: &CandidateNode<'_>,
    selects: impl Fn(&Job) -> bool,
) -> Vec<(JobId, NodeId)> {
    let node = slot.node.record();
    let jobs = slot.node.slots().keys().filter_map(|id| state.job(*id));
    jobs.filter(|job| selects(job) && job.placed_on(node.no) > job.slots_on(node.no))
        .map(|job| (job.id(), node.id))
        .collect()
}

/// Recalls a job's queued tasks from nodes that are no longer eligible for it.
pub(crate) fn for_excluded_nodes(
    state: &State,
    pool: &CandidatePool<'_>,
    job: &Job,
) -> Vec<(JobId, NodeId)> {
    let need = PlacementNeeds::of(state, job);
    let is_excluded = |(_, node): &(JobId, NodeId)| {
        let slot = slot_of(state, pool, *node).map(|slot| &pool.nodes[slot]);
        slot.is_some_and(|slot| {
            need.infeasible_reason(slot.node, Some(&slot.view))
                .is_some()
        })
    };
    all(state, pool, job)
        .into_iter()
        .filter(is_excluded)
        .collect()
}

/// Recalls enough queued tasks to fill the slots reserved for them in this round, starting with the
/// longest node queues.
pub(crate) fn for_reserved_slots(
    state: &State,
    pool: &CandidatePool<'_>,
    share: &JobAllocation<'_>,
) -> Vec<(JobId, NodeId)> {
    let mut unfilled = share.reserved;
    if unfilled == 0 {
        return Vec::new();
    }
    let current_queue = |(node, before): (NodeId, u32)| {
        let slot = slot_of(state, pool, node);
        let waiting = slot.map_or(before, |slot| share.waiting_on(pool, slot));
        (waiting > 0).then_some((Reverse(waiting), node))
    };
    let mut nodes: Vec<_> = waiting(state, pool, share.job)
        .filter_map(current_queue)
        .collect();
    nodes.sort_unstable();
    let enough = nodes.into_iter().take_while(|(Reverse(waiting), _)| {
        let needed = unfilled > 0;
        unfilled = unfilled.saturating_sub(*waiting);
        needed
    });
    enough.map(|(_, node)| (share.job.id(), node)).collect()
}

/// Recalls a job's queued tasks from every node.
pub(crate) fn all(state: &State, pool: &CandidatePool<'_>, job: &Job) -> Vec<(JobId, NodeId)> {
    let nodes = waiting(state, pool, job);
    nodes.map(|(node, _)| (job.id(), node)).collect()
}

/// Counts a job's tasks that are queued on nodes and can be recalled.
pub(crate) fn stranded(state: &State, pool: &CandidatePool<'_>, job: &Job) -> u32 {
    let not_started = job.counts().of(TaskState::Assigned);
    if not_started == 0 {
        return 0;
    }
    let waiting = waiting(state, pool, job).map(|(_, tasks)| tasks);
    waiting.sum::<u32>().min(not_started)
}

/// Returns the number of a job's queued tasks on each connected node.
fn waiting(
    state: &State,
    pool: &CandidatePool<'_>,
    job: &Job,
) -> impl Iterator<Item = (NodeId, u32)> {
    job.slots().iter().filter_map(|(node_no, task_slots)| {
        let waiting = job
            .placed_on(*node_no)
            .checked_sub(*task_slots)
            .filter(|n| *n > 0)?;
        let node = state
            .node_id(*node_no)
            .filter(|id| pool.is_connected(*id))?;
        Some((node, waiting))
    })
}

fn slot_of(state: &State, pool: &CandidatePool<'_>, node: NodeId) -> Option<usize> {
    pool.index_of(state.node(node)?.record().no)
}
