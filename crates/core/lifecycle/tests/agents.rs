//! The instance of an agent runs at most once.

use std::sync::Arc;

use prism_lifecycle::{Effect, ObservedRun};
use prism_spec::{AgentIdentity, InstanceSpec, RestartMode};
use prism_types::DesiredState::Running;
use prism_types::{AgentId, Id, InstancePhase, StopCause};

use crate::node::{ID, TestNode, workload};

fn agent() -> Arc<InstanceSpec> {
    let mut spec = InstanceSpec::clone(&workload(""));
    spec.name = None;
    spec.restart.policy = RestartMode::Never;
    spec.agent = Some(Box::new(AgentIdentity {
        id: AgentId(Id(2)),
        name: "research".parse().unwrap(),
        fence: 1,
        entry: None,
        idle_after: None,
    }));
    Arc::new(spec)
}

fn is_lost(node: &TestNode) -> bool {
    matches!(node.status().phase, InstancePhase::Exited(report) if report.cause == StopCause::Lost)
}

fn starts(node: &TestNode) -> usize {
    node.effects
        .iter()
        .filter(|effect| matches!(effect, Effect::Start(_)))
        .count()
}

#[test]
fn a_reboot_is_reported_and_no_order_starts_the_run_again() {
    let mut node = TestNode::running(agent());
    node.reboot();
    assert_eq!(node.manager.holdings(), [(ID, Some(node.status()))]);
    node.connect(&[ID]);
    for generation in [0, 1, 2] {
        node.apply(generation, Running);
    }
    assert!(is_lost(&node));
    assert_eq!(starts(&node), 1);
}

#[test]
fn drift_repair_stops_the_run_without_replacing_it() {
    let mut node = TestNode::running(agent());
    for _ in 0..2 {
        node.inventory(node.run.clone(), Some(7));
    }
    assert_eq!(node.final_generation(), None, "the process is still alive");
    node.settle();
    node.wait(60_000);
    assert_eq!((node.final_generation(), starts(&node)), (Some(1), 1));
}

#[test]
fn a_stop_that_the_leader_did_not_order_is_a_loss() {
    let mut node = TestNode::running(agent());
    let Some(ObservedRun::Exited(mut report)) = node.exit_silently(0) else {
        panic!("the agent was not running");
    };
    report.cause = StopCause::Requested;
    node.observe(ObservedRun::Exited(report));
    assert!(is_lost(&node));
}

#[test]
fn a_replaced_run_is_deleted_in_the_handshake() {
    let mut node = TestNode::running(agent());
    node.connect(&[]);
    node.settle();
    assert_eq!(node.journal, None);
}
