//! Schedules waking and pending sandboxes. They go before all other work, because a user is waiting for each.

use prism_spec::{InstanceSpec, KindSpec};
use prism_state::{InstanceRecord, Plan, State};

use crate::Config;
use crate::claims::{Claimant, InstanceClaim, claim_for_instances};
use crate::node_search::{NodeSearch, Spread};
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::quota::Quotas;

/// A round stops after this many different specs that fit nowhere.
const UNSCHEDULABLE_MAX: usize = 16;

pub(crate) fn plan<'a>(
    pool: &mut CandidatePool<'a>,
    quotas: &Quotas<'_>,
    config: &Config,
    plan: &mut Plan,
) {
    let state = pool.state;
    for sandbox in state.sandboxes_waking() {
        plan_wake(pool, sandbox, plan);
    }
    let mut unschedulable: Vec<&InstanceRecord> = Vec::new();
    let mut last: Option<(&InstanceSpec, NodeSearch<'a>)> = None;
    for sandbox in state.sandboxes_pending() {
        if plan.instances.len() >= config.instances_max as usize
            || unschedulable.len() == UNSCHEDULABLE_MAX
        {
            break;
        }
        let (spec, need) = (&*sandbox.spec, needs_of(pool.state, sandbox));
        if unschedulable
            .iter()
            .any(|failed| needs_at_least(spec, &failed.spec))
            || !quotas.admits(pool, sandbox, &need)
        {
            continue;
        }
        // A burst of equal sandboxes shares one search.
        last = last.filter(|(other, _)| needs_at_least(spec, other) && needs_at_least(other, spec));
        let (_, search) = last.get_or_insert_with(|| {
            (
                spec,
                NodeSearch::new(pool, config, need, Spread::Off, None, sandbox.id.0),
            )
        });
        match search.find(pool, None) {
            Some(node_index) => {
                plan.instances
                    .push((sandbox.id, search.place(pool, node_index)));
                quotas.take_instance(sandbox);
            }
            None => unschedulable.push(sandbox),
        }
    }
    for sandbox in unschedulable {
        let claim = InstanceClaim {
            need: needs_of(pool.state, sandbox),
            since: sandbox.created,
            priority: 0,
            count: 1,
            one_per_node: true,
        };
        let node_indices = 0..pool.nodes.len();
        claim_for_instances(pool, &claim, node_indices, plan);
    }
}

/// Gives a paused sandbox the memory that it has released, or claims its node until that is free.
fn plan_wake<'a>(pool: &mut CandidatePool<'a>, sandbox: &'a InstanceRecord, plan: &mut Plan) {
    let Some((node, index)) = sandbox.node.and_then(|id| Some((id, pool.load(id)?))) else {
        return;
    };
    let released = pool.state.released_by(sandbox).unwrap_or_default();
    // The sandbox is on the node already, so only capacity matters.
    let need = PlacementNeeds {
        resources: &released,
        limit: released,
        instance: None,
        ..needs_of(pool.state, sandbox)
    };
    if pool.fits_now(index, &need) {
        pool.nodes[index].reserve(&released, 1);
        plan.instances.push((sandbox.id, node));
        return;
    }
    let claim = InstanceClaim {
        need,
        since: sandbox.created,
        priority: 0,
        count: 1,
        one_per_node: true,
    };
    claim_for_instances(pool, &claim, index..index + 1, plan);
}

fn needs_of<'a>(state: &'a State, sandbox: &'a InstanceRecord) -> PlacementNeeds<'a> {
    PlacementNeeds::of_instance(state, &sandbox.spec, Some(Claimant::of(sandbox)))
}

/// Whether every node that refuses `other` also refuses `spec`.
fn needs_at_least(spec: &InstanceSpec, other: &InstanceSpec) -> bool {
    let (own, others) = (&spec.attached, &other.attached);
    other.resources.fits(&spec.resources)
        && other.requests.fits(&spec.requests)
        && other.kind.name() == spec.kind.name()
        && (!spec.is_guest() || needs_same_monitor(spec, other))
        && other.image() == spec.image()
        && (spec.pause.idle.is_some() || other.pause.idle.is_none())
        && (spec.needs_staging() || !other.needs_staging())
        && (others.paths.is_empty() || !own.paths.is_empty())
        && (own.restricts_nodes() || !others.restricts_nodes())
        && (own.needs_format_5() || !others.needs_format_5())
        && others.placement == own.placement
        && others.publish.iter().all(|p| own.publish.contains(p))
        && others.volumes.iter().all(|v| own.volumes.contains(v))
        && others.devices.iter().all(|d| own.devices.contains(d))
}

/// Whether two guests ask for the same monitor, and for the features that only some monitors have.
fn needs_same_monitor(spec: &InstanceSpec, other: &InstanceSpec) -> bool {
    let monitor = |it: &InstanceSpec| match &it.kind {
        KindSpec::MicroVm(microvm) => microvm.monitor,
        _ => None,
    };
    monitor(spec) == monitor(other)
        && spec.resources.cpu == other.resources.cpu
        && spec.attached == other.attached
        && spec.mounts == other.mounts
}
