//! Pausing and resuming a run.

use prism_lifecycle::{Effect, Input};
use prism_types::DesiredState;

use crate::node::{ID, TestNode, sandbox};

fn pausing() -> TestNode {
    let mut node = TestNode::running(sandbox());
    node.step(Input::SetPaused(ID, true));
    node
}

#[test]
fn a_pause_is_reported_once_the_driver_confirms_it() {
    let mut node = pausing();
    assert!(!node.status().paused);
    node.succeed();
    assert!(node.reports.last().unwrap().paused);
}

#[test]
fn a_failed_pause_is_not_retried() {
    let mut node = pausing();
    node.fail();
    node.wait(60_000);
    assert_eq!(node.in_flight, None);
    assert!(!node.status().paused);
}

#[test]
fn a_pause_survives_daemon_restarts_before_and_after_the_driver_call() {
    let mut node = pausing();
    node.restart_daemon();
    assert_eq!(node.in_flight, Some(Effect::SetPaused(ID, true)));
    node.succeed();
    node.restart_daemon();
    assert!(node.status().paused);
}

#[test]
fn a_resume_follows_the_pause_in_flight() {
    let mut node = pausing();
    node.step(Input::SetPaused(ID, false));
    node.succeed();
    assert_eq!(node.in_flight, Some(Effect::SetPaused(ID, false)));
    node.succeed();
    assert!(!node.status().paused);
}

#[test]
fn the_next_run_is_not_paused() {
    let mut node = pausing();
    node.apply(2, DesiredState::Stopped);
    assert!(!node.is_running());
    node.apply(3, DesiredState::Running);
    assert!(node.is_running() && !node.status().paused);
}

#[test]
fn an_order_pauses_the_run_and_a_later_order_does_not_resume_it() {
    let mut node = TestNode::running(sandbox());
    node.step(Input::Order(prism_spec::InstanceOrder {
        id: ID,
        generation: 1,
        desired: DesiredState::Running,
        spec: Some(sandbox()),
        replica: None,
        pause: true,
        ports: None,
    }));
    node.succeed();
    node.apply(1, DesiredState::Running);
    assert!(node.status().paused);
}
