//! The scheduler: filters nodes, scores them and assigns ranges of queued tasks. [`plan`] is a pure function of the
//! state, node reports and weights, and `decide` validates its result again. [`explain_job`] and [`explain_instance`]
//! describe the outcome to users.

#![forbid(unsafe_code)]

mod claims;
mod config;
mod explain;
mod fair;
mod holders;
mod instances;
mod pool;
mod queue;
mod quota;
mod recalls;
mod score;
mod share;
mod tasks;
mod urgency;

use std::collections::BTreeMap;

use prism_state::{Job, Plan, State};
use prism_types::{JobId, NodeId};

pub use config::{Config, JOBS_MAX, NodeView, Weights};
pub use explain::{
    Explanation, NodeFit, NodeVerdict, exceeding, explain_instance, explain_job, lacking,
};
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

/// Plans placements for what waits: instances first (someone is waiting for them), then tasks by priority and age, fairly
/// between the namespaces and jobs of one priority. Nodes without a view are not used.
///
/// Costs the number of nodes once, and then what it places; a task's cost does not grow with nodes or with the job.
pub fn plan(state: &State, views: &BTreeMap<NodeId, NodeView>, config: &Config) -> Plan {
    round(state, views, config, |plan, _, _| plan)
}

/// Whom the plan that would be made now keeps room for.
#[derive(Default)]
struct ReservedCapacity {
    nodes: BTreeMap<NodeId, JobId>,
    /// Of the quota of the job that asks.
    quota: Option<JobId>,
    /// Or for an instance.
    quota_for_instance: bool,
}

fn kept(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    job: &Job,
) -> ReservedCapacity {
    let claim = |slot: &pool::CandidateNode<'_>| Some((slot.node.record().id, slot.claimed?));
    round(state, views, config, |_, pool, quotas| ReservedCapacity {
        nodes: pool.slots.iter().filter_map(claim).collect(),
        quota: quotas.kept_for(job),
        quota_for_instance: quotas.is_kept_for_instance(&job.spec().namespace),
    })
}

/// Plans, and lets `read` take what it needs of the plan and of the nodes as it leaves them.
fn round<T>(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    read: impl FnOnce(Plan, &pool::Pool<'_>, &quota::Quotas<'_>) -> T,
) -> T {
    let mut pool = pool::Pool::new(state, views, config);
    let quotas = quota::Quotas::new(state);
    let instances = instances::plan(state, &mut pool, &quotas, config);
    let (placements, recalls) = tasks::plan(state, &mut pool, &quotas, config);
    let plan = Plan {
        placements,
        instances,
        recalls,
    };
    read(plan, &pool, &quotas)
}
