//! Predicts where the instances of a workload spec would run, using the planner's own node search.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{InstanceSpec, WorkloadSpec};
use prism_state::{NodeAffinity, NodeMismatch, State, Usage, instance_mismatch};
use prism_types::{Id, InstanceId, Name, NodeId};

use crate::explain::{lacking, quota_sentence, verdicts};
use crate::explain_instance::no_node_sentence;
use crate::holders::CapacityRequester;
use crate::node_search::{NodeSearch, Spread};
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::{Config, NodeFit, NodeView};

/// Where new instances would run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstancePreview {
    /// The node of each instance that fits now.
    pub nodes: Vec<NodeId>,
    /// The number of instances that would wait.
    pub unplaced: u32,
    /// Why the first of those would wait.
    pub reason: Option<String>,
}

/// Previews `count` new instances, as if the `released` instances had stopped. Other waiting work and preemption are
/// not considered.
pub fn preview_instances(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    spec: &WorkloadSpec,
    count: u32,
    released: &[InstanceId],
) -> InstancePreview {
    let (instance, namespace) = (&*spec.instance, &spec.instance.namespace);
    let mut pool = CandidatePool::new(state, views, config);
    pool.load_all();
    let mut used = release(&mut pool, namespace, released);
    let existing = state.workload_named(namespace, &spec.name);
    // Existing replicas count for spreading only if they stay.
    let scaled = existing.map(|workload| workload.id).filter(|id| {
        released.is_empty()
            && state
                .workload_spec(*id)
                .is_some_and(|old| old.same_meaning(instance))
    });
    let kept: u32 = scaled.map_or(0, |id| state.replicas_by_node(id).map(|(_, n)| n).sum());
    let pins = existing.filter(|_| instance.has_node_data() && !spec.policy.per_node);
    let can_run = |id: &NodeId| {
        state
            .node(*id)
            .is_some_and(|node| instance_mismatch(node.record(), instance).is_none())
    };
    let need = PlacementNeeds::of_instance(state, instance, None);
    let mut search = NodeSearch::new(&pool, config, need, Spread::of(&spec.policy), scaled, Id(0));
    let mut preview = InstancePreview {
        unplaced: count,
        ..InstancePreview::default()
    };
    let group = spec
        .policy
        .colocate
        .as_ref()
        .filter(|_| !spec.policy.per_node);
    let group_node = group.and_then(|group| state.colocation_node(namespace, group));
    for replica in kept..kept.saturating_add(count) {
        if let Some(quota) = quota_sentence(state, namespace, &used, &instance.charged(), 0) {
            preview.reason.get_or_insert(quota);
            break;
        }
        let required = pins
            .and_then(|w| w.data_nodes.get(&replica).copied())
            .or(group_node)
            .filter(can_run)
            .or(group.and(preview.nodes.first().copied()));
        search.need.workload_slot = existing.map(|workload| (workload.id, replica));
        let found = search.find(&mut pool, required.map(NodeAffinity::Required));
        if let Some(node_index) = found.filter(|node_index| {
            !spec.policy.per_node || search.replicas_on(&pool, *node_index) == 0
        }) {
            preview.nodes.push(search.place(&mut pool, node_index));
            preview.unplaced -= 1;
            used.resources = used.resources.plus(&instance.charged(), 1);
            continue;
        }
        preview
            .reason
            .get_or_insert_with(|| wait_reason(&pool, config, instance, search.need, required));
        if required.is_none() {
            break;
        }
    }
    preview
}

/// Frees the resources of instances, and returns the namespace's usage without them.
fn release(pool: &mut CandidatePool<'_>, namespace: &Name, released: &[InstanceId]) -> Usage {
    let state = pool.state;
    let mut used = state.usage(namespace);
    let released: BTreeSet<_> = released.iter().collect();
    for instance in released.into_iter().filter_map(|id| state.instance(*id)) {
        let Some(node) = instance.node.filter(|_| !instance.state.is_final()) else {
            continue;
        };
        let spec = &instance.spec;
        if spec.namespace == *namespace && !instance.disconnected {
            used.resources = used.resources.minus(&spec.charged(), 1);
        }
        if let Some(candidate) = pool.load(node) {
            let candidate = &mut pool.nodes[candidate];
            candidate.free = candidate.free.plus(&spec.requests, 1);
        }
    }
    used
}

/// Why no node takes another instance after those that the preview has placed.
fn wait_reason(
    pool: &CandidatePool<'_>,
    config: &Config,
    spec: &InstanceSpec,
    need: PlacementNeeds<'_>,
    required: Option<NodeId>,
) -> String {
    let requester = CapacityRequester {
        namespace: &spec.namespace,
        job: None,
    };
    let mut nodes = verdicts(pool.state, pool.views, config, &need, requester);
    for (verdict, node) in nodes.iter_mut().zip(pool.state.nodes()) {
        let candidate = pool.index_of(node.record().no).map(|n| &pool.nodes[n]);
        let Some(candidate) =
            candidate.filter(|candidate| need.fits_empty(node, Some(&candidate.view)))
        else {
            continue;
        };
        verdict.verdict = NodeFit::Rejected(match need.resources.fits(&candidate.free) {
            true => need
                .storage_pool_mismatch(node, &candidate.disks)
                .unwrap_or_else(|| NodeMismatch::other("already has a replica")),
            false => NodeMismatch::other(format!(
                "would have {} free",
                lacking(need.resources, &candidate.free)
            )),
        });
    }
    no_node_sentence(spec, required, &nodes)
}
