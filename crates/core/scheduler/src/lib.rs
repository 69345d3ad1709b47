//! The scheduler: filters nodes, scores them and assigns ranges of queued tasks. [`plan`] is a pure function of the
//! state, node reports and weights, and `decide` validates its result again. [`explain_job`] and [`explain_instance`]
//! describe the outcome to users.

#![forbid(unsafe_code)]

mod borrowed;
mod claims;
mod colocation;
mod config;
mod explain;
mod explain_instance;
mod fair;
mod frozen;
mod holders;
mod mixed_gpus;
mod node_search;
mod pool;
mod preemption;
mod pressure;
mod preview;
mod queue;
mod quota;
mod recalls;
mod sampled;
mod sandboxes;
mod score;
mod share;
mod tasks;
mod urgency;
mod workload_share;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{Plan, State};
use prism_types::NodeId;

pub use config::{Config, JOBS_MAX, NodeView, Weights};
pub use explain::{Explanation, NodeFit, NodeVerdict, exceeding, explain_job, lacking};
pub use explain_instance::explain_instance;
pub use frozen::frozen_evictions;
pub use pressure::Utilization;
pub use preview::{InstancePreview, preview_instances};
#[doc(hidden)]
pub use sampled::plan_on_sample;
pub use score::Score;

/// Whether any job or instance is waiting to be scheduled. If not, planning can be skipped.
pub fn has_work(state: &State) -> bool {
    state.queue().next().is_some()
        || state.instances_pending().next().is_some()
        || state.sandboxes_waking().next().is_some()
}

/// Whether the plan hit a per-round limit. The caller should then plan again immediately, so that
/// the remaining work does not wait for an unrelated event.
pub fn is_truncated(state: &State, plan: &Plan, config: &Config) -> bool {
    let tasks = plan.placements.iter().map(|p| p.tasks.len()).sum::<usize>();
    let is_below = |n: usize, max: u32| u32::try_from(n).is_ok_and(|n| n < max);
    plan.has_placements()
        && (!is_below(tasks, config.tasks_max)
            || !is_below(plan.instances.len(), config.instances_max)
            || state.queue().nth(config.jobs_max).is_some())
}

/// Plans placements: sandboxes first, then workloads, agents and tasks by priority and fair share. Nodes without a view are not used.
///
/// A round with only new jobs or only instances reads a sample, if the work fits there. Other rounds read every node.
pub fn plan(state: &State, views: &BTreeMap<NodeId, NodeView>, config: &Config) -> Plan {
    plan_on_sample(state, views, config)
        .unwrap_or_else(|| round(state, views, config, |outcome| outcome.plan))
}

/// A plan and the decisions behind it, which `explain` reports.
struct RoundOutcome<'r, 'a> {
    plan: Plan,
    pool: &'r pool::CandidatePool<'a>,
    quotas: &'r quota::Quotas<'a>,
    /// Workloads and agents whose namespace has reached its fair share.
    over_share: BTreeSet<claims::Claimant>,
}

fn round<T>(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    read: impl FnOnce(RoundOutcome<'_, '_>) -> T,
) -> T {
    let mut pool = pool::CandidatePool::new(state, views, config);
    if state.queue().next().is_some() {
        pool.load_all();
    }
    round_on(pool, config, read)
}

fn round_on<T>(
    pool: pool::CandidatePool<'_>,
    config: &Config,
    read: impl FnOnce(RoundOutcome<'_, '_>) -> T,
) -> T {
    let state = pool.state;
    let quotas = quota::Quotas::new(state);
    // Moving the pool shortens its lifetime parameter to the borrow of `quotas`.
    let (mut pool, mut plan) = (pool, Plan::default());
    // This sets the priority offsets, which also rank workloads.
    let queues = queue::ShapeQueues::new(state, &mut pool);
    sandboxes::plan(&mut pool, &quotas, config, &mut plan);
    let mut workloads = workloads::WorkloadQueue::new(&pool, config);
    tasks::plan(
        queues,
        &mut workloads,
        &mut pool,
        &quotas,
        config,
        &mut plan,
    );
    // If the plan was truncated, the free capacity may belong to jobs that the next round will reach.
    if plan.placements.is_empty() || !is_truncated(state, &plan, config) {
        workloads.plan_down_to(i32::MIN, &mut pool, &quotas, &mut plan);
        workloads.plan_over_share(&mut pool, &quotas, &mut plan);
    }
    plan.preemptions = std::mem::take(&mut pool.preemptions);
    plan.recalls.sort_unstable();
    plan.recalls.dedup();
    read(RoundOutcome {
        plan,
        pool: &pool,
        quotas: &quotas,
        over_share: workloads.over_share(),
    })
}
