//! Restart policies and backoff.

use prism_types::{DesiredState, InstancePhase, Millis, RunReport};

use crate::node::{TestNode, workload};

/// Lets the run fail and returns the delay before the next one.
fn crash(node: &mut TestNode) -> u64 {
    node.exit(1);
    node.settle();
    let delay = node.wake();
    node.settle();
    assert!(node.is_running());
    delay
}

#[test]
fn the_policy_decides_which_exits_restart() {
    for (policy, code, restarts) in [
        ("never", 1, false),
        ("on-failure", 0, false),
        ("on-failure", 1, true),
        ("unless-stopped", 0, true),
        ("always", 0, true),
    ] {
        let mut node = TestNode::running(workload(&format!("restart: {policy}")));
        node.exit(code);
        node.wait(100);
        node.settle();
        assert_eq!(node.is_running(), restarts, "{policy}, exit {code}");
    }
}

#[test]
fn the_delay_doubles_up_to_a_minute() {
    let mut node = TestNode::running(workload(""));
    let delays: Vec<u64> = (0..70).map(|_| crash(&mut node)).collect();
    assert_eq!(delays[..3], [100, 200, 400]);
    assert_eq!(delays[10..], [60_000; 60]);
}

#[test]
fn ten_seconds_of_running_reset_the_delay() {
    let mut node = TestNode::running(workload(""));
    crash(&mut node);
    node.wait(9_999);
    assert_eq!(crash(&mut node), 200);
    node.wait(10_000);
    assert_eq!(crash(&mut node), 100);
}

#[test]
fn max_retries_limits_restarts() {
    let mut node = TestNode::running(workload("restart: {max_retries: 1}"));
    crash(&mut node);
    node.exit(1);
    node.settle();
    assert_eq!(node.final_generation(), Some(1));
    assert_eq!(node.status().restarts, 1);
}

#[test]
fn a_failed_start_reports_its_cause_and_is_retried() {
    let mut node = TestNode::new(workload(""));
    node.order(1, DesiredState::Running);
    node.fail();
    node.settle();
    let last = RunReport::not_started(node.now.wall, "broken");
    let retry_at = node.now.wall.after(Millis(100));
    assert_eq!(
        node.reports[0].phase,
        InstancePhase::Backoff { last, retry_at }
    );
    node.wake();
    node.settle();
    assert!(node.is_running());
}
