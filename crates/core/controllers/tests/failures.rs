//! Tests how rollouts fail and roll back.

use prism_state::WorkloadChange;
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

/// A cluster whose first revision is ready, but not yet for `min_healthy`.
fn barely_ready() -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.apply(exclusive("a", 1));
    cluster.steps(2);
    assert_eq!(cluster.serving(), [(0, "a")]);
    assert_eq!(cluster.workload().stable_revision, None);
    cluster
}

#[test]
fn without_a_completed_revision_a_failure_returns_to_the_last_ready_one() {
    let mut cluster = barely_ready();
    cluster.apply(exclusive("hang", 1));
    cluster.steps(8);
    cluster.roll_out(exclusive("crash", 1));
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn a_revision_that_was_ready_before_a_stop_is_a_fallback() {
    let mut cluster = barely_ready();
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    cluster.change(WorkloadChange::Start);
    cluster.roll_out(exclusive("crash", 1));
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn a_failed_revision_is_no_fallback_even_if_it_is_ready() {
    let mut cluster = TestCluster::running(&[8], spec("crash", 1));
    let id = cluster.active().next().unwrap().id;
    cluster.report(id, InstancePhase::Running { since: cluster.now });
    cluster.roll_out(spec("sick", 1));
    assert_eq!(cluster.phase(), RolloutPhase::Failed);
}
