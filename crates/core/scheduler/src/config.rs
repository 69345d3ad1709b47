//! Scheduler inputs other than the state: weights, limits and each node's latest report.

use crate::Utilization;

/// A node's latest report to the leader. Not replicated.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NodeView {
    /// Number of tasks that the node wants queued in addition to those it can run. Higher for short
    /// tasks, so that none waits for a round trip; 0 disables queueing.
    pub credits: u32,
    /// Round-trip time in milliseconds.
    pub rtt_ms: f64,
    /// CPU utilisation from 0 to 1, or higher when overloaded.
    pub load: f64,
    /// Whether the node rejects new work because of memory or disk pressure.
    pub pressure: bool,
    /// Whether the send queue to the node is backed up. The node gets no new work until it drains.
    pub backlogged: bool,
    /// Decaying average of the fraction of runs that the node did not lose, from 0 to 1.
    pub reliability: f64,
    /// Measured usage, which affects only workloads.
    pub utilization: Utilization,
}

impl Default for NodeView {
    fn default() -> Self {
        Self {
            credits: 64,
            rtt_ms: 0.0,
            load: 0.0,
            pressure: false,
            backlogged: false,
            reliability: 1.0,
            utilization: Utilization::default(),
        }
    }
}

/// Coefficients of the score; lower scores are better.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Weights {
    /// Penalty per 100 ms of round-trip time. Default 1.
    pub rtt: f64,
    /// Penalty at full CPU utilisation. Default 1.
    pub load: f64,
    /// Penalty per queued task per concurrency slot, capped at 4 tasks per slot. Default 0.5.
    pub queue: f64,
    /// Penalty for a node that loses every run. Default 4.
    pub unreliability: f64,
    /// Penalty for capacity left unused. Positive values pack nodes; negative values spread work. Default 0.5.
    pub pack: f64,
    /// Penalty for using the CPU and memory that a node's free GPUs need. Default 4.
    pub strand: f64,
    /// Penalty for taking some of a node's free GPUs and leaving others. Ignored if `pack` is negative. Default 4.
    pub fragment: f64,
}

impl Default for Weights {
    fn default() -> Self {
        Self {
            rtt: 1.0,
            load: 1.0,
            queue: 0.5,
            unreliability: 4.0,
            pack: 0.5,
            strand: 4.0,
            fragment: 4.0,
        }
    }
}

/// Default maximum number of jobs per plan. The queues that send assignments must have capacity for this many.
pub const JOBS_MAX: usize = 256;

/// Coefficients and bounds of one planning round.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Config {
    /// Coefficients of the score.
    pub weights: Weights,
    /// Maximum number of tasks per plan. Default 20,000.
    pub tasks_max: u32,
    /// Maximum number of instances per plan. Default 2,000.
    pub instances_max: u32,
    /// Maximum number of jobs per plan. Default [`JOBS_MAX`].
    pub jobs_max: usize,
    /// Number of nodes with free capacity that are scored per job. Default 128.
    pub sample: usize,
    /// Nodes that are examined for one instance, unless none of them fits. Default 32.
    pub instance_sample: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            weights: Weights::default(),
            tasks_max: 20_000,
            instances_max: 2_000,
            jobs_max: JOBS_MAX,
            sample: 128,
            instance_sample: 32,
        }
    }
}
