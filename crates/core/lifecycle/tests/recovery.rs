//! Daemon restarts and reboots.

use prism_lifecycle::{Effect, ExecAdmission, Input, ObservedRun, SavedInstance};
use prism_spec::{InstanceSpec, RestartMode};
use prism_types::DesiredState::{Deleted, Running, Stopped};
use prism_types::{Health, InstancePhase, StopCause};

use crate::node::{ID, TestNode, sandbox, workload};

#[test]
fn an_adopted_run_keeps_its_restarts_and_health() {
    let mut node = TestNode::running(workload("health: {tcp: 80}"));
    node.exit(1);
    node.wait(100);
    node.settle();
    node.wake();
    node.answer_probe(true);
    node.restart_daemon();
    assert_eq!(node.in_flight, None);
    assert_eq!(
        (node.status().restarts, node.status().health),
        (1, Health::Healthy)
    );
    node.wake();
    assert!(node.probe.is_some());
}

#[test]
fn an_exit_while_the_daemon_was_down_is_in_the_greeting() {
    let mut node = TestNode::running(sandbox());
    node.exit_silently(1);
    node.restart_daemon();
    assert!(matches!(node.status().phase, InstancePhase::Exited(_)));
    assert_eq!(node.manager.holdings(), [(ID, Some(node.status()))]);
}

#[test]
fn a_backoff_continues_without_counting_the_exit_twice() {
    let mut node = TestNode::running(workload(""));
    node.exit(1);
    node.wait(30);
    node.restart_daemon();
    node.settle();
    assert_eq!(node.wake(), 70);
    assert_eq!(node.status().restarts, 1);
}

#[test]
fn a_workload_returns_after_a_reboot_unless_it_was_stopped() {
    for desired in [Running, Stopped] {
        let mut node = TestNode::running(workload(""));
        node.order(2, desired);
        node.reboot();
        node.wait(100);
        node.settle();
        assert_eq!(node.is_running(), desired == Running);
    }
}

#[test]
fn a_sandbox_keeps_only_its_files_after_a_reboot() {
    let mut node = TestNode::running(sandbox());
    node.reboot();
    node.settle();
    assert!(node.manager.holdings().is_empty());
    assert!(node.journal.unwrap().has_disk);
}

#[test]
fn a_repeated_order_redoes_an_interrupted_start() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.restart_daemon();
    node.connect(&[]);
    node.order(1, Running);
    node.succeed();
    assert!(matches!(node.in_flight, Some(Effect::Start(start)) if start.fresh));
}

#[test]
fn an_interrupted_delete_finishes() {
    let mut node = TestNode::running(sandbox());
    node.order(2, Deleted);
    node.restart_daemon();
    node.settle();
    assert_eq!((node.journal, node.run), (None, None));
}

#[test]
fn a_legacy_record_takes_its_state_from_the_driver() {
    let record = SavedInstance::from_legacy(ID, &sandbox().to_sandbox().unwrap());
    for (mut node, expected) in [
        (TestNode::running(sandbox()), ExecAdmission::Running),
        (TestNode::new(sandbox()), ExecAdmission::Stopped),
    ] {
        node.journal = Some(record.clone());
        node.restart_daemon();
        node.settle();
        assert_eq!(node.manager.admission(ID), expected);
    }
}

#[test]
fn a_run_without_a_record_is_removed() {
    let mut node = TestNode::running(sandbox());
    node.journal = None;
    node.restart_daemon();
    assert_eq!(node.effects.last(), Some(&Effect::RemoveOrphan(ID)));
}

#[test]
fn a_sandbox_is_written_when_it_gets_a_disk_and_when_it_is_deleted() {
    let mut node = TestNode::new(sandbox());
    node.order(1, Running);
    node.step(Input::Prepared {
        id: ID,
        pinned_image: None,
    });
    node.settle();
    node.apply(2, Deleted);
    let (mut previous, mut written) = (None, Vec::new());
    for effect in &node.effects {
        if let Effect::Save(record) = effect
            && record.needs_write(previous.replace(record))
        {
            written.push((record.desired, record.has_disk));
        }
    }
    assert_eq!(written, [(Running, true), (Deleted, true)]);
}

#[test]
fn a_lost_link_restarts_only_workloads_that_are_members() {
    for (spec, restarts) in [
        (workload("restart: never"), 1),
        (workload("services: none"), 0),
        (sandbox(), 0),
    ] {
        let mut node = TestNode::running(spec);
        node.step(Input::LinkLost(ID));
        node.step(Input::LinkLost(ID));
        node.wait(100);
        node.settle();
        assert!(node.is_running());
        assert_eq!(node.status().restarts, restarts);
    }
}

fn service_without_restarts() -> TestNode {
    let mut spec = InstanceSpec::clone(&workload(""));
    spec.restart.policy = RestartMode::Never;
    spec.restart.on_unhealthy = true;
    TestNode::running(spec.into())
}

#[test]
fn a_service_without_restarts_resumes_after_a_reboot() {
    let mut node = service_without_restarts();
    node.reboot();
    node.wait(100);
    node.settle();
    assert!(node.is_running());
}

#[test]
fn a_service_without_restarts_resumes_after_its_node_stopped_it() {
    let mut node = service_without_restarts();
    let Some(ObservedRun::Exited(mut report)) = node.exit_silently(0) else {
        panic!("the service was not running");
    };
    report.cause = StopCause::Requested;
    node.observe(ObservedRun::Exited(report));
    node.wait(100);
    node.settle();
    assert!(node.is_running());
}
