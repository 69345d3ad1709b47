//! Health checks.

use prism_lifecycle::Input;
use prism_services::EndpointState;
use prism_spec::InstanceSpec;
use prism_types::{Health, ImageHealthCheck, WorkloadReason};

use crate::node::{ID, TestNode, workload};

fn checked(start_period: &str) -> TestNode {
    let health = format!("health: {{tcp: 80, retries: 2, start_period: {start_period}}}");
    TestNode::running(workload(&format!("restart: on-failure\n{health}")))
}

/// Answers the next probe and returns the delay before it.
fn probe(node: &mut TestNode, passes: bool) -> u64 {
    let delay = node.wake();
    node.answer_probe(passes);
    delay
}

#[test]
fn probes_are_frequent_until_one_passes() {
    let mut node = checked("0s");
    let delays = [false, false, true, true].map(|passes| probe(&mut node, passes));
    assert_eq!(delays, [50, 100, 200, 10_000]);
    assert_eq!(node.reports.last().unwrap().health, Health::Healthy);
}

#[test]
fn failures_count_once_per_interval_after_the_start_period() {
    for (start_period, seconds) in [("0s", 20), ("60s", 70)] {
        let mut node = checked(start_period);
        let mut elapsed = 0;
        while node.status().health == Health::Starting && elapsed < 100_000 {
            elapsed += probe(&mut node, false);
        }
        assert_eq!(elapsed / 1_000, seconds);
    }
}

#[test]
fn a_pass_resets_the_failure_count() {
    let mut node = checked("0s");
    for passes in [true, false, true, false] {
        probe(&mut node, passes);
    }
    assert_eq!(node.status().health, Health::Healthy);
}

#[test]
fn an_unhealthy_run_restarts_even_if_it_exits_cleanly() {
    let mut node = checked("0s");
    for passes in [true, false, false] {
        probe(&mut node, passes);
    }
    let status = node.reports.last().unwrap();
    assert_eq!(
        (status.health, &*status.health_detail),
        (Health::Unhealthy, "refused")
    );
    node.settle();
    node.wake();
    node.settle();
    assert!(node.is_running());
    assert_eq!(node.status().cause, Some(WorkloadReason::Unhealthy));
    assert_eq!(
        (node.status().restarts, node.status().health),
        (1, Health::Starting)
    );
}

#[test]
fn a_result_after_the_timeout_is_ignored() {
    let mut node = checked("0s");
    node.wake();
    assert_eq!(probe(&mut node, true), 5_000);
    assert_eq!(node.status().health, Health::Starting);
    assert_eq!(node.status().health_detail, "timed out after 5s");
}

#[test]
fn a_result_for_an_earlier_run_is_ignored() {
    let mut node = checked("0s");
    node.wake();
    let stale = node.probe.unwrap();
    node.exit(1);
    node.wait(100);
    node.settle();
    node.wake();
    node.probe = Some(stale);
    node.answer_probe(true);
    assert_eq!(node.status().health, Health::Starting);
}

#[test]
fn the_check_of_an_image_passes_long_before_its_first_interval() {
    let mut spec = InstanceSpec::clone(&workload("image: web"));
    let test = ["CMD", "true"].map(str::to_owned);
    spec.resolved.image_config.health = ImageHealthCheck::from_docker(&test, 0, 0, 0, 1);
    let mut node = TestNode::running(spec.into());
    let delays = [false, true, true].map(|passes| probe(&mut node, passes));
    assert_eq!(delays, [50, 100, 30_000]);
}

#[test]
fn skipped_probes_are_not_failures() {
    let mut node = checked("0s");
    probe(&mut node, true);
    for _ in 0..5 {
        node.wake();
        let token = node.probe.take().unwrap();
        node.step(Input::ProbeSkipped { id: ID, token });
    }
    assert_eq!(node.status().health, Health::Healthy);
}

#[test]
fn the_start_interval_applies_only_in_the_start_period() {
    let mut node = checked("5s, start_interval: 3s");
    let delays = [false, false, false, true, true].map(|passes| probe(&mut node, passes));
    assert_eq!(delays, [50, 3_000, 1_950, 400, 10_000]);
}

#[test]
fn traffic_follows_health_and_is_withdrawn_before_the_stop() {
    use EndpointState::{Draining, Ready, Starting};
    let mut node = checked("0s");
    let states = [false, true, false, false].map(|passes| {
        probe(&mut node, passes);
        node.journal.as_ref().unwrap().endpoint_state()
    });
    assert_eq!(states, [Starting, Ready, Ready, Draining]);
    assert!(node.is_running());
}

#[test]
fn on_unhealthy_restarts_after_a_failed_check_but_not_after_an_exit() {
    let mut spec = InstanceSpec::clone(&workload("restart: never\nhealth: {tcp: 80, retries: 1}"));
    spec.restart.on_unhealthy = true;
    let mut node = TestNode::running(spec.into());
    probe(&mut node, true);
    probe(&mut node, false);
    node.settle();
    node.wake();
    node.settle();
    assert!(node.is_running());
    node.exit(1);
    assert!(node.status().phase.is_final());
}
