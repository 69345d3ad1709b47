//! Fair sharing within one priority: capacity is split equally between namespaces, then between their jobs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_state::{Job, State};
use prism_types::{JobId, Name, Resources};

use crate::pool::{CandidateNode, CandidatePool};
use crate::share::JobAllocation;

/// The number of task slots that a job holds, and its fair share of them.
pub(crate) struct FairShare {
    pub task_slots: u32,
    pub fair: u32,
    /// The share rounded down, which takes nothing from any other job's share.
    pub guaranteed: u32,
}

/// Computes each job's fair share, counting only the nodes that the job can run on.
pub(crate) fn compute_shares(
    state: &State,
    pool: &CandidatePool<'_>,
    class: &[JobAllocation<'_>],
) -> BTreeMap<JobId, FairShare> {
    let mut jobs: BTreeMap<&Name, u32> = BTreeMap::new();
    for share in class {
        *jobs.entry(&share.job.spec().namespace).or_default() += 1;
    }
    let namespaces = u32::try_from(jobs.len()).unwrap_or(u32::MAX);
    let shareable_capacity = shareable_capacity(state, pool, class);
    let share_of = |share: &JobAllocation<'_>| {
        let need = share.need();
        let slots_on = |(slot, capacity): (&CandidateNode<'_>, &Resources)| {
            let limit = match slot.restricted_gpus(&need) {
                Some((gpus, rules)) => gpus.total(rules).0 / need.resources.gpu.0,
                None => 100_000,
            };
            let task_slots = need.resources.times_in(capacity, limit);
            (task_slots > 0
                && need
                    .infeasible_reason(slot.node, Some(&slot.view))
                    .is_none())
            .then_some(task_slots)
        };
        let usable = pool
            .nodes
            .iter()
            .zip(&shareable_capacity)
            .filter_map(slots_on);
        let usable = usable.fold(0, u32::saturating_add);
        let divisor = namespaces.saturating_mul(jobs[&share.job.spec().namespace]);
        let (task_slots, fair) = (share.task_slots, usable.div_ceil(divisor).max(1));
        (
            share.job.id(),
            FairShare {
                task_slots,
                fair,
                guaranteed: usable / divisor,
            },
        )
    };
    class.iter().map(share_of).collect()
}

/// Returns each node's capacity that is free or held by jobs of equal or lower priority.
fn shareable_capacity(
    state: &State,
    pool: &CandidatePool<'_>,
    class: &[JobAllocation<'_>],
) -> Vec<Resources> {
    let priority = class.first().map_or(i32::MIN, |s| pool.urgency.of(s.job));
    pool.nodes
        .iter()
        .map(|slot| capacity_without(state, slot, |job| pool.urgency.of(job) <= priority))
        .collect()
}

/// The free capacity of a node once the tasks of the selected jobs have finished.
pub(crate) fn capacity_without(
    state: &State,
    slot: &CandidateNode<'_>,
    selects: impl Fn(&Job) -> bool,
) -> Resources {
    let jobs = slot.node.slots().keys().filter_map(|id| state.job(*id));
    jobs.filter(|job| selects(job))
        .fold(slot.free, |capacity, job| {
            capacity.plus(&job.granted_on(slot.node.record().no), 1)
        })
}

/// The larger of the CPU share and the memory share, as a fixed-point number.
pub(crate) fn dominant_share(held: &Resources, total: &Resources) -> u128 {
    let fraction = |held: u64, total: u64| (u128::from(held) << 32) / u128::from(total.max(1));
    fraction(held.cpu.0.into(), total.cpu.0.into()).max(fraction(held.memory.0, total.memory.0))
}

/// A namespace's state during a scheduling round.
struct NamespaceShare {
    held: Resources,
    last_release_turn: u64,
    /// The jobs not yet visited, as indices into the priority class.
    jobs: VecDeque<usize>,
}

/// Yields jobs in fair order: next is a job of the namespace with the lowest dominant share,
/// including this round's allocations.
pub(crate) struct FairQueue {
    total: Resources,
    namespaces: Vec<NamespaceShare>,
    waiting: BTreeSet<(u128, u64, usize)>,
    current: Option<usize>,
}

impl FairQueue {
    pub fn new(state: &State, pool: &CandidatePool<'_>, class: &[JobAllocation<'_>]) -> Self {
        // Jobs with the fewest task slots go first; among those with none, the longest waiting.
        // Ties go to the oldest job, because the class is ordered by age and the sort is stable.
        let mut order: Vec<usize> = (0..class.len()).collect();
        order.sort_by_key(|n| match class[*n].task_slots {
            0 => (
                0,
                !class[*n].job.spec().attached.placement.preempt,
                class[*n].job.stats().ticket(),
            ),
            task_slots => (task_slots, false, 0),
        });
        let (mut namespaces, mut indices) = (Vec::new(), BTreeMap::new());
        for n in order {
            let namespace = &class[n].job.spec().namespace;
            let index = *indices.entry(namespace).or_insert_with(|| {
                namespaces.push(NamespaceShare {
                    held: state.usage(namespace).resources,
                    last_release_turn: state.last_release_turn(namespace),
                    jobs: VecDeque::new(),
                });
                namespaces.len() - 1
            });
            namespaces[index].jobs.push_back(n);
        }
        let capacities = pool.nodes.iter().map(|slot| &slot.node.record().capacity);
        let mut queue = Self {
            total: capacities.fold(Resources::default(), |total, one| total.plus(one, 1)),
            namespaces,
            waiting: BTreeSet::new(),
            current: None,
        };
        (0..queue.namespaces.len()).for_each(|index| queue.enqueue(index));
        queue
    }

    /// Charges the task slots that the last job received or claimed to its namespace.
    pub fn charge(&mut self, per_task: &Resources, task_slots: u32) {
        if let Some(share) = self.current.map(|share| &mut self.namespaces[share]) {
            share.held = share.held.plus(per_task, task_slots);
        }
    }

    fn enqueue(&mut self, n: usize) {
        let share = &self.namespaces[n];
        if !share.jobs.is_empty() {
            self.waiting.insert((
                dominant_share(&share.held, &self.total),
                share.last_release_turn,
                n,
            ));
        }
    }
}

impl Iterator for FairQueue {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if let Some(index) = self.current.take() {
            self.enqueue(index);
        }
        let (.., index) = self.waiting.pop_first()?;
        self.current = Some(index);
        self.namespaces[index].jobs.pop_front()
    }
}
