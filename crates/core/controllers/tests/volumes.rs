//! Tests workloads with data on a node.

use prism_state::{ClusterCommand, Command, WorkloadChange};
use prism_types::{RolloutPhase, WorkloadReason};

use crate::cluster::*;

#[test]
fn two_revisions_never_share_a_writable_volume() {
    for (program, update) in [
        ("b", ""),
        ("crash", ""),
        ("b", "update: {before: [migrate]}"),
        ("b", "update: {before: [fail]}"),
    ] {
        let mut cluster = TestCluster::running(&[8], with_volume("a", "replicas: 3"));
        cluster.roll_out(with_volume(program, update));
        assert_eq!(cluster.max_revisions, 1);
        assert_eq!(cluster.ready().count(), 3);
    }
}

#[test]
fn start_first_allows_an_overlap() {
    let mut cluster = TestCluster::running(&[8], with_volume("a", ""));
    cluster.roll_out(with_volume("b", "update: {order: start-first}"));
    assert_eq!(cluster.serving(), [(0, "b")]);
    assert_eq!(cluster.min_ready, 1);
}

#[test]
fn an_instance_waits_for_the_node_with_its_data() {
    let mut cluster = TestCluster::running(&[2, 2], with_volume("a", ""));
    let before = cluster.ready_ids();
    cluster.disconnect(0);
    cluster.roll_out(with_volume("b", "update: {deadline: 10s}"));
    assert_eq!(cluster.failure(), Some(WorkloadReason::WaitingForNode));
    assert!(
        cluster
            .workload()
            .rollout
            .failure
            .as_ref()
            .unwrap()
            .message
            .contains("n0")
    );
    cluster.reconnect(0, 2);
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert_eq!(cluster.max_active, 1);
}

#[test]
fn scaling_down_does_not_forget_a_disconnected_writer() {
    let mut cluster = TestCluster::running(&[2, 2], with_volume("a", ""));
    cluster.disconnect(0);
    cluster.change(WorkloadChange::Scale(0));
    cluster.settle();
    cluster.roll_out(with_volume("b", "replicas: 1"));
    assert_eq!(cluster.state.instances().count(), 1);
    cluster.reconnect(0, 2);
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b")]);
    assert_eq!(cluster.max_revisions, 1);
}

#[test]
fn a_drain_does_not_move_an_instance_away_from_its_data() {
    let mut cluster = TestCluster::running(&[2, 2], with_volume("a", ""));
    cluster.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    cluster.settle();
    assert_eq!(cluster.ready().count(), 0);
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: false,
    }));
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (1, 0));
}

#[test]
fn an_instance_on_a_cordoned_node_stays_until_it_can_be_replaced() {
    let mut cluster = TestCluster::running(&[2, 2], with_volume("a", ""));
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: true,
    }));
    cluster.roll_out(with_volume("b", ""));
    assert_eq!(cluster.min_ready, 1);
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: false,
    }));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b")]);
}
