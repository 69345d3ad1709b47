//! Controllers decide which instances should exist. They are pure and level-triggered: the result
//! depends only on the state and the time, so a new leader continues where the last one stopped.
//!
//! A *parent* is an object that owns instances or jobs, such as a workload. In each round, before
//! placement, the leader calls [`reconcile`] for the parents that [`ReconcileQueue::take_due`]
//! returns, and applies the commands in order. If a command is rejected, the leader drops the rest
//! and reconciles the parent again after [`RETRY_DELAY`]. It passes every change, including the
//! controllers' own, to [`ReconcileQueue::observe`].

#![forbid(unsafe_code)]

mod agent;
mod autoscale;
mod pool;
mod queue;
mod schedule;
mod workload;

use prism_state::{Command, StartQueue, State};
use prism_types::{AgentId, JobId, Millis, ScheduleId, TimeMs, WorkloadId};

pub use autoscale::{ScaleHistory, ScaleMetrics, autoscale};
pub use pool::{
    DueCalls, PoolExplanation, PoolReason, ProviderCall, ProviderSchedule, explain_pool,
    explain_pools, explain_pools_for_job,
};
pub use prism_state::pool_mismatch;
pub use queue::ReconcileQueue;
pub use workload::{RolloutPreview, preview};

/// Delay before a parent is reconciled again after one of its commands was rejected.
pub const RETRY_DELAY: Millis = Millis(1_000);

/// Maximum number of instances that one reconcile pass changes. Those changes trigger the next pass.
pub const MAX_CHANGES: usize = 2_048;

/// An object whose instances or jobs a controller manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParentId {
    /// A workload.
    Workload(WorkloadId),
    /// A schedule.
    Schedule(ScheduleId),
    /// An agent that has an instance.
    Agent(AgentId),
    /// The agents that wait for an instance in one queue.
    AgentBacklog(StartQueue),
    /// The job of an agent's step.
    AgentJob(JobId),
    /// All pools.
    Pools,
}

/// The result of reconciling one parent.
#[derive(Debug, Default)]
pub struct Reconciled {
    /// Commands to apply, in order.
    pub commands: Vec<Command>,
    /// When to reconcile the parent again if nothing changes. Always in the future.
    pub wake_at: Option<TimeMs>,
}

/// Returns the next steps that bring a parent's instances closer to its spec.
pub fn reconcile(state: &State, parent: ParentId, now: TimeMs) -> Reconciled {
    match parent {
        ParentId::Agent(id) => agent::reconcile_run(state, id, now).unwrap_or_default(),
        ParentId::AgentBacklog(queue) => agent::reconcile_backlog(state, queue, now),
        ParentId::AgentJob(id) => agent::reconcile_job(state, id).unwrap_or_default(),
        ParentId::Pools => pool::reconcile(state, now),
        ParentId::Schedule(id) => schedule::reconcile(state, id, now).unwrap_or_default(),
        ParentId::Workload(id) => workload::reconcile(state, id, now).unwrap_or_default(),
    }
}
