//! Reserves nodes for pending instances and jobs below their fair share. A job may claim capacity from lower-priority
//! jobs, jobs above their share or with nothing queued, and (while it has none) younger jobs. Task durations are
//! unknown, so a claim starts on the emptiest node and moves to one whose tasks prove much shorter than the wait.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use prism_state::{InstanceRecord, Job, Parent, Plan, StartQueue, State};
use prism_types::{InstanceId, JobId, Millis, Name, Resources, TimeMs, WorkloadId};

use crate::fair::FairShare;
use crate::pool::{CandidateNode, PlacementNeeds, Pool};
use crate::recalls;
use crate::share::JobAllocation;

/// A task is short if the wait so far is so many times as long.
const SHORTER: u64 = 3;
/// Less than this tells nothing: beginnings are heard of late.
const SHORT_MIN: Millis = Millis(1_000);

/// On so many nodes beside its claim an urgent job awaits an end.
const AWAITED_MAX: usize = 16;

/// The work that a node is reserved for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claimant {
    Job(JobId),
    Workload(WorkloadId),
    Sandbox(InstanceId),
    Agents(StartQueue),
}

impl Claimant {
    pub fn of(instance: &InstanceRecord) -> Self {
        match instance.parent {
            Parent::Sandbox => Self::Sandbox(instance.id),
            Parent::Workload { id, .. } => Self::Workload(id),
            Parent::Agent { queue, .. } => Self::Agents(queue),
        }
    }

    pub fn noun(self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Workload(_) => "workload",
            Self::Sandbox(_) => "sandbox",
            Self::Agents(_) => "agent",
        }
    }

    /// Such as `job fit`. Names are hidden from readers in other namespaces.
    pub fn describe(self, state: &State, reader: &Name) -> String {
        let named = match self {
            Self::Agents(_) => return "waiting agents".to_owned(),
            Self::Job(id) => state
                .job(id)
                .map(|job| (&job.spec().namespace, job.spec().name.to_string())),
            Self::Workload(id) => state
                .workload(id)
                .map(|w| (&w.namespace, w.name.to_string())),
            Self::Sandbox(id) => state.instance(id).map(|sandbox| {
                let name = sandbox.spec.name.as_ref();
                (
                    &sandbox.spec.namespace,
                    name.map_or_else(|| id.to_string(), Name::to_string),
                )
            }),
        };
        match named {
            Some((namespace, name)) if namespace == reader => format!("{} {name}", self.noun()),
            _ => format!("another {}", self.noun()),
        }
    }
}

/// A node that could be claimed. The best sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ClaimOption {
    is_late: bool,
    free_cpu: Reverse<u32>,
    slot: usize,
    /// The number of tasks or instances that will fit.
    count: u32,
}

/// Pending instances of one spec that fit nowhere now.
pub(crate) struct InstanceClaim<'a> {
    pub need: PlacementNeeds<'a>,
    pub since: TimeMs,
    /// The normalised priority.
    pub urgency: i32,
    pub count: u32,
    pub one_per_node: bool,
}

/// Claims nodes among `slots` and recalls the tasks queued there. Returns how many instances will fit.
pub(crate) fn claim_for_instances(
    pool: &mut Pool<'_>,
    claim: &InstanceClaim<'_>,
    slots: Range<usize>,
    plan: &mut Plan,
) -> u32 {
    let (state, need) = (pool.state, &claim.need);
    let yields = |pool: &Pool<'_>, job: &Job| {
        pool.urgency.of(job).min(0) <= claim.urgency || !state.is_queued(job)
    };
    let given = |job: &Job, lanes: u32| if yields(pool, job) { lanes } else { 0 };
    let mut found: Vec<_> = slots
        .clone()
        .filter(|n| !pool.slots[*n].node.lanes().is_empty())
        .filter_map(|n| claim_option(pool, n, need, claim.since, &given))
        .collect();
    found.sort_unstable();
    if claim.one_per_node {
        found.iter_mut().for_each(|option| option.count = 1);
    }
    let claimed = reserve(pool, need, &mut found.into_iter(), claim.count);
    for slot in pool.slots[slots]
        .iter()
        .filter(|slot| slot.claimed == need.claimant)
    {
        plan.recalls
            .extend(recalls::on_node(state, slot, |job| yields(pool, job)));
    }
    claimed
}

/// Claims the nodes where room for so many lanes comes free: first those where it does soon, then those that have most of it already.
pub(crate) fn claim<'a>(
    state: &'a State,
    pool: &mut Pool<'a>,
    share: &JobAllocation<'a>,
    parts: &BTreeMap<JobId, FairShare>,
    lacks: u32,
) {
    let (need, own) = (share.need(), share.job);
    // With `all`, every job of the class gives way, and not only those above their share.
    let could = |n: usize, all: bool| {
        let given = |job: &Job, lanes: u32| match parts.get(&job.id()) {
            _ if job.id() == own.id() => 0,
            Some(_) if all || (share.lanes == 0 && job.id() > own.id()) => lanes,
            Some(part) => part.lanes.saturating_sub(part.fair).min(lanes),
            None if pool.urgency.of(job) < pool.urgency.of(own) => lanes,
            // It has nothing more to begin, and gives its room back as its tasks end.
            None if !state.is_queued(job) => lanes,
            None => 0,
        };
        claim_option(pool, n, &need, own.stats().waits_since(), &given)
    };
    let slots = 0..pool.slots.len();
    let mut found: Vec<_> = slots.clone().filter_map(|n| could(n, false)).collect();
    if share.lanes == 0 && found.iter().all(|option| option.is_late) {
        // What others have above their share is too little on any node, or long in coming: one node is emptied for it.
        let emptied = slots.filter_map(|n| could(n, true));
        let sooner = emptied.filter(|option| !option.is_late || found.is_empty());
        let sooner: Vec<_> = sooner.collect();
        found.extend(sooner);
    }
    found.sort_unstable();
    let mut found = found.into_iter();
    reserve(pool, &need, &mut found, lacks);
    if share.lanes == 0 {
        let others = found.map(|option| option.slot).take(AWAITED_MAX);
        await_ends(state, pool, share, others);
    }
}

/// Rates a node for a claim. `given` returns how many of its lanes there a job gives up.
fn claim_option(
    pool: &Pool<'_>,
    n: usize,
    need: &PlacementNeeds<'_>,
    since: TimeMs,
    given: &dyn Fn(&Job, u32) -> u32,
) -> Option<ClaimOption> {
    let slot = &pool.slots[n];
    if slot.claimed.is_some() || !slot.suits(need) {
        return None;
    }
    let waited = pool.state.time().since(since);
    let short = Some(Millis(waited.0 / SHORTER)).filter(|short| *short >= SHORT_MIN);
    let count = |within| {
        let room = reclaimable(pool.state, slot, within, given);
        Some(need.resources.times_in(&room, u32::MAX)).filter(|count| *count > 0)
    };
    let at_last = count(None)?;
    let soon = short.and_then(|short| count(Some(short)));
    Some(ClaimOption {
        is_late: soon.is_none(),
        free_cpu: Reverse(slot.free.cpu.0),
        slot: n,
        count: soon.unwrap_or(at_last),
    })
}

/// Claims nodes until `wanted` tasks or instances will fit, and returns how many will.
fn reserve(
    pool: &mut Pool<'_>,
    need: &PlacementNeeds<'_>,
    options: &mut impl Iterator<Item = ClaimOption>,
    wanted: u32,
) -> u32 {
    let mut lacks = wanted;
    while lacks > 0
        && let Some(option) = options.next()
    {
        let slot = &mut pool.slots[option.slot];
        slot.claimed = need.claimant;
        if lacks.min(option.count) == 1 {
            slot.spare = spare(pool.state, slot, need.resources);
        }
        lacks = lacks.saturating_sub(option.count);
    }
    wanted - lacks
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
                    && share
                        .resources()
                        .fits(&slot.free.plus(job.task_resources(), 1))
            })
        {
            slot.awaited_by.get_or_insert(share.job.id());
        }
    }
}

/// The room of a node once others have given way there, counting only tasks shorter than `within`.
fn reclaimable(
    state: &State,
    slot: &CandidateNode<'_>,
    within: Option<Millis>,
    given: &dyn Fn(&Job, u32) -> u32,
) -> Resources {
    let no = slot.node.record().no;
    let mut room = slot.free;
    for (id, lanes) in slot.node.lanes() {
        let Some(job) = state.job(*id) else {
            continue;
        };
        let mut given = given(job, *lanes);
        if let Some(short) = within.filter(|_| given > 0) {
            given = given.min(lanes - job.stats().slow_on(no, *lanes, short, state.time()));
        }
        room = match given == *lanes {
            true => room.plus(&job.granted_on(no), 1),
            false => room.plus(&job.spec().reserves(), given),
        };
    }
    room
}

/// What of a node's free room others can have without delaying who needs so much there: the processors beside a task that takes most
/// of the memory, say. There is some only where nothing but the end of a large task helps, and that alone is enough.
fn spare(state: &State, slot: &CandidateNode<'_>, need: &Resources) -> Resources {
    let (mut spare, mut without_small) = (slot.free, slot.free);
    for job in slot.node.lanes().keys().filter_map(|id| state.job(*id)) {
        let after_one = slot.free.plus(job.task_resources(), 1);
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
