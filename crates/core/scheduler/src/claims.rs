//! Reserves nodes for pending instances and jobs below their fair share. A job may claim capacity from lower-priority
//! jobs, jobs above their share or with nothing queued, and (while it has none) younger jobs. Task durations are
//! unknown, so a claim starts on the emptiest node and moves to one whose tasks prove much shorter than the wait.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use prism_state::{InstanceRecord, Job, Parent, Plan, StartQueue, State};
use prism_types::{InstanceId, JobId, Millis, Name, Resources, TimeMs, WorkloadId};

use crate::fair::FairShare;
use crate::pool::{CandidateNode, CandidatePool, PlacementNeeds};
use crate::recalls;
use crate::share::JobAllocation;

/// A task counts as short if the claimant has already waited this many times its duration.
const SHORT_TASK_RATIO: u64 = 3;
/// Shorter thresholds are unreliable, because task starts are reported with a delay.
const SHORT_THRESHOLD_MIN: Millis = Millis(1_000);

/// Maximum number of unclaimed nodes on which a higher-priority job also waits for a task to finish.
const AWAITED_NODES_MAX: usize = 16;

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
            Parent::Sandbox | Parent::Build { .. } => Self::Sandbox(instance.id),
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

    /// Describes the claimant, such as `job fit`. Names are hidden from readers in other namespaces.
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
    pub priority: i32,
    pub count: u32,
    pub one_per_node: bool,
}

/// Claims nodes among `slots` and recalls the tasks queued there. Returns how many instances will fit.
pub(crate) fn claim_for_instances(
    pool: &mut CandidatePool<'_>,
    claim: &InstanceClaim<'_>,
    slots: Range<usize>,
    plan: &mut Plan,
) -> u32 {
    let (state, need) = (pool.state, &claim.need);
    let yields = |pool: &CandidatePool<'_>, job: &Job| {
        pool.urgency.of(job).min(0) <= claim.priority || !state.is_queued(job)
    };
    let yielded = |job: &Job, task_slots: u32| if yields(pool, job) { task_slots } else { 0 };
    let mut found: Vec<_> = slots
        .clone()
        .filter(|n| !pool.nodes[*n].node.slots().is_empty())
        .filter_map(|n| claim_option(pool, n, need, claim.since, &yielded))
        .collect();
    found.sort_unstable();
    if claim.one_per_node {
        found.iter_mut().for_each(|option| option.count = 1);
    }
    let claimed = reserve(pool, need, &mut found.into_iter(), claim.count);
    for slot in pool.nodes[slots]
        .iter()
        .filter(|slot| slot.claimed == need.claimant)
    {
        plan.recalls
            .extend(recalls::on_node(state, slot, |job| yields(pool, job)));
    }
    claimed
}

/// Claims nodes for the task slots that a job lacks. Prefers nodes that will have capacity soon,
/// then those with the most free CPU.
pub(crate) fn claim<'a>(
    state: &'a State,
    pool: &mut CandidatePool<'a>,
    share: &JobAllocation<'a>,
    fair_shares: &BTreeMap<JobId, FairShare>,
    missing: u32,
) {
    let (need, claimant) = (share.need(), share.job);
    // With `all`, every job of this priority yields, even those within their fair share.
    let rate_node = |n: usize, all: bool| {
        let yielded = |job: &Job, task_slots: u32| match fair_shares.get(&job.id()) {
            _ if job.id() == claimant.id() => 0,
            Some(_) if all || (share.task_slots == 0 && job.id() > claimant.id()) => task_slots,
            Some(fair_share) => fair_share
                .task_slots
                .saturating_sub(fair_share.fair)
                .min(task_slots),
            None if pool.urgency.of(job) < pool.urgency.of(claimant) => task_slots,
            // This job has nothing queued, so it releases capacity as its tasks finish.
            None if !state.is_queued(job) => task_slots,
            None => 0,
        };
        claim_option(pool, n, &need, claimant.stats().waits_since(), &yielded)
    };
    let slots = 0..pool.nodes.len();
    let mut found: Vec<_> = slots.clone().filter_map(|n| rate_node(n, false)).collect();
    if share.task_slots == 0 && found.iter().all(|option| option.is_late) {
        // No node has enough excess capacity to reclaim soon, so empty one node for this job.
        let emptied = slots.filter_map(|n| rate_node(n, true));
        let sooner = emptied.filter(|option| !option.is_late || found.is_empty());
        let sooner: Vec<_> = sooner.collect();
        found.extend(sooner);
    }
    found.sort_unstable();
    let mut found = found.into_iter();
    reserve(pool, &need, &mut found, missing);
    if share.task_slots == 0 {
        let others = found.map(|option| option.slot).take(AWAITED_NODES_MAX);
        await_task_exits(state, pool, share, others);
    }
}

/// Rates a node for a claim. `yielded` returns how many of its task slots on the node a job will release.
fn claim_option(
    pool: &CandidatePool<'_>,
    n: usize,
    need: &PlacementNeeds<'_>,
    since: TimeMs,
    yielded: &dyn Fn(&Job, u32) -> u32,
) -> Option<ClaimOption> {
    let slot = &pool.nodes[n];
    if slot.claimed.is_some() || !slot.suits(need) {
        return None;
    }
    let waited = pool.state.time().since(since);
    let short =
        Some(Millis(waited.0 / SHORT_TASK_RATIO)).filter(|short| *short >= SHORT_THRESHOLD_MIN);
    let count = |within| {
        let capacity = reclaimable(pool.state, slot, need, within, yielded);
        Some(need.resources_on(slot.node).times_in(&capacity, u32::MAX)).filter(|count| *count > 0)
    };
    let eventually = count(None)?;
    let soon = short.and_then(|short| count(Some(short)));
    Some(ClaimOption {
        is_late: soon.is_none(),
        free_cpu: Reverse(slot.free.cpu.0),
        slot: n,
        count: soon.unwrap_or(eventually),
    })
}

/// Claims nodes until `wanted` tasks or instances will fit, and returns how many will.
fn reserve(
    pool: &mut CandidatePool<'_>,
    need: &PlacementNeeds<'_>,
    options: &mut impl Iterator<Item = ClaimOption>,
    wanted: u32,
) -> u32 {
    let mut missing = wanted;
    while missing > 0
        && let Some(option) = options.next()
    {
        let slot = &mut pool.nodes[option.slot];
        slot.claimed = need.claimant;
        if let Some((gpus, rules)) = slot.restricted_gpus(need) {
            // The claim covers one kind of GPU, so that work for the other kinds can continue.
            let claimed = gpus.accepted_by(rules);
            let (each, count) = (need.resources_on(slot.node), missing.min(option.count));
            slot.spare = Resources {
                gpu: slot.free.gpu,
                ..slot.free.minus(&each, count)
            };
            if let Some(gpus) = &mut slot.mixed_gpus {
                gpus.claimed = claimed;
            }
        } else if missing.min(option.count) == 1 {
            slot.spare = spare(pool.state, slot, &need.resources_on(slot.node));
        }
        missing = missing.saturating_sub(option.count);
    }
    wanted - missing
}

/// Also waits on other nodes, because the claimed node may not become free first. Only nodes where
/// one finishing lower-priority task makes enough capacity qualify, so nothing is held idle.
fn await_task_exits(
    state: &State,
    pool: &mut CandidatePool<'_>,
    share: &JobAllocation<'_>,
    slots: impl Iterator<Item = usize>,
) {
    for n in slots {
        let slot = &mut pool.nodes[n];
        let mut jobs = slot.node.slots().keys().filter_map(|id| state.job(*id));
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

/// Returns a node's free capacity after other jobs yield, counting only tasks shorter than `within`.
fn reclaimable(
    state: &State,
    slot: &CandidateNode<'_>,
    need: &PlacementNeeds<'_>,
    within: Option<Millis>,
    yielded: &dyn Fn(&Job, u32) -> u32,
) -> Resources {
    let node_no = slot.node.record().no;
    let mut capacity = slot.usable(need, slot.free);
    for (id, task_slots) in slot.node.slots() {
        let Some(job) = state.job(*id) else {
            continue;
        };
        let mut yielded = yielded(job, *task_slots);
        if let Some(short) = within.filter(|_| yielded > 0) {
            yielded = yielded.min(
                task_slots
                    - job
                        .stats()
                        .slow_on(node_no, *task_slots, short, state.time()),
            );
        }
        let released = match yielded == *task_slots {
            true => job.granted_on(node_no),
            false => Resources::default().plus(&job.spec().reserves(), yielded),
        };
        capacity = capacity.plus(&slot.freed_by(need, job, released), 1);
    }
    if let Some((gpus, rules)) = slot.restricted_gpus(need) {
        capacity.gpu = capacity.gpu.min(gpus.total(rules));
    }
    capacity
}

/// Returns the free capacity that other work can use without delaying the claimant, such as the
/// CPUs next to a task that uses most of the memory. It is nonzero only if the claimant must wait
/// for a large task whose exit alone frees enough.
fn spare(state: &State, slot: &CandidateNode<'_>, need: &Resources) -> Resources {
    let (mut spare, mut without_small) = (slot.free, slot.free);
    for job in slot.node.slots().keys().filter_map(|id| state.job(*id)) {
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
