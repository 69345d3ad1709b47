//! Tasks: by priority, fairly between the jobs of one priority.
//!
//! A job's tasks run in lanes: room on a node that stays granted while the job has tasks there. A round first widens lanes
//! up to each job's fair share, then gives the rest of the room to whoever wants it, then sends tasks ahead to wait on nodes
//! that want them. Who cannot get its share because others hold the room has a claim to the nodes where it comes free: there
//! nobody else gets more, and what waits there is called back, so that room comes free without stopping anything. It may claim
//! room from jobs of lower priority, from jobs above their share, from those that have nothing left to begin, and, while it has
//! none at all, from younger ones. All other nodes work on.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{Job, Placement, State};
use prism_types::{JobId, NodeId, Resources};

use crate::Config;
use crate::pool::{Pool, Slot};
use crate::queue::Lines;
use crate::quota::Quotas;
use crate::share::Share;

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
        let mut class: Vec<Share<'a>> = class.into_iter().map(|j| Share::new(j, quotas)).collect();
        plan_class(state, pool, quotas, &mut class, &mut left);
        for share in class {
            recalls.extend(called_back(state, pool, share.job.id()));
            recalls.extend(left_out(pool, &share));
            placements.extend(share.into_placements(pool));
        }
    }
    (placements, recalls)
}

/// What a job holds and what is fair.
struct Part {
    lanes: u32,
    fair: u32,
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
    let held = held_by(pool, class);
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

/// Claims the nodes where room for so many lanes comes free, those first that have most of it already.
fn claim<'a>(
    state: &'a State,
    pool: &mut Pool<'a>,
    share: &Share<'a>,
    parts: &BTreeMap<JobId, Part>,
    mut lacks: u32,
) {
    let need = share.need();
    let could = |(n, slot): (usize, &Slot<'a>), all: bool| {
        let open = slot.claimed.is_none() && need.misfit(slot.node, Some(&slot.view)).is_none();
        let room = open.then(|| reclaimable(state, slot, share, (parts, all)))?;
        let lanes = need.resources.times_in(&room, u32::MAX);
        (lanes > 0).then_some((std::cmp::Reverse(slot.free.cpu), n, lanes))
    };
    let slots = || pool.slots.iter().enumerate();
    let mut found: Vec<_> = slots().filter_map(|slot| could(slot, false)).collect();
    if found.is_empty() && share.lanes == 0 {
        // It asks for more than what others have above their share leaves on any node: one node is emptied for it.
        found = slots().filter_map(|slot| could(slot, true)).collect();
    }
    found.sort_unstable();
    for (_, n, lanes) in found {
        if lacks == 0 {
            break;
        }
        pool.slots[n].claimed = Some(share.job.id());
        lacks = lacks.saturating_sub(lanes);
    }
}

/// Tasks of others that wait on the nodes that a job has claimed.
fn called_back(state: &State, pool: &Pool<'_>, claimant: JobId) -> Vec<(JobId, NodeId)> {
    let claimed = pool.slots.iter().filter(|s| s.claimed == Some(claimant));
    let waits = |slot: &Slot<'_>, job: &Job, lanes: u32| {
        job.id() != claimant && job.placed_on(slot.node.record().no) > lanes
    };
    let of = |slot: &Slot<'_>| {
        let jobs = slot.node.lanes().iter();
        let jobs = jobs.filter_map(|(id, lanes)| Some((state.job(*id)?, *lanes)));
        let waiting = jobs.filter(|(job, lanes)| waits(slot, job, *lanes));
        let node = slot.node.record().id;
        waiting.map(|(job, _)| (job.id(), node)).collect::<Vec<_>>()
    };
    claimed.flat_map(of).collect()
}

/// Nodes where tasks of a job wait although it has come to be left out there.
fn left_out(pool: &Pool<'_>, share: &Share<'_>) -> Vec<(JobId, NodeId)> {
    let need = share.need();
    let lanes = share.job.lanes().iter();
    let slots = lanes.filter_map(|(no, lanes)| Some((&pool.slots[pool.slot_of(*no)?], *lanes)));
    let waits = slots.filter(|(slot, lanes)| share.job.placed_on(slot.node.record().no) > *lanes);
    let out = waits.filter(|(slot, _)| need.misfit(slot.node, Some(&slot.view)).is_some());
    out.map(|(slot, _)| (share.job.id(), slot.node.record().id))
        .collect()
}

/// How many lanes the jobs of a class hold on each node.
fn held_by(pool: &Pool<'_>, class: &[Share<'_>]) -> Vec<u32> {
    let ids: BTreeSet<JobId> = class.iter().map(|s| s.job.id()).collect();
    let of_class = |slot: &Slot<'_>| {
        let lanes = slot.node.lanes().iter();
        let lanes = lanes.filter(|(id, _)| ids.contains(id));
        lanes.map(|(_, lanes)| *lanes).sum()
    };
    pool.slots.iter().map(of_class).collect()
}

/// How many lanes a class has where a job can run: those that are `held` there, and those of the job that the free room would hold.
fn usable(pool: &Pool<'_>, share: &Share<'_>, held: &[u32]) -> u32 {
    let need = share.need();
    let (mut taken, mut free) = (0_u32, 0_u32);
    for (slot, held) in pool.slots.iter().zip(held) {
        let more = need.resources.times_in(&slot.free, 100_000);
        if *held + more > 0 && need.misfit(slot.node, Some(&slot.view)).is_none() {
            taken = taken.saturating_add(*held);
            free = free.saturating_add(more);
        }
    }
    taken.saturating_add(free.min(share.wants()))
}

/// The room of a node once those have given way there that have to, or `all` that are not more urgent.
fn reclaimable(
    state: &State,
    slot: &Slot<'_>,
    share: &Share<'_>,
    (parts, all): (&BTreeMap<JobId, Part>, bool),
) -> Resources {
    let mut room = slot.free;
    for (id, lanes) in slot.node.lanes() {
        let Some(job) = state.job(*id).filter(|_| *id != share.job.id()) else {
            continue;
        };
        let held = job.granted_on(slot.node.record().no);
        let given = match parts.get(id) {
            Some(_) if all => *lanes,
            Some(_) if share.lanes == 0 && *id > share.job.id() => *lanes,
            Some(part) => part.lanes.saturating_sub(part.fair).min(*lanes),
            None if job.spec().priority < share.job.spec().priority => *lanes,
            // It has nothing more to begin, and gives its room back as its tasks end.
            None if job.ready_len() == 0 => *lanes,
            None => 0,
        };
        room = match given == *lanes {
            true => room.plus(&held, 1),
            false => room.plus(&job.spec().resources, given),
        };
    }
    room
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
