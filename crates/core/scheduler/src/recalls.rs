//! Recalls tasks queued on a node when another job needs the capacity or quota, the node keeps failing them, or another
//! node is free.

use std::cmp::Reverse;

use prism_state::{Job, State};
use prism_types::{JobId, NodeId, TaskState};

use crate::claims::Claimant;
use crate::pool::{CandidateNode, PlacementNeeds, Pool};
use crate::share::JobAllocation;

/// Tasks of others that wait on the nodes that a job has claimed, or where it awaits an end.
pub(crate) fn for_claims(state: &State, pool: &Pool<'_>, claimant: JobId) -> Vec<(JobId, NodeId)> {
    let claimed = pool
        .slots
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
    let jobs = slot.node.lanes().keys().filter_map(|id| state.job(*id));
    jobs.filter(|job| selects(job) && job.placed_on(node.no) > job.lanes_on(node.no))
        .map(|job| (job.id(), node.id))
        .collect()
}

/// Nodes where tasks of a job wait although it has come to be left out there.
pub(crate) fn left_out(state: &State, pool: &Pool<'_>, job: &Job) -> Vec<(JobId, NodeId)> {
    let need = PlacementNeeds::of(state, job);
    let is_out = |(_, node): &(JobId, NodeId)| {
        let slot = slot_of(state, pool, *node).map(|slot| &pool.slots[slot]);
        slot.is_some_and(|slot| {
            need.infeasible_reason(slot.node, Some(&slot.view))
                .is_some()
        })
    };
    all(state, pool, job).into_iter().filter(is_out).collect()
}

/// Nodes where most tasks of a job wait, as many as fill the room that this round has kept for them.
pub(crate) fn for_room(
    state: &State,
    pool: &Pool<'_>,
    share: &JobAllocation<'_>,
) -> Vec<(JobId, NodeId)> {
    let mut lacks = share.reserved;
    if lacks == 0 {
        return Vec::new();
    }
    let now = |(node, before): (NodeId, u32)| {
        let slot = slot_of(state, pool, node);
        let waiting = slot.map_or(before, |slot| share.waiting_on(pool, slot));
        (waiting > 0).then_some((Reverse(waiting), node))
    };
    let mut nodes: Vec<_> = waiting(state, pool, share.job).filter_map(now).collect();
    nodes.sort_unstable();
    let enough = nodes.into_iter().take_while(|(Reverse(waiting), _)| {
        let needed = lacks > 0;
        lacks = lacks.saturating_sub(*waiting);
        needed
    });
    enough.map(|(_, node)| (share.job.id(), node)).collect()
}

/// Every node where tasks of a job wait.
pub(crate) fn all(state: &State, pool: &Pool<'_>, job: &Job) -> Vec<(JobId, NodeId)> {
    let nodes = waiting(state, pool, job);
    nodes.map(|(node, _)| (job.id(), node)).collect()
}

/// How many tasks of a job wait on nodes that would give them back.
pub(crate) fn stranded(state: &State, pool: &Pool<'_>, job: &Job) -> u32 {
    let not_begun = job.counts().of(TaskState::Assigned);
    if not_begun == 0 {
        return 0;
    }
    let waiting = waiting(state, pool, job).map(|(_, tasks)| tasks);
    waiting.sum::<u32>().min(not_begun)
}

/// How many of a job wait on each node that is connected.
fn waiting(state: &State, pool: &Pool<'_>, job: &Job) -> impl Iterator<Item = (NodeId, u32)> {
    job.lanes().iter().filter_map(|(no, lanes)| {
        let waiting = job.placed_on(*no).checked_sub(*lanes).filter(|n| *n > 0)?;
        let node = state.node_id(*no).filter(|id| pool.is_connected(*id))?;
        Some((node, waiting))
    })
}

fn slot_of(state: &State, pool: &Pool<'_>, node: NodeId) -> Option<usize> {
    pool.slot_of(state.node(node)?.record().no)
}
