//! Scores nodes. Each term is named so that `explain` can show it.

use prism_types::Resources;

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
}

impl Score {
    /// Scores a node from its latest report, its queued tasks per concurrency slot and its remaining capacity.
    pub(crate) fn new(
        weights: &Weights,
        view: &NodeView,
        waiting: u32,
        task_slots: u32,
        free: &Resources,
        capacity: &Resources,
    ) -> Self {
        let queue = f64::from(waiting) / f64::from(task_slots.max(1));
        Self {
            rtt: weights.rtt * sanitize(view.rtt_ms) / 100.0,
            load: weights.load * sanitize(view.load),
            queue: weights.queue * queue.min(4.0),
            unreliability: weights.unreliability * (1.0 - sanitize(view.reliability).min(1.0)),
            pack: weights.pack * free_fraction(free, capacity),
        }
    }

    /// The sum of all terms.
    pub fn total(&self) -> f64 {
        self.rtt + self.load + self.queue + self.unreliability + self.pack
    }
}

/// Replaces a negative, infinite or NaN reading with zero.
fn sanitize(x: f64) -> f64 {
    if x.is_finite() { x.max(0.0) } else { 0.0 }
}

/// The mean of the free fractions of CPU and memory.
fn free_fraction(free: &Resources, capacity: &Resources) -> f64 {
    let share = |free: u64, total: u64| match total {
        0 => 0.0,
        total => free as f64 / total as f64,
    };
    let cpu = share(free.cpu.0.into(), capacity.cpu.0.into());
    (cpu + share(free.memory.0, capacity.memory.0)) / 2.0
}
