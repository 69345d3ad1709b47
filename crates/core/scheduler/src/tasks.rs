//! Schedules tasks by priority, then by fair share. Tasks run in concurrency slots, which stay allocated while the job
//! has tasks on the node. Each round grants slots up to the fair share, distributes the remaining capacity, then queues
//! further tasks on nodes that ask for them.

use prism_state::{Plan, State};

use crate::claims::claim;
use crate::fair::{self, FairQueue};
use crate::pool::Pool;
use crate::preemption::{Preemptor, preempt};
use crate::queue::ShapeQueues;
use crate::quota::Quotas;
use crate::share::JobAllocation;
use crate::workloads::WorkloadQueue;
use crate::{Config, recalls};

/// Plans each priority in turn: its workloads, then its jobs.
pub(crate) fn plan<'a>(
    mut lines: ShapeQueues<'a>,
    workloads: &mut WorkloadQueue<'a>,
    pool: &mut Pool<'a>,
    quotas: &'a Quotas<'a>,
    config: &Config,
    plan: &mut Plan,
) {
    let state = pool.state;
    let mut left = config.tasks_max;
    let mut places = config.jobs_max;
    while left > 0
        && places > 0
        && let Some(priority) = lines.next_priority()
    {
        workloads.plan_down_to(priority.min(0), pool, quotas, plan);
        let Some(class) = lines.next_class(pool, quotas, &mut places) else {
            break;
        };
        let share =
            |job| JobAllocation::new(state, job, quotas, recalls::stranded(state, pool, job));
        let mut class: Vec<JobAllocation<'a>> = class.into_iter().map(share).collect();
        plan_class(state, pool, quotas, &mut class, &mut left);
        let recalls = &mut plan.recalls;
        for share in class {
            recalls.extend(recalls::for_claims(state, pool, share.job.id()));
            recalls.extend(recalls::left_out(state, pool, share.job));
            recalls.extend(recalls::for_room(state, pool, &share));
            if quotas.gives_way(share.job) {
                recalls.extend(recalls::all(state, pool, share.job));
            }
            plan.placements.extend(share.into_placements(pool));
        }
    }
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
    // A preemptor takes its guaranteed share first, so that its equals do not get the capacity that it freed.
    let mut freeing = vec![0; class.len()];
    for (share, freeing) in class.iter_mut().zip(&mut freeing) {
        if share.job.spec().attached.placement.preempt {
            let guaranteed = parts[&share.job.id()].guaranteed;
            widen(pool, share, guaranteed.saturating_sub(share.lanes), left);
            let lacks = guaranteed.saturating_sub(share.lanes).min(share.wants());
            *freeing = preempt_for(pool, share, lacks.min(*left));
        }
    }
    let mut turns = FairQueue::new(state, pool, class);
    let mut order = Vec::with_capacity(class.len());
    while let Some(n) = turns.next() {
        let share = &mut class[n];
        let part = &parts[&share.job.id()];
        let (fair, before) = (part.fair, part.lanes);
        widen(pool, share, fair.saturating_sub(share.lanes), left);
        let lacks = match fair.saturating_sub(share.lanes).min(share.wants()) {
            // One that has nothing yet begins with one place, which may be a whole node.
            lacks if share.lanes == 0 => lacks.min(1),
            lacks => lacks,
        };
        if part.guaranteed == 0 {
            freeing[n] = preempt_for(pool, share, lacks.min(*left));
        }
        if lacks > freeing[n] && *left > 0 {
            claim(state, pool, share, &parts, lacks - freeing[n]);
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
        // A prefetched second run would be recalled again and again for capacity on the node that it cannot use.
        let verifies = share.job.spec().attached.verify;
        if !quotas.gives_way(share.job) && !learns && !verifies {
            send_ahead(pool, share, left);
        }
    }
}

/// Returns how many of the missing lanes preemption frees.
fn preempt_for(pool: &mut Pool<'_>, share: &JobAllocation<'_>, lacks: u32) -> u32 {
    let spec = share.job.spec();
    if lacks == 0 || !spec.attached.placement.preempt {
        return 0;
    }
    let preemptor = Preemptor {
        need: share.need(),
        namespace: &spec.namespace,
        priority: spec.priority,
        urgency: pool.urgency.of(share.job),
    };
    let slots = 0..pool.slots.len();
    preempt(pool, &preemptor, slots, lacks)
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
        if is_preempted_on(pool, share, slot) {
            continue;
        }
        let lanes = need
            .resources
            .times_in(pool.slots[slot].free_for(need.claimant), more);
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
        if !fits
            || is_preempted_on(pool, share, slot)
            || target.awaited_by.is_some()
            || !target.is_for(share.need().claimant)
        {
            continue;
        }
        let waiting = target.tasks.saturating_sub(target.lanes);
        let wanted = target.view.credits.saturating_sub(waiting);
        let room = part.saturating_sub(share.waiting_on(pool, slot));
        let given = share.give(pool, slot, wanted.min(room).min(*left));
        *left -= given;
    }
}

/// The state refuses new tasks of a job on a node until its preempted tasks there have stopped.
fn is_preempted_on(pool: &Pool<'_>, share: &JobAllocation<'_>, slot: usize) -> bool {
    let node = pool.slots[slot].node.record().id;
    pool.state.preempting(node, share.job.id()) > 0
}
