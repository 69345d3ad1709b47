//! Tests that services stay up beyond an allowance, and that their growth waits.

use std::sync::Arc;

use prism_state::{AllowanceCommand, AllowanceHolder, AllowanceLimits, Command};
use prism_types::{MilliCpu, RolloutPhase};

use crate::cluster::*;

pub fn cpu_hours(hours: f64) -> Command {
    let limits = AllowanceLimits {
        cpu_hours: Some(hours),
        ..Default::default()
    };
    AllowanceCommand::Set(
        AllowanceHolder::Namespace("default".parse().unwrap()),
        Box::new(limits),
    )
    .into()
}

fn used_up() -> TestCluster {
    let mut cluster = TestCluster::running(&[8, 8], spec("a", 2));
    cluster.run(cpu_hours(0.0));
    cluster
}

#[test]
fn a_rollout_at_the_same_size_completes() {
    let mut cluster = used_up();
    cluster.roll_out(spec("b", 2));
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b")]);
}

#[test]
fn a_lost_replica_is_replaced() {
    let mut cluster = used_up();
    cluster.disconnect(0);
    cluster.settle();
    assert_eq!(cluster.ready_on(1), 2);
}

#[test]
fn added_replicas_wait() {
    let mut cluster = used_up();
    cluster.apply(spec("a", 3));
    cluster.steps(20);
    assert_eq!(cluster.ready().count(), 2);
}

#[test]
fn a_larger_revision_waits_while_the_old_one_serves() {
    let (mut cluster, mut larger) = (used_up(), spec("b", 2));
    Arc::make_mut(&mut larger.instance).resources.cpu = MilliCpu(2_000);
    cluster.apply(larger);
    cluster.steps(20);
    assert!(cluster.workload().rollout.waiting.is_some());
    assert_eq!(cluster.serving(), [(0, "a"), (1, "a")]);
    cluster.run(cpu_hours(1e6));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b")]);
}

#[test]
fn a_new_workload_waits_instead_of_failing() {
    let mut cluster = TestCluster::new(&[8]);
    cluster.run(cpu_hours(0.0));
    cluster.apply(spec("a", 1));
    cluster.steps(20);
    assert!(cluster.workload().rollout.waiting.is_some());
    cluster.run(cpu_hours(1e6));
    cluster.settle();
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
}
