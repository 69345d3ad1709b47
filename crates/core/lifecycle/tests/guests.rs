//! Readiness and status of VMs.

use prism_lifecycle::Input;
use prism_spec::parse_workload_file;
use prism_test_kit::every_test;
use prism_types::{DriverStatus, Health};

use crate::node::{ID, TestNode};

every_test!(group(guests), needs(qemu));

fn vm(extra: &str) -> TestNode {
    let image = format!("https://example.com/a.qcow2@sha256:{:064}", 0);
    let text = format!("workload: dev\nkind: vm\nimage: {image}\n{extra}\n");
    TestNode::running(
        parse_workload_file("vm.yaml", text.as_bytes())
            .unwrap()
            .instance,
    )
}

fn report(node: &mut TestNode, status: DriverStatus) {
    node.step(Input::DriverStatus { id: ID, status });
}

fn ready() -> DriverStatus {
    DriverStatus {
        ready: true,
        ..DriverStatus::default()
    }
}

#[test]
fn every_run_of_a_vm_waits_for_its_guest() {
    let mut node = vm("");
    for _ in 0..2 {
        assert!(node.is_running());
        assert_eq!(
            (node.status().health, node.status().driver_status),
            (Health::Starting, None)
        );
        report(&mut node, ready());
        assert!(node.reports.last().unwrap().health.is_ready());
        node.exit(1);
        node.settle();
        node.wake();
        node.settle();
    }
}

#[test]
fn a_guest_stays_ready_when_the_daemon_restarts() {
    let mut node = vm("");
    report(&mut node, ready());
    node.restart_daemon();
    report(&mut node, DriverStatus::default());
    assert!(node.status().health.is_ready() && node.status().driver_status.unwrap().ready);
}

#[test]
fn probes_wait_while_the_guest_boots_or_is_paused() {
    let mut node = vm("health: {tcp: 80}");
    assert_eq!(node.manager.next_wake(), None);
    report(&mut node, ready());
    assert_eq!(node.status().health, Health::Starting);
    node.wake();
    node.answer_probe(true);
    assert_eq!(node.status().health, Health::Healthy);
    report(
        &mut node,
        DriverStatus {
            paused_for_disk: true,
            ..ready()
        },
    );
    assert_eq!(node.manager.next_wake(), None);
    report(&mut node, ready());
    assert!(node.manager.next_wake().is_some());
}

#[test]
fn a_change_during_a_partition_is_reported_afterwards() {
    let mut node = vm("");
    node.step(Input::SessionClosed);
    report(&mut node, ready());
    node.connect(&[ID]);
    assert_eq!(
        node.reports.last().unwrap().driver_status,
        Some(Box::new(ready()))
    );
}
