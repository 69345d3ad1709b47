//! Readiness by open ports.

use prism_lifecycle::{Input, PortScan};
use prism_services::EndpointState;
use prism_types::{DesiredState, PortCheck, PortStatus};

use crate::node::{ID, TestNode, workload};

fn started(edit: impl FnOnce(&mut PortCheck)) -> TestNode {
    let mut check = PortCheck {
        brief_wait: PortCheck::BRIEF_WAIT,
        strict: true,
        ..PortCheck::default()
    };
    edit(&mut check);
    let mut node = TestNode::new(workload(""));
    node.port_check = Some(Box::new(check));
    node.apply(1, DesiredState::Running);
    node
}

fn needs_port_80() -> TestNode {
    started(|check| check.required = [80].into())
}

/// Answers the next scan, and returns whether the instance then gets traffic.
fn answer(node: &mut TestNode, scan: PortScan) -> bool {
    node.wake();
    let token = node.scan.take().unwrap();
    node.step(Input::PortsScanned {
        id: ID,
        token,
        scan,
    });
    node.journal.as_ref().unwrap().endpoint_state() == EndpointState::Ready
}

/// The whole seconds until an instance with these open ports gets traffic.
fn ready_after(node: &mut TestNode, open: &[u16]) -> Option<u64> {
    let since = node.now.boot.0;
    let scan = PortScan::Found(PortStatus {
        open: open.iter().copied().collect(),
        ..PortStatus::default()
    });
    let is_ready = (0..200).any(|_| answer(node, scan.clone()));
    is_ready.then_some((node.now.boot.0 - since) / 1_000)
}

#[test]
fn a_program_that_listens_at_once_is_ready_at_once() {
    let mut node = needs_port_80();
    assert_eq!(ready_after(&mut node, &[80]), Some(0));
    assert!(node.now.boot.0 < 50);
}

#[test]
fn a_closed_port_keeps_traffic_away_across_a_daemon_restart() {
    let mut node = needs_port_80();
    node.restart_daemon();
    assert_eq!(ready_after(&mut node, &[81]), None);
    assert!(node.is_running() && node.status().health_detail.contains("port 80"));
}

#[test]
fn a_port_that_may_never_open_is_awaited_briefly() {
    let mut node = started(|check| check.expected = [80].into());
    assert_eq!(ready_after(&mut node, &[]), Some(5));
}

#[test]
fn an_undeclared_port_may_move_but_not_vanish() {
    for (open, seconds) in [
        ([5432, 41_000], Some(0)),
        ([5433, 41_000], Some(10)),
        ([5432; 2], Some(10)),
        ([41_000; 2], None),
    ] {
        let mut node = started(|check| check.inherited = [5432, 40_000].into());
        assert_eq!(ready_after(&mut node, &open), seconds, "{open:?}");
    }
}

#[test]
fn a_run_after_a_crash_waits_for_a_limited_time() {
    let mut node = needs_port_80();
    ready_after(&mut node, &[80]);
    node.exit(1);
    node.wait(100);
    node.settle();
    assert_eq!(ready_after(&mut node, &[]), Some(30));
}

#[test]
fn only_a_driver_that_can_never_scan_skips_the_wait() {
    let mut node = needs_port_80();
    assert!(!answer(&mut node, PortScan::Failed));
    assert!(answer(&mut node, PortScan::Unsupported));
}

#[test]
fn open_ports_are_reported_again_in_a_new_session() {
    let mut node = needs_port_80();
    ready_after(&mut node, &[80]);
    node.reports.clear();
    node.connect(&[ID]);
    assert!(node.reports[0].ports.as_ref().unwrap().open.contains(&80));
}

#[test]
fn each_blocked_destination_is_reported_once_and_outlasts_the_run() {
    let mut node = needs_port_80();
    for _ in 0..2 {
        node.step(Input::Blocked(ID, vec!["a.test".to_owned()]));
    }
    node.exit(1);
    node.settle();
    assert_eq!(node.reports.last().unwrap().blocked, ["a.test"]);
}
