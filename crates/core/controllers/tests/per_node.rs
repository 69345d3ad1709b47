//! Tests workloads with one instance on each eligible node.

use prism_state::{ClusterCommand, Command};
use prism_types::RolloutPhase;

use crate::cluster::*;

#[test]
fn a_joining_node_gets_an_instance() {
    let mut cluster = TestCluster::running(&[4], spec_with("a", "replicas: per_node"));
    cluster.register(1, 4);
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (1, 1));
}

#[test]
fn instances_follow_the_labels_of_nodes() {
    let mut cluster = TestCluster::running(
        &[4, 4],
        spec_with("a", "replicas: per_node\nconstraints: {disk: ssd}"),
    );
    cluster.register_with(1, 4, |node| {
        node.labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (0, 1));
    cluster.register(1, 4);
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (0, 0));
}

#[test]
fn an_unreachable_driver_removes_nothing() {
    let mut cluster = TestCluster::running(&[4], spec_with("a", "replicas: per_node"));
    let before = cluster.ready_ids();
    cluster.register_with(0, 4, |node| node.offers.kinds.clear());
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
}

#[test]
fn an_offline_node_keeps_its_instance() {
    let mut cluster = TestCluster::running(&[4, 4], spec_with("a", "replicas: per_node"));
    let before = cluster.ready_ids();
    cluster.disconnect(0);
    cluster.settle();
    cluster.reconnect(0, 4);
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
    assert_eq!(cluster.max_active, 2);
}

#[test]
fn a_cordoned_node_is_updated_when_it_reopens() {
    let mut cluster = TestCluster::running(&[4, 4], spec_with("a", "replicas: per_node"));
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: true,
    }));
    cluster.roll_out(spec_with("b", "replicas: per_node"));
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: false,
    }));
    cluster.settle();
    assert!(cluster.active().all(|i| i.spec.env["PROGRAM"] == "b"));
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn a_drain_removes_the_instance() {
    let mut cluster = TestCluster::running(&[4, 4], spec_with("a", "replicas: per_node"));
    cluster.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (0, 1));
}

#[test]
fn instances_with_a_volume_are_updated_node_by_node() {
    let mut cluster = TestCluster::running(&[4, 4, 4], with_volume("a", "replicas: per_node"));
    cluster.roll_out(with_volume("b", "replicas: per_node"));
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
    assert_eq!(cluster.min_ready, 2);
    assert_eq!(cluster.max_active, 3);
}
