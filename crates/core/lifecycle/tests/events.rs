//! Driver events and completions: early, late, repeated and failed.

use prism_lifecycle::Effect;
use prism_types::DesiredState::{Deleted, Running, Stopped};

use crate::node::{ID, TestNode, sandbox, workload};

#[test]
fn an_exit_before_the_start_completes_is_reported_after_the_release() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.start_run();
    node.exit(1);
    node.complete(Ok(()));
    assert_eq!(node.in_flight, Some(Effect::Release(ID)));
    assert_eq!(node.final_generation(), None);
    node.succeed();
    assert_eq!(node.final_generation(), Some(1));
}

#[test]
fn a_completed_stop_waits_for_the_exit() {
    let mut node = TestNode::running(sandbox());
    node.order(2, Stopped);
    node.complete(Ok(()));
    assert_eq!(node.in_flight, None);
    assert_eq!(node.final_generation(), None);
    node.exit(0);
    node.settle();
    assert_eq!(node.final_generation(), Some(2));
}

#[test]
fn replayed_events_do_not_affect_the_next_run() {
    let mut node = TestNode::running(workload(""));
    let started = node.run.clone().unwrap();
    node.exit(1);
    let exited = node.run.clone().unwrap();
    node.settle();
    node.wake();
    node.effects.clear();
    node.observe(started);
    node.observe(exited);
    assert!(node.effects.is_empty(), "{:?}", node.effects);
}

#[test]
fn a_replayed_exit_is_released_but_not_reported_again() {
    let mut node = TestNode::running(sandbox());
    node.exit(1);
    let exited = node.run.clone().unwrap();
    node.settle();
    node.effects.clear();
    node.observe(exited);
    node.settle();
    assert_eq!(node.effects, [Effect::Release(ID)]);
}

#[test]
fn two_runs_never_share_a_start_time() {
    let mut node = TestNode::running(sandbox());
    node.exit(1);
    node.settle();
    node.order(2, Running);
    assert_eq!(node.in_flight, None);
    assert_eq!(node.wake(), 1);
    assert!(matches!(node.in_flight, Some(Effect::Start(_))));
}

#[test]
fn a_run_that_appears_after_a_failed_start_is_stopped() {
    let mut node = TestNode::new(workload(""));
    node.order(1, Running);
    node.fail();
    node.settle();
    node.start_run();
    node.settle();
    assert!(!node.is_running());
    assert_eq!(node.status().restarts, 1);
}

#[test]
fn stop_release_and_destroy_are_retried_with_backoff() {
    let mut node = TestNode::running(sandbox());
    node.order(2, Deleted);
    for _ in 0..3 {
        let operation = node.in_flight.clone();
        for delay in [100, 200] {
            node.fail();
            assert_eq!(node.wake(), delay);
            assert_eq!(node.in_flight, operation);
        }
        node.succeed();
    }
    assert_eq!(node.journal, None);
}
