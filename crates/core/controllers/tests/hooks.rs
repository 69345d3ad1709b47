//! Tests the download and the hook that precede a rollout.

use prism_state::WorkloadChange;
use prism_types::{InstancePhase, InstanceRole, RolloutPhase, WorkloadReason};

use crate::cluster::*;

#[test]
fn the_download_finishes_before_an_old_instance_stops() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.apply(spec_with(
        "b",
        "image: registry.example/web:2\nupdate: {order: stop-first}",
    ));
    cluster.steps(2);
    assert_eq!(cluster.with_role(InstanceRole::Prefetch).len(), 1);
    assert_eq!(cluster.min_ready, 1);
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b")]);
    assert!(cluster.with_role(InstanceRole::Prefetch)[0].is_deleted());
}

#[test]
fn a_failed_download_stops_nothing() {
    let mut cluster = TestCluster::running(&[8], spec("a", 2));
    cluster.roll_out(spec_with(
        "missing",
        "image: registry.example/web:2\nupdate: {order: stop-first}",
    ));
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn a_failed_download_stops_nothing_on_a_full_node() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    cluster.roll_out(spec_with("missing", "image: registry.example/web:2"));
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn the_hook_runs_once_before_the_new_revision() {
    let mut cluster = TestCluster::running(&[8], spec("a", 2));
    cluster.apply(spec_with("b", "update: {before: [migrate]}"));
    cluster.steps(2);
    assert_eq!(cluster.with_role(InstanceRole::Replica).len(), 2);
    cluster.settle();
    cluster.change(WorkloadChange::Scale(3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    let hooks = cluster.with_role(InstanceRole::Hook);
    assert_eq!((hooks.len(), hooks[0].is_deleted()), (1, false));
    assert_eq!(hooks[0].spec.env["PROGRAM"], "b");
}

#[test]
fn a_failed_hook_stops_the_rollout() {
    let mut cluster = TestCluster::running(&[8], spec("a", 2));
    cluster.roll_out(spec_with("b", "update: {before: [fail]}"));
    assert_eq!(cluster.failure(), Some(WorkloadReason::HookFailed));
    assert_eq!(cluster.min_ready, 2);
    assert_eq!(cluster.with_role(InstanceRole::Replica).len(), 2);
}

#[test]
fn a_first_revision_starts_nothing_until_its_hook_succeeds() {
    let mut cluster = TestCluster::running(&[8], spec_with("a", "update: {before: [fail]}"));
    assert_eq!(cluster.active().count(), 0);
    cluster.roll_out(spec_with("a", "update: {before: [migrate]}"));
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn a_lost_replica_is_replaced_during_the_download_and_the_hook() {
    for (fields, phase) in [
        (
            "image: registry.example/web:2\nupdate: {order: stop-first}",
            RolloutPhase::Fetching,
        ),
        ("update: {before: [migrate]}", RolloutPhase::Hook),
    ] {
        let mut cluster = TestCluster::running(&[1, 8], spec("a", 2));
        cluster.apply(spec_with("b", fields));
        cluster.reconcile();
        cluster.disconnect(0);
        cluster.reconcile();
        assert_eq!(cluster.phase(), phase);
        let replicas = cluster.with_role(InstanceRole::Replica);
        assert_eq!(replicas.len(), 3);
        assert!(replicas.iter().all(|i| i.spec.env["PROGRAM"] == "a"));
        cluster.settle();
        assert_eq!(cluster.serving(), [(0, "b"), (1, "b")]);
    }
}

#[test]
fn lost_replicas_are_replaced_after_a_failed_hook() {
    let mut cluster = TestCluster::running(&[1, 8], spec("a", 2));
    cluster.roll_out(spec_with("b", "update: {before: [fail], rollback: false}"));
    cluster.disconnect(0);
    cluster.report(cluster.ready_ids()[0], InstancePhase::Gone);
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "a"), (1, "a")]);
    cluster.reconnect(0, 1);
    cluster.settle();
    assert_eq!(cluster.active().count(), 2);
    assert_eq!(cluster.phase(), RolloutPhase::Failed);
}
