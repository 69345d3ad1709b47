//! Services of a stack that take longer to start than their health check allows.

use prism_spec::{InstanceSpec, StackMember};
use prism_types::Health;

use crate::node::{TestNode, workload};

fn slow_service() -> TestNode {
    let mut spec = InstanceSpec::clone(&workload("health: {tcp: 80, interval: 1s, retries: 1}"));
    spec.service.stack = Some(StackMember {
        stack: "shop".parse().unwrap(),
        service: "db".to_owned(),
    });
    let mut node = TestNode::running(spec.into());
    assert_survives_failures(&mut node);
    node
}

fn probe(node: &mut TestNode, passes: bool) {
    node.wake();
    node.answer_probe(passes);
    node.settle();
}

fn assert_survives_failures(node: &mut TestNode) {
    for _ in 0..20 {
        probe(node, false);
        assert!(node.is_running());
    }
    assert_eq!(
        (node.status().health, node.status().slow_start),
        (Health::Unhealthy, true)
    );
}

#[test]
fn a_service_that_was_never_healthy_keeps_running_across_a_daemon_restart() {
    let mut node = slow_service();
    node.restart_daemon();
    assert_survives_failures(&mut node);
}

#[test]
fn recovery_after_a_reboot_is_not_interrupted() {
    let mut node = slow_service();
    probe(&mut node, true);
    node.reboot();
    node.wait(100);
    node.settle();
    assert_survives_failures(&mut node);
}

#[test]
fn a_run_that_was_healthy_is_stopped_when_it_turns_unhealthy() {
    let mut node = slow_service();
    probe(&mut node, true);
    probe(&mut node, false);
    assert!(!node.is_running());
}
