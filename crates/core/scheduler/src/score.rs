//! Scores nodes. Each term is named so that `explain` can show it.

use prism_types::{MilliGpu, Resources};

use crate::{NodeView, Weights};

/// The weighted terms of a node's score. The node with the lowest sum is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Score {
    /// Penalty for round-trip time.
    pub rtt: f64,
    /// Penalty for CPU utilisation.
    pub load: f64,
    /// Penalty for tasks queued on the node.
    pub queue: f64,
    /// Penalty for runs that the node lost.
    pub unreliability: f64,
    /// Penalty for capacity that would remain unused.
    pub pack: f64,
    /// Penalty for using the CPU and memory that the node's free GPUs need.
    pub strand: f64,
    /// Penalty for splitting the node's free GPUs.
    pub fragment: f64,
}

impl Score {
    /// Scores a node from its latest report, its queued tasks per concurrency slot and the capacity that
    /// is `free` before it takes `need`.
    pub(crate) fn new(
        weights: &Weights,
        view: &NodeView,
        waiting: u32,
        task_slots: u32,
        need: &Resources,
        free: &Resources,
        capacity: &Resources,
    ) -> Self {
        let left = free.minus(need, 1);
        let (strand, fragment) = match free.gpu.is_none() {
            true => (0.0, 0.0),
            // An operator who spreads work with a negative `pack` does not want GPU work packed.
            false if weights.pack < 0.0 => (stranding(need, free, capacity), 0.0),
            false => (
                stranding(need, free, capacity),
                fragmentation(need.gpu, free.gpu, capacity.gpu),
            ),
        };
        let queue = f64::from(waiting) / f64::from(task_slots.max(1));
        Self {
            rtt: weights.rtt * sanitize(view.rtt_ms) / 100.0,
            load: weights.load * sanitize(view.load),
            queue: weights.queue * queue.min(4.0),
            unreliability: weights.unreliability * (1.0 - sanitize(view.reliability).min(1.0)),
            pack: weights.pack * free_fraction(&left, capacity),
            strand: weights.strand * strand,
            fragment: weights.fragment * fragment,
        }
    }

    /// The sum of all terms.
    pub fn total(&self) -> f64 {
        self.rtt
            + self.load
            + self.queue
            + self.unreliability
            + self.pack
            + self.strand
            + self.fragment
    }

    /// The terms that are not zero, by the names of their weights.
    pub fn terms(&self) -> impl Iterator<Item = (&'static str, f64)> + use<> {
        let terms = [
            ("rtt", self.rtt),
            ("load", self.load),
            ("queue", self.queue),
            ("unreliability", self.unreliability),
            ("pack", self.pack),
            ("strand", self.strand),
            ("fragment", self.fragment),
        ];
        terms.into_iter().filter(|(_, value)| *value != 0.0)
    }
}

/// Whether work without GPUs would reserve CPU or memory beside a free GPU.
pub(crate) fn crowds_gpus(need: &Resources, free: &Resources) -> bool {
    !free.gpu.is_none() && need.gpu.is_none() && (need.cpu.0 > 0 || need.memory.0 > 0)
}

/// The share of the node's GPUs that the placement leaves without their part of its CPU or memory.
/// Work without GPUs pays 1 more however small it is, because its job goes on to fill the node.
fn stranding(need: &Resources, free: &Resources, capacity: &Resources) -> f64 {
    let stranded = |free: &Resources| {
        let cpu = share(free.cpu.0.into(), capacity.cpu.0.into());
        let usable = cpu.min(share(free.memory.0, capacity.memory.0));
        (share(free.gpu.0.into(), capacity.gpu.0.into()) - usable).max(0.0)
    };
    let added = (stranded(&free.minus(need, 1)) - stranded(free)).max(0.0);
    added + f64::from(u8::from(crowds_gpus(need, free)))
}

/// Grows from 0 towards 1 with the GPUs left over, so that the tightest fit wins. Taking part of a node
/// whose GPUs are all free costs 1 more, because only such a node can run the largest requests.
fn fragmentation(need: MilliGpu, free: MilliGpu, capacity: MilliGpu) -> f64 {
    /// The number of GPUs left over at which the term is one half.
    const HALF_AT: f64 = 4.0;
    if need.is_none() || need >= free {
        return 0.0;
    }
    let left = f64::from(free.0 - need.0) / f64::from(MilliGpu::ONE.0);
    left / (left + HALF_AT) + f64::from(u8::from(free == capacity))
}

fn share(part: u64, total: u64) -> f64 {
    match total {
        0 => 0.0,
        total => part as f64 / total as f64,
    }
}

/// Replaces a negative, infinite or NaN reading with zero.
fn sanitize(x: f64) -> f64 {
    if x.is_finite() { x.max(0.0) } else { 0.0 }
}

/// The mean of the free fractions of CPU and memory.
fn free_fraction(free: &Resources, capacity: &Resources) -> f64 {
    let cpu = share(free.cpu.0.into(), capacity.cpu.0.into());
    (cpu + share(free.memory.0, capacity.memory.0)) / 2.0
}
