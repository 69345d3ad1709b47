//! Plans new jobs on a sample of a large cluster. Fair shares, claims and preemption depend on every node, but they
//! matter only if some work must wait. A plan that starts every queued task therefore needs no other nodes.

use std::collections::BTreeMap;

use prism_state::{Job, Placement, Plan, State};
use prism_types::NodeId;

use crate::node_search::visit_order;
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::{Config, NodeView};

/// Up to this many samples' worth of nodes, a failed attempt would add too much to the cost of a round.
const SMALL_CLUSTER_SAMPLES: usize = 4;

/// Returns a plan that starts all queued tasks on a sample of nodes, or `None` if the round needs every node.
pub fn plan_on_sample(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
) -> Option<Plan> {
    if views.len() <= config.sample.saturating_mul(SMALL_CLUSTER_SAMPLES)
        || state.instances_pending().next().is_some()
        || state.sandboxes_waking().next().is_some()
        || state.queue().nth(config.jobs_max).is_some()
        || state.queue().any(depends_on_other_nodes)
    {
        return None;
    }
    let seed = state.queue().next()?.id().0;
    let mut pool = CandidatePool::new(state, views, config);
    let nodes = visit_order(&pool, config.sample, seed).take(config.sample);
    pool.load_sample(nodes);
    if !state.queue().all(|job| has_choice(&pool, job, config)) {
        return None;
    }
    let plan = crate::round_on(pool, config, |outcome| outcome.plan);
    let queued: usize = state.queue().map(|job| job.startable_len() as usize).sum();
    let started: usize = plan
        .placements
        .iter()
        .map(|p| p.tasks.len().min(p.slots as usize))
        .sum();
    let is_complete = started == queued
        && plan.recalls.is_empty()
        && plan.preemptions.is_empty()
        && !plan
            .placements
            .iter()
            .any(|p| returns_to_failed_node(state, p) || crowds_gpus(state, p, config));
    is_complete.then_some(plan)
}

fn depends_on_other_nodes(job: &Job) -> bool {
    job.slots_total() > 0 || job.spec().attached.verify
}

/// Whether enough sampled nodes fit the job for the score to avoid a slow or unreliable one.
fn has_choice(pool: &CandidatePool<'_>, job: &Job, config: &Config) -> bool {
    let need = PlacementNeeds::of_shape(pool.state, job);
    let mut fitting = (0..pool.nodes.len()).filter(|slot| pool.fits_now(*slot, &need));
    fitting.nth(config.sample / 4).is_some()
}

/// Whether tasks went beside free GPUs that they do not use. A node outside the sample might spare those.
fn crowds_gpus(state: &State, placement: &Placement, config: &Config) -> bool {
    let node = state.node(placement.node);
    let node = node.filter(|node| !node.record().capacity.gpu.is_none());
    config.weights.strand > 0.0
        && node.is_some_and(|node| {
            let job = state.job(placement.job);
            job.is_some_and(|job| crate::score::crowds_gpus(job.task_resources(), &node.free()))
        })
}

fn returns_to_failed_node(state: &State, placement: &Placement) -> bool {
    let found = state.job(placement.job).zip(state.node(placement.node));
    found.is_some_and(|(job, node)| {
        let mut tasks = placement.tasks.iter();
        tasks.any(|index| job.stats().failed_on(*index, node.record().no))
    })
}
