//! Handles the instances of a node that goes offline, returns or is removed.

use prism_types::{InstanceState, NodeId, NodeState, WorkloadReason};

use super::instance;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::single::LossEvidence;
use crate::{InstanceRecord, Node, NodeAffinity, State};

/// Sandboxes and agents' runs are lost. Workload instances may still be running, so they are only disconnected.
pub(crate) fn node_offline(d: &mut ChangeBuilder<'_>, node: &Node) {
    let state = d.state;
    for old in state.instances_on(node) {
        if waits_for_node(state, old) {
            instance::store(
                d,
                InstanceRecord {
                    disconnected: true,
                    ..old.clone()
                },
            );
        } else {
            let lost = crate::agents::decide::runs::with_lease_wait(d, old, LossEvidence::Silent);
            instance::abandon(
                d,
                &lost,
                format!("its node {} is offline", node.record.name),
            );
        }
    }
}

/// A stopping instance with node data stays active until its node confirms the stop. Otherwise its
/// replacement could start on the same volume while it is still writing.
fn waits_for_node(state: &State, instance: &InstanceRecord) -> bool {
    state.workload_of(instance).is_some_and(|workload| {
        instance.state != InstanceState::Stopping
            || (instance.spec.has_node_data() && !workload.deleting)
    })
}

/// Adopts disconnected instances as last reported. The session handshake then reports any differences.
pub(crate) fn node_registered(d: &mut ChangeBuilder<'_>, node: &Node) {
    if node.record.state != NodeState::Offline {
        return;
    }
    let state = d.state;
    for old in state.instances_on(node) {
        instance::store(
            d,
            InstanceRecord {
                disconnected: false,
                ..old.clone()
            },
        );
    }
}

/// Loses the workload instances that are on the node or wait for it. Finished ones only release
/// their disk quota: their outcome is unchanged, so the controller does not run them again.
pub(crate) fn node_removed(d: &mut ChangeBuilder<'_>, node: &Node) {
    let (state, id) = (d.state, node.record.id);
    for old in state.instances_on(node).chain(waiting_for(state, id)) {
        let lost = InstanceRecord {
            node: None,
            disk_node: None,
            cause: Some(WorkloadReason::NodeOffline),
            ..crate::agents::decide::runs::with_lease_wait(d, old, LossEvidence::Unconfirmed)
        };
        instance::abandon(
            d,
            &lost,
            format!("its node {} was removed", node.record.name),
        );
    }
    let kept = state.instances_kept(id).filter_map(|id| state.instance(id));
    for old in kept.filter(|i| i.is_workload() && i.state.is_final()) {
        instance::store(
            d,
            InstanceRecord {
                node: None,
                ..old.clone()
            },
        );
    }
    crate::workloads::decide::lost_slots::node_removed(d, &node.record);
    crate::volumes::decide::node_removed(d, id);
}

fn waiting_for(state: &State, node: NodeId) -> impl Iterator<Item = &InstanceRecord> {
    state
        .instances_pending()
        .filter(move |i| i.affinity == Some(NodeAffinity::Required(node)))
}
