//! Schedules tasks by priority, then by fair share. Tasks run in concurrency slots, which stay allocated while the job
//! has tasks on the node. Each round grants slots up to the fair share, distributes the remaining capacity, then queues
//! further tasks on nodes that ask for them.

use prism_state::{Plan, State};

use crate::claims::claim;
use crate::fair::{self, FairQueue};
use crate::pool::CandidatePool;
use crate::preemption::{Preemptor, preempt};
use crate::queue::ShapeQueues;
use crate::quota::Quotas;
use crate::share::JobAllocation;
use crate::workloads::WorkloadQueue;
use crate::{Config, recalls};

/// Plans each priority in turn: its workloads, then its jobs.
pub(crate) fn plan<'a>(
    mut queues: ShapeQueues<'a>,
    workloads: &mut WorkloadQueue<'a>,
    pool: &mut CandidatePool<'a>,
    quotas: &'a Quotas<'a>,
    config: &Config,
    plan: &mut Plan,
) {
    let state = pool.state;
    let mut task_budget = config.tasks_max;
    let mut job_budget = config.jobs_max;
    while task_budget > 0
        && job_budget > 0
        && let Some(priority) = queues.next_priority()
    {
        workloads.plan_down_to(priority.min(0), pool, quotas, plan);
        let Some(class) = queues.next_class(pool, quotas, &mut job_budget) else {
            break;
        };
        let share =
            |job| JobAllocation::new(state, job, quotas, recalls::stranded(state, pool, job));
        let mut class: Vec<JobAllocation<'a>> = class.into_iter().map(share).collect();
        plan_class(state, pool, quotas, &mut class, &mut task_budget);
        let recalls = &mut plan.recalls;
        for share in class {
            recalls.extend(recalls::for_claims(state, pool, share.job.id()));
            recalls.extend(recalls::for_excluded_nodes(state, pool, share.job));
            recalls.extend(recalls::for_reserved_slots(state, pool, &share));
            if quotas.must_yield(share.job) {
                recalls.extend(recalls::all(state, pool, share.job));
            }
            plan.placements.extend(share.into_placements(pool));
        }
    }
}

/// Plans the jobs of one priority.
fn plan_class<'a>(
    state: &'a State,
    pool: &mut CandidatePool<'a>,
    quotas: &Quotas<'_>,
    class: &mut [JobAllocation<'a>],
    task_budget: &mut u32,
) {
    let fair_shares = fair::compute_shares(state, pool, class);
    // A preemptor takes its guaranteed share first, so that its equals do not get the capacity that it freed.
    let mut freeing = vec![0; class.len()];
    for (share, freeing) in class.iter_mut().zip(&mut freeing) {
        if share.job.spec().attached.placement.preempt {
            let guaranteed = fair_shares[&share.job.id()].guaranteed;
            grant_slots(
                pool,
                share,
                guaranteed.saturating_sub(share.task_slots),
                task_budget,
            );
            let missing = guaranteed
                .saturating_sub(share.task_slots)
                .min(share.slots_wanted());
            *freeing = preempt_for(pool, share, missing.min(*task_budget));
        }
    }
    let mut fair_queue = FairQueue::new(state, pool, class);
    let mut order = Vec::with_capacity(class.len());
    while let Some(n) = fair_queue.next() {
        let share = &mut class[n];
        let fair_share = &fair_shares[&share.job.id()];
        let (fair, before) = (fair_share.fair, fair_share.task_slots);
        grant_slots(
            pool,
            share,
            fair.saturating_sub(share.task_slots),
            task_budget,
        );
        let missing = match fair
            .saturating_sub(share.task_slots)
            .min(share.slots_wanted())
        {
            // A job with no concurrency slot claims only one at first, since one may take a whole node.
            missing if share.task_slots == 0 => missing.min(1),
            missing => missing,
        };
        if fair_share.guaranteed == 0 {
            freeing[n] = preempt_for(pool, share, missing.min(*task_budget));
        }
        if missing > freeing[n] && *task_budget > 0 {
            claim(state, pool, share, &fair_shares, missing - freeing[n]);
        }
        if share.task_slots > 0 && share.slots_wanted_without_quota() > 0 {
            quotas.record_limited(share.job, share.task_slots);
        }
        fair_queue.charge(share.resources(), share.task_slots - before + missing);
        order.push(n);
    }
    for n in order {
        let share = &mut class[n];
        grant_slots(pool, share, u32::MAX, task_budget);
        // An adaptive search must not prefetch: a point chosen early cannot use the results that arrive meanwhile.
        let is_adaptive = share
            .job
            .spec()
            .sweep()
            .is_some_and(|sweep| sweep.is_adaptive());
        // A prefetched second run would be recalled again and again for capacity on the node that it cannot use.
        let verifies = share.job.spec().attached.verify;
        if !quotas.must_yield(share.job) && !is_adaptive && !verifies {
            prefetch(pool, share, task_budget);
        }
    }
}

/// Preempts tasks for a job, and returns how many of its missing concurrency slots that frees.
fn preempt_for(pool: &mut CandidatePool<'_>, share: &JobAllocation<'_>, missing: u32) -> u32 {
    let spec = share.job.spec();
    if missing == 0 || !spec.attached.placement.preempt {
        return 0;
    }
    let preemptor = Preemptor {
        need: share.need(),
        namespace: &spec.namespace,
        priority: spec.priority,
        urgency: pool.urgency.of(share.job),
    };
    let node_indices = 0..pool.nodes.len();
    preempt(pool, &preemptor, node_indices, missing)
}

/// Grants a job up to `limit` more concurrency slots. A failed task goes to a different node if one has capacity.
fn grant_slots<'a>(
    pool: &mut CandidatePool<'a>,
    share: &mut JobAllocation<'a>,
    limit: u32,
    task_budget: &mut u32,
) {
    let before = share.task_slots;
    grant_slots_once(pool, share, limit, task_budget);
    if share.has_skipped() {
        share.requeue_skipped();
        let more = limit.saturating_sub(share.task_slots - before);
        grant_slots_once(pool, share, more, task_budget);
    }
}

fn grant_slots_once<'a>(
    pool: &mut CandidatePool<'a>,
    share: &mut JobAllocation<'a>,
    limit: u32,
    task_budget: &mut u32,
) {
    let mut more = limit.min(share.slots_wanted()).min(*task_budget);
    if more == 0 {
        return;
    }
    let need = share.need();
    for node_index in pool.candidates(&need) {
        if is_preempted_on(pool, share, node_index) {
            continue;
        }
        let task_slots = need
            .resources
            .times_in(&pool.nodes[node_index].usable_for(&need), more);
        let before = share.task_slots;
        let tasks = share.grant_slots(pool, node_index, task_slots);
        *task_budget = task_budget.saturating_sub(tasks);
        more = limit
            .min(share.slots_wanted())
            .min(*task_budget)
            .min(more.saturating_sub(share.task_slots - before));
        if more == 0 {
            return;
        }
    }
}

/// Queues extra tasks on nodes, which saves a round trip when a task finishes. Each concurrency
/// slot gets at most half its share of the remaining tasks, so that the last ones spread evenly.
fn prefetch(pool: &mut CandidatePool<'_>, share: &mut JobAllocation<'_>, task_budget: &mut u32) {
    let total_slots = share.task_slots.max(1);
    let ready = share.unassigned;
    for (node_index, task_slots) in share.node_indices(pool) {
        let prefetch_limit =
            u64::from(ready) * u64::from(task_slots) / (2 * u64::from(total_slots));
        let prefetch_limit = u32::try_from(prefetch_limit).unwrap_or(u32::MAX);
        let target = &pool.nodes[node_index];
        let fits = share
            .need()
            .infeasible_reason(target.node, Some(&target.view))
            .is_none();
        // A queued task could lose its kind of GPU to other work, and would then wait on the node.
        if !fits
            || target.restricted_gpus(&share.need()).is_some()
            || is_preempted_on(pool, share, node_index)
            || target.awaited_by.is_some()
            || !target.is_available_to(share.need().claimant)
        {
            continue;
        }
        let waiting = target.tasks.saturating_sub(target.task_slots);
        let wanted = target.view.credits.saturating_sub(waiting);
        let headroom = prefetch_limit.saturating_sub(share.waiting_on(pool, node_index));
        let assigned = share.assign_tasks(pool, node_index, wanted.min(headroom).min(*task_budget));
        *task_budget -= assigned;
    }
}

/// The state refuses new tasks of a job on a node until its preempted tasks there have stopped.
fn is_preempted_on(pool: &CandidatePool<'_>, share: &JobAllocation<'_>, node_index: usize) -> bool {
    let node = pool.nodes[node_index].node.record().id;
    pool.state.preempting(node, share.job.id()) > 0
}
