//! Limits workloads while jobs of other namespaces wait. Instances never finish, so the limit must apply at placement:
//! a namespace's workloads leave each waiting namespace as much capacity as they hold themselves.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::Job;
use prism_types::{Name, Resources};

use crate::fair::capacity_without;
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::quota::Quotas;

/// The jobs of one shape that are checked for one below its concurrency limit.
const CHECKED_MAX: usize = 16;

/// The waiting jobs that one namespace's workloads compete with.
pub(crate) struct Competition<'a> {
    jobs: Vec<&'a Job>,
    /// The reservations of the namespace's workloads and agents, by slot.
    held: BTreeMap<usize, Resources>,
}

/// The contested capacity on the nodes that one workload can use.
#[derive(Default)]
pub(crate) struct WorkloadShare {
    /// The number of other namespaces that wait for these nodes.
    rivals: u64,
    /// Nonzero for each resource that their jobs request.
    wanted: Resources,
    held: Resources,
    /// Free, or held by tasks.
    available: Resources,
}

impl<'a> Competition<'a> {
    pub fn new(pool: &CandidatePool<'a>, quotas: &Quotas<'_>, namespace: &Name) -> Self {
        let state = pool.state;
        let firsts = state.queue_by_shape().filter_map(|line| {
            let mut jobs = line
                .iter()
                .take(CHECKED_MAX)
                .filter_map(|(_, id)| state.job(*id));
            jobs.find(|job| job.slots_left() > 0)
        });
        let jobs: Vec<&Job> = firsts
            .filter(|job| job.spec().namespace != *namespace)
            .filter(|job| quotas.task_slots(job, 1) > 0)
            .collect();
        let mut held: BTreeMap<usize, Resources> = BTreeMap::new();
        if jobs.is_empty() {
            return Self { jobs, held };
        }
        for workload in state.workloads().filter(|w| w.namespace == *namespace) {
            let Some(spec) = state.workload_spec(workload.id) else {
                continue;
            };
            for (node, replicas) in state.replicas_by_node(workload.id) {
                if let Some(slot) = state.node(node).and_then(|n| pool.index_of(n.record().no)) {
                    let sum = held.entry(slot).or_default();
                    *sum = sum.plus(&spec.requests, replicas);
                }
            }
        }
        for run in state.placed_runs_in(namespace) {
            if let Some(slot) = run
                .node
                .and_then(|id| pool.index_of(state.node(id)?.record().no))
            {
                let sum = held.entry(slot).or_default();
                *sum = sum.plus(&run.spec.requests, 1);
            }
        }
        Self { jobs, held }
    }

    /// The share of a workload with this normalised priority, or `None` if no job competes with it.
    pub fn share(
        &self,
        pool: &CandidatePool<'_>,
        need: &PlacementNeeds<'_>,
        urgency: i32,
    ) -> Option<WorkloadShare> {
        if self.jobs.is_empty() {
            return None;
        }
        let mut share = WorkloadShare::default();
        let mut usable = Vec::new();
        for (n, slot) in pool.nodes.iter().enumerate() {
            if need.fits_empty(slot.node, Some(&slot.view)) {
                let room = capacity_without(pool.state, slot, |_| true);
                share.available = share.available.plus(&room, 1);
                share.held = share
                    .held
                    .plus(&self.held.get(&n).copied().unwrap_or_default(), 1);
                usable.push((slot, room));
            }
        }
        let mut rivals = BTreeSet::new();
        for job in self
            .jobs
            .iter()
            .filter(|job| pool.urgency.of(job) >= urgency)
        {
            let task = PlacementNeeds::of_second_runs(pool.state, job);
            if usable
                .iter()
                .any(|(slot, room)| task.resources.fits(room) && slot.suits(&task))
            {
                rivals.insert(&job.spec().namespace);
                share.wanted = share.wanted.plus(job.task_resources(), 1);
            }
        }
        share.rivals = rivals.len() as u64;
        (share.rivals > 0).then_some(share)
    }
}

impl WorkloadShare {
    /// How many more instances of `each` are fair, after the round gave `own` to this namespace and `all` to all workloads.
    pub fn allows(&self, each: &Resources, own: &Resources, all: &Resources) -> u32 {
        let held = amounts(&self.held.plus(own, 1));
        let available = amounts(&self.available.minus(all, 1));
        let (each, wanted) = (amounts(each), amounts(&self.wanted));
        let counts = (0..each.len()).filter(|n| wanted[*n] > 0).filter_map(|n| {
            let surplus = available[n].saturating_sub(held[n].saturating_mul(self.rivals));
            (surplus / (self.rivals + 1)).checked_div(each[n])
        });
        counts
            .min()
            .and_then(|count| u32::try_from(count).ok())
            .unwrap_or(u32::MAX)
    }
}

/// CPU, memory, disk and GPU as plain numbers.
pub(crate) fn amounts(r: &Resources) -> [u64; 4] {
    [r.cpu.0.into(), r.memory.0, r.disk.0, r.gpu.0.into()]
}
