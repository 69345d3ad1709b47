//! The session handshake.

use prism_lifecycle::{Effect, Input};
use prism_types::DesiredState::{Running, Stopped};

use crate::node::{ID, TestNode, sandbox, workload};

#[test]
fn the_first_order_of_a_session_may_lower_the_generation() {
    let mut node = TestNode::new(sandbox());
    node.apply(9, Running);
    node.connect(&[ID]);
    node.apply(2, Stopped);
    assert_eq!(node.final_generation(), Some(2));
}

#[test]
fn an_unknown_instance_stops_and_keeps_its_files_until_they_expire() {
    let mut node = TestNode::running(workload(""));
    node.connect(&[]);
    node.step(Input::Kept(Vec::new()));
    assert_eq!(node.effects.last(), Some(&Effect::MarkUnknown([ID].into())));
    node.settle();
    assert_eq!(node.manager.active().count(), 0);
    assert!(node.journal.as_ref().unwrap().has_disk);
    node.step(Input::UnknownExpired(ID));
    assert_eq!(node.in_flight, Some(Effect::Destroy(ID)));
}

#[test]
fn a_kept_instance_does_not_expire() {
    let mut node = TestNode::running(sandbox());
    node.connect(&[]);
    node.step(Input::Kept(vec![ID]));
    node.step(Input::UnknownExpired(ID));
    node.settle();
    assert!(node.journal.unwrap().has_disk);
}

#[test]
fn an_order_claims_an_unwanted_instance() {
    let mut node = TestNode::running(sandbox());
    node.connect(&[]);
    node.apply(2, Running);
    node.step(Input::Kept(Vec::new()));
    assert!(node.is_running() && !node.manager.has_unknown());
}

#[test]
fn a_versioned_exit_stays_in_the_greeting_until_a_handshake_confirms_it() {
    let mut node = TestNode::running(workload("restart: on-failure"));
    node.exit(0);
    node.settle();
    node.restart_daemon();
    assert_eq!(node.manager.holdings(), [(ID, Some(node.status()))]);
    node.connect(&[]);
    assert!(node.manager.holdings().is_empty());
}

#[test]
fn an_unversioned_exit_is_in_the_greeting_only_if_it_was_not_sent() {
    for connected in [true, false] {
        let mut node = TestNode::new(sandbox());
        node.apply(0, Running);
        if !connected {
            node.step(Input::SessionClosed);
        }
        node.exit(1);
        node.settle();
        assert_eq!(node.manager.holdings().is_empty(), connected);
    }
}

#[test]
fn a_wanted_instance_is_untouched_by_a_long_partition() {
    let mut node = TestNode::running(workload(""));
    let before = node.run.clone();
    node.step(Input::SessionClosed);
    node.wait(3_600_000);
    node.connect(&[ID]);
    node.apply(1, Running);
    assert_eq!(node.run, before);
}
