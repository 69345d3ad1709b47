//! Drift detection and repair, and drivers that are unreachable.

use prism_lifecycle::{Effect, ObservedRun};
use prism_types::DesiredState::{Deleted, Running, Stopped};
use prism_types::{DriftKind, InstancePhase, TimeMs, WorkloadReason};

use crate::node::{ID, TestNode, workload};

const SINCE: TimeMs = TimeMs(7);

/// Sends two inventories and lets the repair finish.
fn reconcile(node: &mut TestNode, generation: Option<u64>) {
    node.inventory(node.run.clone(), generation);
    assert!(node.drift().is_empty());
    node.inventory(node.run.clone(), generation);
    node.wait(100);
    node.settle();
}

#[test]
fn a_missing_run_is_started_again() {
    let mut node = TestNode::running(workload(""));
    node.run = None;
    reconcile(&mut node, None);
    assert_eq!(node.drift(), [DriftKind::Missing]);
    assert_eq!(node.status().cause, Some(WorkloadReason::Missing));
    assert!(node.is_running());
}

#[test]
fn an_exit_without_an_event_is_found() {
    let mut node = TestNode::running(workload(""));
    node.exit_silently(1);
    reconcile(&mut node, None);
    assert_eq!(node.drift(), [DriftKind::WrongState]);
    assert!(node.is_running());
}

#[test]
fn a_stopped_instance_that_was_started_from_outside_is_stopped() {
    let mut node = TestNode::running(workload(""));
    node.apply(2, Stopped);
    node.run = Some(ObservedRun::Running { since: SINCE });
    reconcile(&mut node, None);
    assert_eq!(node.drift(), [DriftKind::WrongState]);
    assert_eq!(node.run, None);
}

#[test]
fn a_run_that_was_restarted_from_outside_is_adopted() {
    let mut node = TestNode::running(workload(""));
    node.run = Some(ObservedRun::Running { since: SINCE });
    reconcile(&mut node, None);
    assert_eq!(node.status().phase, InstancePhase::Running { since: SINCE });
}

#[test]
fn only_a_run_of_another_generation_is_replaced() {
    for (found, is_replaced) in [(1, false), (9, true)] {
        let mut node = TestNode::running(workload(""));
        node.apply(2, Running);
        let before = node.run.clone();
        reconcile(&mut node, Some(found));
        assert_eq!(node.drift() == [DriftKind::WrongRevision], is_replaced);
        assert_eq!(node.run != before, is_replaced);
        assert!(node.is_running());
    }
}

#[test]
fn an_orphan_is_reported_once_and_removed_until_it_is_gone() {
    let mut node = TestNode::new(workload(""));
    for _ in 0..3 {
        node.inventory(Some(ObservedRun::Running { since: SINCE }), None);
    }
    assert_eq!(node.drift(), [DriftKind::Orphaned]);
    assert_eq!(node.effects[1..], [ID; 2].map(Effect::RemoveOrphan));
}

#[test]
fn inventories_that_race_with_restarts_show_no_drift() {
    let mut node = TestNode::running(workload(""));
    for _ in 0..3 {
        node.inventory(None, None);
        assert!(node.manager.suspects_drift(&node.kinds()));
        node.exit(1);
        node.wait(1_000);
        node.settle();
    }
    assert!(node.drift().is_empty());
}

#[test]
fn an_instance_of_an_unreachable_driver_keeps_its_status() {
    let mut node = TestNode::running(workload("health: {tcp: 80}"));
    let before = node.manager.holdings();
    node.restart_without_driver();
    assert_eq!(node.manager.holdings(), before);
    assert_eq!(node.manager.next_wake(), None);
    node.recover_driver();
    assert_eq!(node.manager.holdings(), before);
    assert_eq!(node.in_flight, None);
}

#[test]
fn a_deletion_waits_for_an_unreachable_driver() {
    let mut node = TestNode::running(workload(""));
    node.restart_without_driver();
    node.connect(&[ID]);
    node.apply(2, Deleted);
    assert_eq!(node.final_generation(), None);
    node.recover_driver();
    node.settle();
    assert_eq!(node.final_generation(), Some(2));
    assert_eq!((node.journal, node.run), (None, None));
}
