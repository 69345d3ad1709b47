//! Orders and their generations.

use prism_lifecycle::{Effect, ExecAdmission, Input};
use prism_spec::ImageRef;
use prism_types::DesiredState::{Deleted, Running, Stopped};
use prism_types::Millis;

use crate::node::{ID, TestNode, sandbox, workload};

#[test]
fn admission_follows_the_lifecycle() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    assert_eq!(node.manager.admission(ID), ExecAdmission::Starting);
    node.settle();
    assert_eq!(node.manager.admission(ID), ExecAdmission::Running);
    node.apply(2, Stopped);
    assert_eq!(node.manager.admission(ID), ExecAdmission::Stopped);
    node.apply(3, Deleted);
    assert_eq!(node.manager.admission(ID), ExecAdmission::Unknown);
}

#[test]
fn a_second_start_reuses_the_disk_and_its_image() {
    let image = Some(ImageRef::Named("debian@1".to_owned()));
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.step(Input::Prepared {
        id: ID,
        pinned_image: image.clone(),
    });
    node.settle();
    node.apply(2, Stopped);
    node.order(3, Running);
    let Some(Effect::Start(start)) = node.in_flight else {
        panic!("expected a start");
    };
    assert_eq!((start.fresh, start.pinned_image), (false, image));
}

#[test]
fn a_stop_uses_the_grace_period_of_the_spec() {
    let mut node = TestNode::running(workload("grace: 7s"));
    node.order(2, Stopped);
    let grace = Millis(7_000);
    assert_eq!(node.in_flight, Some(Effect::Stop { id: ID, grace }));
}

#[test]
fn an_older_order_is_ignored() {
    for desired in [Stopped, Deleted] {
        let mut node = TestNode::running(sandbox());
        node.apply(2, desired);
        node.apply(1, Running);
        assert!(!node.is_running());
    }
}

#[test]
fn only_a_new_or_unversioned_order_starts_a_finished_instance() {
    for (generation, starts) in [(1, false), (2, true), (0, true)] {
        let mut node = TestNode::running(sandbox());
        node.exit(1);
        node.apply(generation, Running);
        assert_eq!(node.is_running(), starts);
        assert_eq!(node.reports.last().unwrap().generation, generation);
    }
}

#[test]
fn stop_and_delete_are_answered_without_a_run() {
    for desired in [Stopped, Deleted] {
        let unknown = TestNode::new(sandbox());
        let finished = TestNode::running(sandbox());
        let in_backoff = TestNode::running(workload(""));
        for mut node in [unknown, finished, in_backoff] {
            node.exit(1);
            node.settle();
            node.order(2, desired);
            assert_eq!(node.final_generation(), Some(2));
            assert_eq!(node.manager.next_wake(), None);
        }
    }
}

#[test]
fn a_delete_during_a_start_waits_for_the_start() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.order(2, Deleted);
    assert_eq!(node.effects.last(), Some(&Effect::CancelStart(ID)));
    node.settle();
    assert_eq!(node.final_generation(), Some(2));
    assert_eq!(node.journal, None);
}

#[test]
fn a_start_during_a_stop_does_not_report_the_old_exit() {
    let mut node = TestNode::running(sandbox());
    node.order(2, Stopped);
    node.apply(3, Running);
    assert!(node.is_running());
    assert!(node.reports.iter().all(|status| !status.phase.is_final()));
}

#[test]
fn a_sandbox_that_never_had_a_disk_leaves_no_record() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.fail();
    node.settle();
    assert_eq!(node.final_generation(), Some(1));
    assert_eq!(node.journal, None);
}

#[test]
fn a_failed_second_start_keeps_the_disk() {
    let mut node = TestNode::running(sandbox());
    node.apply(2, Stopped);
    node.order(3, Running);
    node.fail();
    node.settle();
    assert_eq!(node.final_generation(), Some(3));
    assert!(node.journal.unwrap().has_disk);
}
