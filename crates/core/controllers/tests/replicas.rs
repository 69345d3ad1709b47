//! Tests scaling, replacement of evicted instances, and deletion.

use prism_controllers::{ParentId, reconcile};
use prism_state::{Command, WorkloadChange, WorkloadCommand};
use prism_types::{InstancePhase, Reason, RunReport};

use crate::cluster::*;

#[test]
fn scaling_up_only_fills_the_new_slots() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.apply(spec("a", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "a"), (1, "a"), (2, "a")]);
    assert_eq!(cluster.state.instances().count(), 3);
}

#[test]
fn scaling_down_removes_the_highest_slots() {
    let mut cluster = TestCluster::running(&[8], spec("a", 3));
    cluster.apply(spec("a", 1));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn the_first_visit_creates_instances_in_batches() {
    let mut cluster = TestCluster::new(&[]);
    cluster.apply(spec("a", 300));
    let first = reconcile(&cluster.state, ParentId::Workload(WORKLOAD), cluster.now);
    assert_eq!(first.commands.len(), 2);
    cluster.reconcile();
    assert_eq!(cluster.active().count(), 300);
}

#[test]
fn a_lost_instance_is_replaced_and_keeps_its_reason() {
    let mut cluster = TestCluster::running(&[1, 1], spec("a", 1));
    let id = cluster.ready_ids()[0];
    cluster.report(id, InstancePhase::Gone);
    cluster.steps(2);
    assert_eq!(cluster.ready().count(), 1);
    let lost = cluster.state.instance(id).unwrap();
    assert_eq!((lost.is_deleted(), lost.reason), (true, Some(Reason::Lost)));
}

#[test]
fn an_instance_evicted_for_capacity_is_replaced() {
    let mut cluster = TestCluster::running(&[2, 1], spec("a", 2));
    cluster.register(0, 1);
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (1, 1));
}

#[test]
fn an_instance_lost_at_once_is_replaced_after_a_delay() {
    let mut cluster = TestCluster::new(&[1]);
    cluster.apply(spec("a", 1));
    cluster.steps(2);
    cluster.report(cluster.ready_ids()[0], InstancePhase::Gone);
    cluster.steps(8);
    assert_eq!(cluster.active().count(), 0);
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn an_instance_that_finished_under_its_policy_waits_for_a_new_revision() {
    let mut cluster = TestCluster::running(&[1], spec("a", 1));
    let exit = InstancePhase::Exited(RunReport::not_started(cluster.now, "x"));
    cluster.report(cluster.ready_ids()[0], exit);
    cluster.settle();
    assert_eq!(cluster.active().count(), 0);
    cluster.apply(spec("b", 1));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b")]);
}

#[test]
fn restarts_are_left_to_the_worker() {
    let cluster = TestCluster::running(&[8], spec("crash", 1));
    assert_eq!(cluster.state.instances().count(), 1);
}

#[test]
fn a_reused_exclusive_slot_waits_for_its_previous_instance() {
    let mut cluster = TestCluster::running(&[8], exclusive("a", 1));
    cluster.apply(exclusive("a", 0));
    cluster.reconcile();
    cluster.apply(exclusive("a", 1));
    cluster.settle();
    assert_eq!((cluster.ready().count(), cluster.max_active), (1, 1));
}

#[test]
fn a_workload_is_removed_only_after_its_instances_stop() {
    let mut cluster = TestCluster::running(&[1], spec("a", 2));
    cluster.run(Command::Workload(WorkloadCommand::Delete {
        id: WORKLOAD,
        volumes: false,
    }));
    cluster.reconcile();
    assert!(cluster.state.workload(WORKLOAD).is_some());
    cluster.settle();
    assert!(cluster.state.workload(WORKLOAD).is_none());
    assert_eq!(cluster.state.instances().count(), 0);
}

#[test]
fn stop_and_start_keep_the_same_instances() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    let before = cluster.ready_ids();
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    assert_eq!(cluster.active().count(), 0);
    cluster.change(WorkloadChange::Start);
    cluster.settle();
    assert_eq!(cluster.ready_ids(), before);
}

#[test]
fn a_stopped_instance_moves_if_its_node_has_no_capacity_left() {
    let mut cluster = TestCluster::running(&[2, 2], spec("a", 2));
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    cluster.register(0, 1);
    cluster.change(WorkloadChange::Start);
    cluster.settle();
    assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (1, 1));
}

#[test]
fn a_revision_applied_while_stopped_runs_after_the_start() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    cluster.roll_out(spec("b", 2));
    assert_eq!(cluster.active().count(), 0);
    cluster.change(WorkloadChange::Start);
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b")]);
}
