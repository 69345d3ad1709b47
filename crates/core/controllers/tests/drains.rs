//! Tests moving instances off a draining node.

use prism_state::{ClusterCommand, Command};
use prism_types::{InstancePhase, Millis, RunReport};

use crate::cluster::*;

fn drain(limit: Option<Millis>) -> Command {
    Command::Cluster(ClusterCommand::Drain { id: node(0), limit })
}

#[test]
fn a_drain_moves_one_instance_at_a_time() {
    let mut cluster = TestCluster::running(&[3, 3], spec("a", 3));
    cluster.run(drain(None));
    cluster.settle();
    assert_eq!(cluster.ready_on(1), 3);
    assert_eq!((cluster.min_ready, cluster.max_active), (3, 4));
}

#[test]
fn exclusive_instances_stop_before_they_move() {
    let mut cluster = TestCluster::running(&[3, 3], exclusive("a", 3));
    cluster.run(drain(None));
    cluster.settle();
    assert_eq!(cluster.ready_on(1), 3);
    assert_eq!((cluster.min_ready, cluster.max_active), (2, 3));
}

#[test]
fn instances_stay_while_no_other_node_has_capacity() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    cluster.run(drain(None));
    cluster.settle();
    assert_eq!(cluster.ready_on(0), 2);
}

#[test]
fn instances_stopped_at_the_deadline_are_replaced() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    cluster.run(drain(Some(Millis(1_000))));
    cluster.settle();
    assert_eq!(cluster.ready().count(), 0);
    cluster.register(1, 2);
    cluster.settle();
    assert_eq!(cluster.ready_on(1), 2);
}

#[test]
fn cancelling_a_drain_deletes_the_replacement() {
    let mut cluster = TestCluster::running(&[2], spec("a", 1));
    let before = cluster.ready_ids();
    cluster.run(drain(None));
    cluster.settle();
    cluster.run(Command::Cluster(ClusterCommand::Cordon {
        id: node(0),
        on: false,
    }));
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
    assert_eq!(cluster.active().count(), 1);
}

#[test]
fn a_finished_instance_neither_moves_nor_blocks_a_drain() {
    let mut cluster = TestCluster::running(&[2, 2], spec("a", 2));
    let exit = InstancePhase::Exited(RunReport::not_started(cluster.now, "x"));
    cluster.report(cluster.ready_ids()[0], exit);
    cluster.run(drain(None));
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (0, 1));
}
