//! Tests how rollouts fail and roll back.

use prism_types::{InstancePhase, InstanceState, RolloutPhase, WorkloadReason};

use crate::cluster::*;

#[test]
fn a_crash_loop_rolls_back_and_keeps_the_old_instances() {
    let mut cluster = TestCluster::running(&[8], spec("a", 3));
    let before = cluster.ready_ids();
    cluster.roll_out(spec("crash", 3));
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert_eq!(cluster.ready_ids(), before);
}

#[test]
fn the_failed_check_and_its_instance_are_kept_until_the_next_revision() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.roll_out(spec("sick", 1));
    assert_eq!(cluster.failure(), Some(WorkloadReason::Unhealthy));
    let failure = cluster.workload().rollout.failure.clone().unwrap();
    assert!(failure.message.contains("status 500"));
    let id = failure.instance.unwrap();
    let failed = cluster.state.instance(id).unwrap();
    assert_eq!(
        (failed.state, failed.is_deleted()),
        (InstanceState::Stopped, false)
    );
    cluster.roll_out(spec("b", 1));
    assert!(cluster.state.instance(id).unwrap().is_deleted());
}

#[test]
fn an_instance_that_never_becomes_healthy_misses_the_deadline() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.roll_out(spec_with("hang", "update: {deadline: 10s}"));
    assert_eq!(cluster.failure(), Some(WorkloadReason::DeadlineExceeded));
    assert_eq!(cluster.min_ready, 1);
}

#[test]
fn without_rollback_a_failed_rollout_pauses() {
    let mut cluster = TestCluster::running(&[8], spec("a", 2));
    cluster.roll_out(spec_with("crash", "update: {rollback: false}"));
    assert_eq!(cluster.phase(), RolloutPhase::Failed);
    assert_eq!(cluster.serving(), [(0, "a"), (1, "a")]);
    assert_eq!(cluster.active().count(), 2);
}

#[test]
fn a_failed_first_revision_completes_when_it_recovers() {
    let mut cluster = TestCluster::running(&[8], spec("crash", 1));
    assert_eq!(cluster.phase(), RolloutPhase::Failed);
    let id = cluster.active().next().unwrap().id;
    cluster.report(id, InstancePhase::Running { since: cluster.now });
    cluster.settle();
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
}

#[test]
fn the_only_instance_is_not_stopped_for_capacity() {
    let mut cluster = TestCluster::running(&[1], spec("a", 1));
    cluster.roll_out(spec("b", 1));
    assert_eq!(cluster.failure(), Some(WorkloadReason::NoCapacity));
    assert_eq!(cluster.min_ready, 1);
}

#[test]
fn a_stated_max_unavailable_holds_without_capacity() {
    let mut cluster = TestCluster::running(&[3], spec("a", 3));
    cluster.roll_out(spec_with("b", "update: {max_unavailable: 0}"));
    assert_eq!(cluster.failure(), Some(WorkloadReason::NoCapacity));
    assert_eq!(cluster.min_ready, 3);
}

#[test]
fn max_unavailable_can_allow_a_gap_for_capacity() {
    let mut cluster = TestCluster::running(&[1], spec("a", 1));
    cluster.roll_out(spec_with("b", "update: {max_unavailable: 1}"));
    assert_eq!(cluster.serving(), [(0, "b")]);
}
