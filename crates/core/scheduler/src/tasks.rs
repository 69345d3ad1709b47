//! Schedules tasks by priority, then by fair share. Tasks run in concurrency slots, which stay allocated while the job
//! has tasks on the node. Each round grants slots up to the fair share, distributes the remaining capacity, then queues
//! further tasks on nodes that ask for them.

use prism_state::{Placement, State};
use prism_types::{JobId, NodeId};

use crate::claims::claim;
use crate::fair::{self, FairQueue};
use crate::pool::Pool;
use crate::queue::ShapeQueues;
use crate::quota::Quotas;
use crate::share::JobAllocation;
use crate::{Config, recalls};

pub(crate) fn plan<'a>(
    state: &'a State,
    pool: &mut Pool<'a>,
    quotas: &'a Quotas<'a>,
    config: &Config,
) -> (Vec<Placement>, Vec<(JobId, NodeId)>) {
    let (mut placements, mut recalls) = (Vec::new(), Vec::new());
    let mut left = config.tasks_max;
    let mut places = config.jobs_max;
    let mut lines = ShapeQueues::new(state, pool);
    while left > 0 && places > 0 {
        let Some(class) = lines.next_class(pool, quotas, &mut places) else {
            break;
        };
        let share =
            |job| JobAllocation::new(state, job, quotas, recalls::stranded(state, pool, job));
        let mut class: Vec<JobAllocation<'a>> = class.into_iter().map(share).collect();
        plan_class(state, pool, quotas, &mut class, &mut left);
        for share in class {
            recalls.extend(recalls::for_claims(state, pool, share.job.id()));
            recalls.extend(recalls::left_out(state, pool, share.job));
            recalls.extend(recalls::for_room(state, pool, &share));
            if quotas.gives_way(share.job) {
                recalls.extend(recalls::all(state, pool, share.job));
            }
            placements.extend(share.into_placements(pool));
        }
    }
    recalls.sort_unstable();
    recalls.dedup();
    (placements, recalls)
}

/// Plans the jobs of one priority.
fn plan_class<'a>(
    state: &'a State,
    pool: &mut Pool<'a>,
    quotas: &Quotas<'_>,
    class: &mut [JobAllocation<'a>],
    left: &mut u32,
) {
    let parts = fair::parts(state, pool, class);
    let mut turns = FairQueue::new(state, pool, class);
    let mut order = Vec::with_capacity(class.len());
    while let Some(n) = turns.next() {
        let share = &mut class[n];
        let (fair, before) = (parts[&share.job.id()].fair, share.lanes);
        widen(pool, share, fair.saturating_sub(share.lanes), left);
        let lacks = match fair.saturating_sub(share.lanes).min(share.wants()) {
            // One that has nothing yet begins with one place, which may be a whole node.
            lacks if share.lanes == 0 => lacks.min(1),
            lacks => lacks,
        };
        if lacks > 0 && *left > 0 {
            claim(state, pool, share, &parts, lacks);
        }
        if share.lanes > 0 && share.wants_without_quota() > 0 {
            quotas.note_short(share.job, share.lanes);
        }
        turns.charge(share.resources(), share.lanes - before + lacks);
        order.push(n);
    }
    for n in order {
        let share = &mut class[n];
        widen(pool, share, u32::MAX, left);
        // A point that is chosen ahead learns nothing from those that end meanwhile.
        let learns = share.job.spec().sweep().is_some_and(|sweep| sweep.learns());
        if !quotas.gives_way(share.job) && !learns {
            send_ahead(pool, share, left);
        }
    }
}

/// Gives a job more lanes. What failed on a node goes to another if there is room.
fn widen(pool: &mut Pool<'_>, share: &mut JobAllocation<'_>, most: u32, left: &mut u32) {
    let before = share.lanes;
    widen_once(pool, share, most, left);
    if share.has_aside() {
        share.take_back_aside();
        let more = most.saturating_sub(share.lanes - before);
        widen_once(pool, share, more, left);
    }
}

fn widen_once(pool: &mut Pool<'_>, share: &mut JobAllocation<'_>, most: u32, left: &mut u32) {
    let mut more = most.min(share.wants()).min(*left);
    if more == 0 {
        return;
    }
    let need = share.need();
    for slot in pool.candidates(&need) {
        let lanes = need
            .resources
            .times_in(pool.slots[slot].free_for(Some(share.job.id())), more);
        let before = share.lanes;
        let tasks = share.widen(pool, slot, lanes);
        *left = left.saturating_sub(tasks);
        more = most
            .min(share.wants())
            .min(*left)
            .min(more.saturating_sub(share.lanes - before));
        if more == 0 {
            return;
        }
    }
}

/// Tasks that wait on nodes save the round trip when one ends. Never more than half of a lane's part of what is left, so
/// that the last tasks are spread evenly.
fn send_ahead(pool: &mut Pool<'_>, share: &mut JobAllocation<'_>, left: &mut u32) {
    let lanes_all = share.lanes.max(1);
    let ready = share.left;
    for (slot, lanes) in share.slots(pool) {
        let part = u64::from(ready) * u64::from(lanes) / (2 * u64::from(lanes_all));
        let part = u32::try_from(part).unwrap_or(u32::MAX);
        let target = &pool.slots[slot];
        let fits = share
            .need()
            .infeasible_reason(target.node, Some(&target.view))
            .is_none();
        if !fits || target.awaited_by.is_some() || !target.is_for(Some(share.job.id())) {
            continue;
        }
        let waiting = target.tasks.saturating_sub(target.lanes);
        let wanted = target.view.credits.saturating_sub(waiting);
        let room = part.saturating_sub(share.waiting_on(pool, slot));
        let given = share.give(pool, slot, wanted.min(room).min(*left));
        *left -= given;
    }
}
