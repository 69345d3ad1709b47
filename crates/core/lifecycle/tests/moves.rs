//! Sandboxes whose files arrive from another node.

use prism_lifecycle::{Effect, Input};
use prism_types::DesiredState;

use crate::node::{TestNode, sandbox};

fn arrival() -> Input {
    let mut source = TestNode::running(sandbox());
    source.apply(2, DesiredState::Stopped);
    Input::MovedIn(Box::new(source.journal.unwrap()))
}

#[test]
fn a_moved_sandbox_stays_stopped_and_then_starts_from_its_files() {
    let mut node = TestNode::new(sandbox());
    node.step(arrival());
    assert_eq!(node.in_flight, None);
    node.order(3, DesiredState::Running);
    node.wait(1);
    assert!(matches!(&node.in_flight, Some(Effect::Start(start)) if !start.fresh));
}

#[test]
fn a_late_arrival_leaves_a_running_sandbox_alone() {
    let mut node = TestNode::running(sandbox());
    node.step(arrival());
    assert!(node.is_running());
}
