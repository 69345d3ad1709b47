//! Reserves nodes for jobs below their fair share, without preemption. A job may claim capacity from lower-priority
//! jobs, jobs above their share or with nothing queued, and (while it has none) younger jobs. Task durations are
//! unknown, so a claim starts on the emptiest node and moves to one whose tasks prove much shorter than the wait.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use prism_state::State;
use prism_types::{JobId, Millis, Resources};

use crate::fair::FairShare;
use crate::pool::{CandidateNode, Pool};
use crate::share::JobAllocation;

/// A task is short if the wait so far is so many times as long.
const SHORTER: u64 = 3;
/// Less than this tells nothing: beginnings are heard of late.
const SHORT_MIN: Millis = Millis(1_000);

/// On so many nodes beside its claim an urgent job awaits an end.
const AWAITED_MAX: usize = 16;

/// Who gives way.
#[derive(Clone, Copy)]
struct YieldingJobs<'p> {
    parts: &'p BTreeMap<JobId, FairShare>,
    urgency: &'p crate::urgency::PriorityOffsets<'p>,
    /// All that are not more urgent, and not only those that have to.
    all: bool,
    /// Only tasks that are shorter.
    within: Option<Millis>,
}

/// Claims the nodes where room for so many lanes comes free: first those where it does soon, then those that have most of it already.
pub(crate) fn claim<'a>(
    state: &'a State,
    pool: &mut Pool<'a>,
    share: &JobAllocation<'a>,
    parts: &BTreeMap<JobId, FairShare>,
    mut lacks: u32,
) {
    let need = share.need();
    let waited = state.time().since(share.job.seen().waits_since());
    let short = Some(Millis(waited.0 / SHORTER)).filter(|short| *short >= SHORT_MIN);
    let could = |(n, slot): (usize, &CandidateNode<'a>), all: bool| {
        if slot.claimed.is_some()
            || need
                .infeasible_reason(slot.node, Some(&slot.view))
                .is_some()
        {
            return None;
        }
        let lanes = |within| {
            let who = YieldingJobs {
                parts,
                urgency: &pool.urgency,
                all,
                within,
            };
            let room = reclaimable(state, slot, share, who);
            Some(need.resources.times_in(&room, u32::MAX)).filter(|lanes| *lanes > 0)
        };
        let at_last = lanes(None)?;
        let soon = short.and_then(|short| lanes(Some(short)));
        let order = (soon.is_none(), Reverse(slot.free.cpu));
        Some((order, n, soon.unwrap_or(at_last)))
    };
    let slots = || pool.slots.iter().enumerate();
    let mut found: Vec<_> = slots().filter_map(|slot| could(slot, false)).collect();
    if share.lanes == 0 && found.iter().all(|((late, _), ..)| *late) {
        // What others have above their share is too little on any node, or long in coming: one node is emptied for it.
        let emptied = slots().filter_map(|slot| could(slot, true));
        let sooner = emptied.filter(|((late, _), ..)| !late || found.is_empty());
        let sooner: Vec<_> = sooner.collect();
        found.extend(sooner);
    }
    found.sort_unstable();
    let mut found = found.into_iter();
    while lacks > 0
        && let Some((_, n, lanes)) = found.next()
    {
        pool.slots[n].claimed = Some(share.job.id());
        if lacks.min(lanes) == 1 {
            pool.slots[n].spare = spare(state, &pool.slots[n], need.resources);
        }
        lacks = lacks.saturating_sub(lanes);
    }
    if share.lanes == 0 {
        await_ends(
            state,
            pool,
            share,
            found.map(|(_, n, _)| n).take(AWAITED_MAX),
        );
    }
}

/// Which node comes free first is a guess. Where the end of one less urgent task is enough, the job has that place without any room lying idle.
fn await_ends(
    state: &State,
    pool: &mut Pool<'_>,
    share: &JobAllocation<'_>,
    slots: impl Iterator<Item = usize>,
) {
    for n in slots {
        let slot = &mut pool.slots[n];
        let mut jobs = slot.node.lanes().keys().filter_map(|id| state.job(*id));
        if slot.claimed.is_none()
            && jobs.any(|job| {
                pool.urgency.of(job) < pool.urgency.of(share.job)
                    && share.resources().fits(&slot.free.plus(job.each(), 1))
            })
        {
            slot.awaited_by.get_or_insert(share.job.id());
        }
    }
}

/// The room of a node once others have given way there.
fn reclaimable(
    state: &State,
    slot: &CandidateNode<'_>,
    share: &JobAllocation<'_>,
    who: YieldingJobs<'_>,
) -> Resources {
    let no = slot.node.record().no;
    let mut room = slot.free;
    for (id, lanes) in slot.node.lanes() {
        let Some(job) = state.job(*id).filter(|_| *id != share.job.id()) else {
            continue;
        };
        let mut given = match who.parts.get(id) {
            Some(_) if who.all => *lanes,
            Some(_) if share.lanes == 0 && *id > share.job.id() => *lanes,
            Some(part) => part.lanes.saturating_sub(part.fair).min(*lanes),
            None if who.urgency.of(job) < who.urgency.of(share.job) => *lanes,
            // It has nothing more to begin, and gives its room back as its tasks end.
            None if !state.is_queued(job) => *lanes,
            None => 0,
        };
        if let Some(short) = who.within.filter(|_| given > 0) {
            given = given.min(lanes - job.seen().slow_on(no, *lanes, short, state.time()));
        }
        room = match given == *lanes {
            true => room.plus(&job.granted_on(no), 1),
            false => room.plus(&job.spec().resources, given),
        };
    }
    room
}

/// What of a node's free room others can have without delaying who needs so much there: the processors beside a task that takes most
/// of the memory, say. There is some only where nothing but the end of a large task helps, and that alone is enough.
fn spare(state: &State, slot: &CandidateNode<'_>, need: &Resources) -> Resources {
    let (mut spare, mut without_small) = (slot.free, slot.free);
    for job in slot.node.lanes().keys().filter_map(|id| state.job(*id)) {
        let after_one = slot.free.plus(job.each(), 1);
        if need.fits(&after_one) {
            let left = after_one.minus(need, 1);
            spare = Resources {
                cpu: spare.cpu.min(left.cpu),
                memory: spare.memory.min(left.memory),
                disk: spare.disk.min(left.disk),
                gpu: spare.gpu.min(left.gpu),
            };
        } else {
            without_small = without_small.plus(&job.granted_on(slot.node.record().no), 1);
        }
    }
    let waits_for_large = !need.fits(&without_small);
    if waits_for_large {
        spare
    } else {
        Resources::default()
    }
}
