//! Explains why an instance is on its node, or why it is waiting.

use std::collections::BTreeMap;

use prism_spec::InstanceSpec;
use prism_state::{InstanceRecord, NodeMismatch, State};
use prism_types::{InstanceState, NodeId, Resources};

use crate::claims::Claimant;
use crate::explain::{annotate_claims, quota_sentence, verdicts, wait_sentence};
use crate::holders::CapacityRequester;
use crate::node_search::required_node;
use crate::pool::{CandidatePool, PlacementNeeds};
use crate::{Config, Explanation, NodeFit, NodeVerdict, NodeView};

/// Explains an instance.
pub fn explain_instance(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    instance: &InstanceRecord,
) -> Explanation {
    let spec = &instance.spec;
    let mut need = PlacementNeeds::of_instance(state, spec, Some(Claimant::of(instance)));
    need.workload_slot = instance.workload_slot();
    let asks = CapacityRequester {
        namespace: &spec.namespace,
        job: None,
    };
    let mut nodes = verdicts(state, views, config, &need, asks);
    if let Some(required) = required_node(instance.affinity) {
        for other in nodes.iter_mut().filter(|n| n.node != required) {
            other.verdict = NodeFit::Rejected(NodeMismatch::other(
                "is not the node that the instance is pinned to",
            ));
        }
    }
    let own = nodes.iter_mut().find(|n| Some(n.node) == instance.node);
    let mut sentence = match (instance.state, own) {
        (InstanceState::Pending, _) => pending_sentence(state, views, config, instance, &mut nodes),
        (_, Some(own)) => {
            // The instance's own resources and ports must not count against its node.
            let mut pool = CandidatePool::new(state, views, config);
            if let Some(slot) = pool.load(own.node).filter(|_| !instance.state.is_final()) {
                own.verdict = NodeFit::Fits(pool.score(slot, &Resources::default()));
            }
            placed_sentence(instance, &own.name)
        }
        (_, None) => instance.state.to_string(),
    };
    if !instance.message.is_empty() {
        sentence += &format!(": {}", instance.message);
    }
    Explanation { sentence, nodes }
}

fn placed_sentence(instance: &InstanceRecord, node: &str) -> String {
    let mut sentence = match instance.next_restart {
        Some(_) => format!("RESTARTING on {node}"),
        None if instance.is_waking() => {
            format!("PAUSED on {node}, and waiting for memory to resume")
        }
        None if instance.is_paused() => format!("PAUSED on {node}"),
        None => format!("{} on {node}", instance.state),
    };
    if instance.disconnected {
        sentence += ", which is offline";
    } else if !instance.placement_note.is_empty() {
        sentence += &format!(" ({})", instance.placement_note);
    }
    if instance.guest().is_some_and(|guest| guest.emulated) {
        sentence += ", on an emulated CPU";
    }
    sentence
}

fn pending_sentence(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    instance: &InstanceRecord,
    nodes: &mut [NodeVerdict],
) -> String {
    let (spec, namespace) = (&instance.spec, &instance.spec.namespace);
    if let Some(why) = prism_state::AllowanceCheck::new(state).instance_reason(instance) {
        return why;
    }
    let used = state.usage(namespace);
    if let Some(quota) = quota_sentence(state, namespace, &used, &spec.charged(), 0) {
        return quota;
    }
    if required_node(instance.affinity).is_none()
        && let Some(group) = state
            .workload_of(instance)
            .and_then(|w| w.colocation_group())
        && let Some(why) = crate::colocation::explain(
            &mut CandidatePool::new(state, views, config),
            namespace,
            group,
        )
    {
        return why;
    }
    let is_over_share = crate::round(state, views, config, |outcome| {
        if outcome
            .plan
            .instances
            .iter()
            .any(|(id, _)| *id == instance.id)
        {
            return false;
        }
        annotate_claims(outcome.pool, Claimant::of(instance), namespace, nodes);
        outcome.over_share.contains(&Claimant::of(instance))
    });
    let wait = no_node_sentence(spec, required_node(instance.affinity), nodes);
    match is_over_share {
        true => format!(
            "namespace {namespace} has reached its fair share while jobs of other namespaces wait; {wait}"
        ),
        false => wait,
    }
}

/// Why no node takes an instance. For a pinned instance, only its node is named.
pub(crate) fn no_node_sentence(
    spec: &InstanceSpec,
    required: Option<NodeId>,
    nodes: &[NodeVerdict],
) -> String {
    let Some(required) = required else {
        return wait_sentence(&spec.charged(), nodes);
    };
    let Some(node) = nodes.iter().find(|n| n.node == required) else {
        return format!("pinned to node {required}, which was removed");
    };
    let data = if spec.has_node_data() {
        ", which has its data"
    } else {
        ""
    };
    let wait = wait_sentence(&spec.charged(), std::slice::from_ref(node));
    format!("waiting for node {}{data}; {wait}", node.name)
}
