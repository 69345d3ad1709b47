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
mod holders;
mod node_search;
mod pool;
mod preemption;
mod pressure;
mod preview;
mod queue;
mod quota;
mod recalls;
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
pub use pressure::Utilization;
pub use preview::{InstancePreview, preview_instances};
pub use score::Score;

/// Whether anything may want a place. Without it there is nothing to plan, however many nodes there are.
pub fn has_work(state: &State) -> bool {
    state.queue().next().is_some() || state.instances_pending().next().is_some()
}

/// Whether another plan may place more at once: this one, made of this state, is at a bound. A bound keeps a round short, and must
/// not keep what waits behind it until something else happens.
pub fn is_cut(state: &State, plan: &Plan, config: &Config) -> bool {
    let tasks = plan.placements.iter().map(|p| p.tasks.len()).sum::<usize>();
    let few = |n: usize, most: u32| u32::try_from(n).is_ok_and(|n| n < most);
    plan.places()
        && (!few(tasks, config.tasks_max)
            || !few(plan.instances.len(), config.instances_max)
            || state.queue().nth(config.jobs_max).is_some())
}

/// Plans placements: sandboxes first, then workloads, agents and tasks by priority and fair share. Nodes without a view are not used.
///
/// A round with queued jobs reads every node once. A round with only instances reads a sample, unless nothing in it fits.
pub fn plan(state: &State, views: &BTreeMap<NodeId, NodeView>, config: &Config) -> Plan {
    round(state, views, config, |outcome| outcome.plan)
}

/// A plan and the decisions behind it, which `explain` reports.
struct RoundOutcome<'r, 'a> {
    plan: Plan,
    pool: &'r pool::Pool<'a>,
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
    let mut pool = pool::Pool::new(state, views, config);
    let quotas = quota::Quotas::new(state);
    let mut plan = Plan::default();
    if state.queue().next().is_some() {
        pool.load_all();
    }
    // This sets the priority offsets, which also rank workloads.
    let lines = queue::ShapeQueues::new(state, &mut pool);
    sandboxes::plan(&mut pool, &quotas, config, &mut plan);
    let mut workloads = workloads::WorkloadQueue::new(&pool, config);
    tasks::plan(lines, &mut workloads, &mut pool, &quotas, config, &mut plan);
    // After a cut, free capacity may be due to jobs that the next round reaches.
    if plan.placements.is_empty() || !is_cut(state, &plan, config) {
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
