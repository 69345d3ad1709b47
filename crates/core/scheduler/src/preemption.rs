//! Chooses the tasks to stop for a job or workload that sets `preempt`. Tasks that are already stopping count as free
//! capacity, so later rounds claim the same nodes again without choosing more victims.

use std::collections::BTreeMap;
use std::ops::Range;

use prism_state::{Job, Preemption};
use prism_types::{MilliGpu, Name, Resources};

use crate::pool::{CandidatePool, PlacementNeeds};
use crate::workload_share::amounts;

/// The most tasks or instances that one preemptor frees capacity for at a time.
const FREEING_MAX: u32 = 1_024;

pub(crate) struct Preemptor<'a> {
    pub need: PlacementNeeds<'a>,
    pub namespace: &'a Name,
    pub priority: i32,
    /// The normalised priority.
    pub urgency: i32,
}

impl Preemptor<'_> {
    fn outranks(&self, pool: &CandidatePool<'_>, job: &Job) -> bool {
        let spec = job.spec();
        if spec.namespace == *self.namespace {
            return spec.priority < self.priority;
        }
        // Positive priorities mean nothing to other namespaces. A victim that is scheduled first would retake the capacity.
        spec.priority < self.priority.min(0) && pool.urgency.of(job) < self.urgency
    }
}

/// A lower-priority job on one node.
struct VictimJob<'a> {
    job: &'a Job,
    /// The resources that stopping one task is sure to free for the preemptor.
    frees: Resources,
    /// Tasks that are neither stopping nor chosen.
    running: u32,
    chosen: u32,
}

struct NodeVictims<'a> {
    slot: usize,
    /// Capacity that is or will be free, and is not yet counted for the preemptor.
    capacity: Resources,
    /// Lowest priority first, then youngest.
    jobs: Vec<VictimJob<'a>>,
    /// The number of the preemptor's tasks or instances that will fit.
    freed: u32,
}

/// Preempts tasks on `slots` and claims their nodes. Returns how many of `wanted` tasks or instances will fit.
pub(crate) fn preempt(
    pool: &mut CandidatePool<'_>,
    preemptor: &Preemptor<'_>,
    slots: Range<usize>,
    wanted: u32,
) -> u32 {
    let need = &preemptor.need;
    let Some(claimant) = need.claimant else {
        return 0;
    };
    let mut nodes: Vec<_> = slots
        .filter_map(|slot| NodeVictims::new(pool, preemptor, slot))
        .collect();
    let offer = |n: usize, node: &NodeVictims<'_>| {
        let victims = node.choose(need.resources)?;
        let highest = victims
            .iter()
            .map(|v| node.jobs[*v].job.spec().priority)
            .max();
        Some(((highest, victims.len(), node.freed, n), victims))
    };
    let mut offers: BTreeMap<_, _> = nodes
        .iter()
        .enumerate()
        .filter_map(|(n, node)| offer(n, node))
        .collect();
    let mut freed = 0;
    while freed < wanted.min(FREEING_MAX)
        && let Some(((.., n), victims)) = offers.pop_first()
    {
        nodes[n].accept(&victims, need.resources);
        freed += 1;
        if need.ports.is_empty()
            && nodes[n].freed < need.max_tasks_on(pool.nodes[nodes[n].slot].node)
        {
            offers.extend(offer(n, &nodes[n]));
        }
    }
    for node in nodes.iter().filter(|node| node.freed > 0) {
        let slot = &mut pool.nodes[node.slot];
        slot.claimed = Some(claimant);
        slot.is_preempting = need.resources.times_in(&slot.free, node.freed) < node.freed;
        for victim in node.jobs.iter().filter(|victim| victim.chosen > 0) {
            pool.preemptions.push(Preemption {
                node: slot.node.record().id,
                job: victim.job.id(),
                tasks: victim.chosen,
                by: claimant.describe(pool.state, &victim.job.spec().namespace),
            });
        }
    }
    freed
}

impl<'a> NodeVictims<'a> {
    fn new(pool: &CandidatePool<'a>, preemptor: &Preemptor<'_>, slot: usize) -> Option<Self> {
        let (state, candidate) = (pool.state, &pool.nodes[slot]);
        if candidate.claimed.is_some() || !candidate.suits(&preemptor.need) {
            return None;
        }
        let mut capacity = candidate.usable(&preemptor.need, candidate.free);
        let mut jobs = Vec::new();
        for (id, task_slots) in candidate.node.slots().iter().rev() {
            let Some(job) = state.job(*id) else { continue };
            let stopping = match job.record().cancel {
                Some(_) => *task_slots,
                None => state
                    .preempting(candidate.node.record().id, *id)
                    .min(*task_slots),
            };
            let mut frees = *job.task_resources();
            if let Some((gpus, rules)) = candidate.restricted_gpus(&preemptor.need)
                && !gpus.is_within(&job.spec().attached.placement, rules)
            {
                frees.gpu = MilliGpu::NONE;
            }
            capacity = capacity.plus(&frees, stopping);
            if preemptor.outranks(pool, job) {
                jobs.push(VictimJob {
                    job,
                    frees,
                    running: task_slots - stopping,
                    chosen: 0,
                });
            }
        }
        jobs.sort_by_key(|victim| victim.job.spec().priority);
        Some(Self {
            slot,
            capacity,
            jobs,
            freed: 0,
        })
    }

    /// Returns a minimal set of tasks to stop so that `need` fits once more, as indexes into `jobs`.
    fn choose(&self, need: &Resources) -> Option<Vec<usize>> {
        let (mut capacity, mut victims) = (self.capacity, Vec::new());
        let eligible = self.lowest_sufficient(need)?;
        let mut running: Vec<u32> = eligible.iter().map(|victim| victim.running).collect();
        while !need.fits(&capacity) {
            let missing = need.minus(&capacity, 1);
            let n = (0..eligible.len())
                .filter(|n| running[*n] > 0)
                .min_by_key(|n| shortfall(&missing, &eligible[*n].frees))?;
            running[n] -= 1;
            capacity = capacity.plus(&eligible[n].frees, 1);
            victims.push(n);
        }
        victims.retain(|n| {
            let without = capacity.minus(&eligible[*n].frees, 1);
            let is_spared = need.fits(&without);
            if is_spared {
                capacity = without;
            }
            !is_spared
        });
        Some(victims)
    }

    /// The jobs up to the lowest priority at which stopping all their tasks frees enough.
    fn lowest_sufficient(&self, need: &Resources) -> Option<&[VictimJob<'a>]> {
        let mut classes = self
            .jobs
            .chunk_by(|a, b| a.job.spec().priority == b.job.spec().priority);
        let (mut capacity, mut end) = (self.capacity, 0);
        while !need.fits(&capacity) {
            for victim in classes.next()? {
                capacity = capacity.plus(&victim.frees, victim.running);
                end += 1;
            }
        }
        Some(&self.jobs[..end])
    }

    fn accept(&mut self, victims: &[usize], need: &Resources) {
        for n in victims {
            let victim = &mut self.jobs[*n];
            victim.running -= 1;
            victim.chosen += 1;
            self.capacity = self.capacity.plus(&victim.frees, 1);
        }
        self.capacity = self.capacity.minus(need, 1);
        self.freed += 1;
    }
}

/// The fractions of `missing` that `freed` does not cover, summed as fixed-point numbers.
fn shortfall(missing: &Resources, freed: &Resources) -> u128 {
    let parts = amounts(&missing.minus(freed, 1))
        .into_iter()
        .zip(amounts(missing));
    parts
        .map(|(left, all)| (u128::from(left) << 32) / u128::from(all.max(1)))
        .sum()
}
