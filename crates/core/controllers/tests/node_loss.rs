//! Tests instances on nodes that go offline and return.

use prism_types::RolloutPhase;

use crate::cluster::*;

#[test]
fn a_disconnected_instance_stays_wanted_until_its_replacement_is_stable() {
    let mut cluster = TestCluster::running(&[1, 1], spec("a", 1));
    let id = cluster.ready_ids()[0];
    cluster.disconnect(0);
    cluster.steps(3);
    assert!(!cluster.state.instance(id).unwrap().is_deleted());
    cluster.settle();
    assert!(cluster.state.instance(id).unwrap().is_deleted());
    assert_eq!(cluster.ready_on(1), 1);
}

#[test]
fn a_returning_instance_is_adopted() {
    let mut cluster = TestCluster::running(&[1], spec("a", 1));
    let before = cluster.ready_ids();
    cluster.disconnect(0);
    cluster.settle();
    cluster.reconnect(0, 1);
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
    assert_eq!(cluster.active().count(), 1);
}

#[test]
fn a_rollout_converges_after_an_outage_at_any_point() {
    for before in 0..20 {
        for length in [1, 4, 12] {
            for build in [spec_with, with_volume] {
                let mut cluster = TestCluster::running(&[2, 4], build("a", "replicas: 3"));
                cluster.apply(build("b", ""));
                cluster.steps(before);
                cluster.disconnect(0);
                cluster.steps(length);
                cluster.reconnect(0, 2);
                cluster.settle();
                assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
                assert_eq!(cluster.phase(), RolloutPhase::Complete);
            }
        }
    }
}
