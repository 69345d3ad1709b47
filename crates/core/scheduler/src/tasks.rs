//! Tasks: by priority, fairly between the jobs of one priority.
//!
//! A job's tasks run in lanes: room on a node that stays granted while the job has tasks there. A round first widens lanes
//! up to each job's fair share, then gives the rest of the room to whoever wants it, then sends tasks ahead to wait on nodes
//! that want them. Who cannot get its share has a claim (`claims`), and what waits in the wrong place is called back (`recalls`).

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{Placement, State};
use prism_types::{JobId, NodeId, Resources};

use crate::claims::{Part, claim};
use crate::pool::{Pool, Slot};
use crate::queue::Lines;
use crate::quota::Quotas;
use crate::share::Share;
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
    let mut lines = Lines::new(state, pool);
    while left > 0 && places > 0 {
        let Some(class) = lines.next_class(pool, quotas, &mut places) else {
            break;
        };
        let share = |job| Share::new(job, quotas, recalls::stranded(state, pool, job));
        let mut class: Vec<Share<'a>> = class.into_iter().map(share).collect();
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
    class: &mut [Share<'a>],
    left: &mut u32,
) {
    // Whoever has least goes first; of those without anything who had nothing yet, then who gave up its last place first. Of equals the
    // oldest, because the class is in that order and the sort is stable.
    class.sort_by_key(|share| match share.lanes {
        0 => (0, share.job.seen().rested()),
        lanes => (lanes, 0),
    });
    let held = held_by(state, pool, class);
    let many = u32::try_from(class.len()).unwrap_or(u32::MAX).max(1);
    let fair_of = |s: &Share<'_>| usable(pool, s, &held).div_ceil(many).max(1);
    let part = |s: &Share<'_>| {
        let (lanes, fair) = (s.lanes, fair_of(s));
        (s.job.id(), Part { lanes, fair })
    };
    let parts: BTreeMap<JobId, Part> = class.iter().map(part).collect();
    for share in class.iter_mut() {
        let fair = parts[&share.job.id()].fair;
        widen(pool, share, fair.saturating_sub(share.lanes), left);
        let lacks = fair.saturating_sub(share.lanes).min(share.wants());
        if lacks > 0 && *left > 0 {
            // One that has nothing yet begins with one place, which may be a whole node.
            claim(
                state,
                pool,
                share,
                &parts,
                if share.lanes == 0 { 1 } else { lacks },
            );
        }
    }
    for share in class.iter_mut() {
        widen(pool, share, u32::MAX, left);
        // A point that is chosen ahead learns nothing from those that end meanwhile.
        let learns = share.job.spec().sweep().is_some_and(|sweep| sweep.learns());
        if !quotas.gives_way(share.job) && !learns {
            send_ahead(pool, share, left);
        }
    }
}

/// On each node, how many lanes the jobs of a class hold, and the room that is free or held by less urgent ones.
fn held_by(state: &State, pool: &Pool<'_>, class: &[Share<'_>]) -> Vec<(u32, Resources)> {
    let ids: BTreeSet<JobId> = class.iter().map(|s| s.job.id()).collect();
    let priority = class.first().map_or(i32::MIN, |s| s.job.spec().priority);
    let on = |slot: &Slot<'_>| {
        let (mut held, mut room) = (0, slot.free);
        for (id, lanes) in slot.node.lanes() {
            if ids.contains(id) {
                held += *lanes;
            } else if let Some(job) = state.job(*id).filter(|job| job.spec().priority < priority) {
                room = room.plus(&job.granted_on(slot.node.record().no), 1);
            }
        }
        (held, room)
    };
    pool.slots.iter().map(on).collect()
}

/// How many lanes a class has where a job can run: those that are `held` there, and those of the job that the room would hold.
fn usable(pool: &Pool<'_>, share: &Share<'_>, held: &[(u32, Resources)]) -> u32 {
    let need = share.need();
    let (mut taken, mut free) = (0_u32, 0_u32);
    for (slot, (held, room)) in pool.slots.iter().zip(held) {
        let more = need.resources.times_in(room, 100_000);
        if *held + more > 0 && need.misfit(slot.node, Some(&slot.view)).is_none() {
            taken = taken.saturating_add(*held);
            free = free.saturating_add(more);
        }
    }
    taken.saturating_add(free.min(share.wants()))
}

/// Gives a job more lanes. What failed on a node goes to another if there is room.
fn widen(pool: &mut Pool<'_>, share: &mut Share<'_>, most: u32, left: &mut u32) {
    let before = share.lanes;
    widen_once(pool, share, most, left);
    if share.has_aside() {
        share.take_back_aside();
        let more = most.saturating_sub(share.lanes - before);
        widen_once(pool, share, more, left);
    }
}

fn widen_once(pool: &mut Pool<'_>, share: &mut Share<'_>, most: u32, left: &mut u32) {
    let mut more = most.min(share.wants()).min(*left);
    if more == 0 {
        return;
    }
    let need = share.need();
    for slot in pool.candidates(&need) {
        let lanes = need.resources.times_in(&pool.slots[slot].free, more);
        let tasks = share.widen(pool, slot, lanes);
        *left = left.saturating_sub(tasks);
        more = most
            .min(share.wants())
            .min(*left)
            .min(more - lanes.min(more));
        if more == 0 {
            return;
        }
    }
}

/// Tasks that wait on nodes save the round trip when one ends. Never more than half of a lane's part of what is left, so
/// that the last tasks are spread evenly.
fn send_ahead(pool: &mut Pool<'_>, share: &mut Share<'_>, left: &mut u32) {
    let lanes_all = share.lanes.max(1);
    let ready = share.left;
    for (slot, lanes) in share.slots(pool) {
        let part = u64::from(ready) * u64::from(lanes) / (2 * u64::from(lanes_all));
        let part = u32::try_from(part).unwrap_or(u32::MAX);
        let target = &pool.slots[slot];
        let fits = share
            .need()
            .misfit(target.node, Some(&target.view))
            .is_none();
        if !fits || !target.is_for(Some(share.job.id())) {
            continue;
        }
        let waiting = target.tasks.saturating_sub(target.lanes);
        let wanted = target.view.credits.saturating_sub(waiting);
        let room = part.saturating_sub(share.waiting_on(pool, slot));
        let given = share.give(pool, slot, wanted.min(room).min(*left));
        *left -= given;
    }
}
