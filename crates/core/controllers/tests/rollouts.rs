//! Tests the rollout of a new revision.

use std::sync::Arc;

use prism_controllers::ReconcileQueue;
use prism_state::{
    AccessCommand, ClusterCommand, Command, InstanceCommand, Quota, WorkloadCommand,
};
use prism_types::{Id, InstancePhase, InstanceStatus, MilliCpu, WorkloadId};

use crate::cluster::*;

#[test]
fn a_rollout_adds_one_instance_at_a_time() {
    let mut cluster = TestCluster::running(&[8], spec("a", 3));
    cluster.apply(spec("b", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    assert_eq!((cluster.min_ready, cluster.max_active), (3, 4));
}

#[test]
fn the_old_instance_stays_until_the_new_one_has_run_for_a_second() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.apply(spec("b", 1));
    cluster.steps(5);
    assert_eq!(cluster.serving(), [(0, "a"), (0, "b")]);
    cluster.step();
    assert_eq!(cluster.serving(), [(0, "b")]);
}

#[test]
fn only_the_current_run_counts_towards_the_second() {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.apply(spec("b", 1));
    cluster.steps(2);
    let id = cluster.ready().max_by_key(|i| i.created).unwrap().id;
    for restarts in 1..20 {
        let status = InstanceStatus {
            restarts,
            ..InstanceStatus::new(1, InstancePhase::Running { since: cluster.now })
        };
        cluster.run(Command::Instance(InstanceCommand::Report {
            node: node(0),
            id,
            status,
        }));
        cluster.step();
    }
    assert_eq!(cluster.serving(), [(0, "a"), (0, "b")]);
}

#[test]
fn a_broken_revision_stops_nothing() {
    for program in ["crash", "hang"] {
        let mut cluster = TestCluster::running(&[8], spec("a", 3));
        cluster.apply(spec(program, 3));
        cluster.settle();
        assert_eq!((cluster.min_ready, cluster.max_active), (3, 4));
    }
}

#[test]
fn a_fixed_revision_supersedes_a_broken_one() {
    let mut cluster = TestCluster::running(&[8], spec("a", 3));
    cluster.apply(spec("crash", 3));
    cluster.settle();
    cluster.apply(spec("b", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    assert_eq!((cluster.min_ready, cluster.max_active), (3, 4));
}

#[test]
fn old_instances_that_are_not_ready_are_replaced_together() {
    let mut cluster = TestCluster::running(&[8], spec("crash", 3));
    cluster.apply(spec("b", 3));
    cluster.steps(2);
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
}

#[test]
fn an_exclusive_instance_stops_before_its_replacement_is_created() {
    let mut cluster = TestCluster::running(&[8], exclusive("a", 3));
    cluster.apply(exclusive("b", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    assert_eq!((cluster.min_ready, cluster.max_active), (2, 3));
}

#[test]
fn a_broken_revision_that_must_stop_first_takes_down_one_slot() {
    for (cpus, broken) in [(8, exclusive("crash", 3)), (3, spec("crash", 3))] {
        let mut cluster = TestCluster::running(&[cpus], spec("a", 3));
        cluster.apply(broken);
        cluster.settle();
        assert_eq!(cluster.min_ready, 2);
        assert_eq!(cluster.serving(), [(0, "a"), (1, "a"), (2, "a")]);
    }
}

#[test]
fn a_full_node_stops_one_old_instance_at_a_time() {
    let mut cluster = TestCluster::running(&[3], spec("a", 3));
    cluster.apply(spec("b", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn a_full_quota_stops_one_old_instance_at_a_time() {
    let mut cluster = TestCluster::running(&[8], spec("a", 3));
    cluster.run(Command::Access(AccessCommand::PutNamespace {
        require_microvm: None,
        name: "default".parse().unwrap(),
        quota: Quota {
            cpu: Some(MilliCpu(3000)),
            ..Quota::default()
        },
        new: None,
    }));
    cluster.apply(spec("b", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn a_replica_without_capacity_counts_as_unavailable() {
    let mut cluster = TestCluster::running(&[3], spec("a", 4));
    cluster.apply(spec("b", 4));
    cluster.settle();
    let programs: Vec<&str> = cluster
        .serving()
        .iter()
        .map(|(_, program)| *program)
        .collect();
    assert_eq!(programs, ["a"; 3]);
    assert_eq!(cluster.min_ready, 3);
}

#[test]
fn a_revision_that_would_still_not_fit_stops_nothing() {
    let mut cluster = TestCluster::running(&[3], spec("a", 3));
    let mut large = spec("b", 3);
    let instance = Arc::make_mut(&mut large.instance);
    instance.resources.cpu = MilliCpu(2000);
    instance.requests.cpu = MilliCpu(2000);
    cluster.apply(large);
    cluster.settle();
    assert_eq!(cluster.min_ready, 3);
}

#[test]
fn capacity_is_not_freed_while_another_workload_could_take_it() {
    let mut cluster = TestCluster::running(&[3], spec("a", 3));
    let mut other = spec("a", 3);
    other.name = "other".parse().unwrap();
    cluster.run(Command::Workload(WorkloadCommand::Apply {
        id: WorkloadId(Id(1)),
        spec: Arc::new(other),
        expected: None,
        stopped: None,
    }));
    cluster.settle();
    cluster.apply(spec("b", 3));
    cluster.settle();
    assert_eq!(cluster.min_ready, 3);
}

#[test]
fn a_rollout_survives_a_new_leader_and_revision_at_any_point() {
    for steps in 0..24 {
        let mut cluster = TestCluster::running(&[8], spec("a", 3));
        cluster.apply(spec("interim", 3));
        cluster.steps(steps);
        cluster.apply(spec("b", 3));
        cluster.queue = ReconcileQueue::default();
        cluster.queue.visit_all(&cluster.state);
        cluster.settle();
        assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b")]);
        assert_eq!((cluster.min_ready, cluster.max_active), (3, 4));
    }
}

#[test]
fn a_rollout_ignores_the_clock_of_the_node() {
    for offset in [-600_000, 600_000] {
        let mut cluster = TestCluster::running(&[8], spec("a", 1));
        cluster.apply(spec("b", 1));
        cluster.step();
        let id = cluster.active().find(|i| !i.is_ready()).unwrap().id;
        let since = cluster.now.stepped(offset);
        cluster.report(id, InstancePhase::Running { since });
        cluster.steps(4);
        assert_eq!(cluster.serving(), [(0, "a"), (0, "b")]);
        cluster.step();
        assert_eq!(cluster.serving(), [(0, "b")]);
    }
}

#[test]
fn a_new_leader_whose_clock_is_behind_continues_the_rollout() {
    // With one CPU, the wait counts from the new instance's creation instead of its start.
    for cpus in [1, 8] {
        let mut cluster = TestCluster::running(&[cpus], spec("a", 1));
        cluster.apply(spec_with("b", "update: {max_unavailable: 1}"));
        cluster.steps(2);
        cluster.now = cluster.now.stepped(-600_000);
        cluster.queue = ReconcileQueue::default();
        cluster.queue.visit_all(&cluster.state);
        cluster.run(Command::Cluster(ClusterCommand::TakeOver));
        cluster.settle();
        assert_eq!(cluster.serving(), [(0, "b")]);
    }
}

#[test]
fn max_surge_limits_the_extra_instances() {
    let mut cluster = TestCluster::running(&[9], spec("a", 5));
    cluster.roll_out(spec_with("b", "replicas: 5\nupdate: {max_surge: 2}"));
    assert_eq!(
        cluster.serving(),
        [(0, "b"), (1, "b"), (2, "b"), (3, "b"), (4, "b")]
    );
    assert_eq!(cluster.min_ready, 5);
    assert_eq!(cluster.max_active, 7);
}

#[test]
fn max_unavailable_limits_the_instances_that_stop_first() {
    let mut cluster = TestCluster::running(&[9], spec("a", 5));
    cluster.roll_out(spec_with(
        "b",
        "replicas: 5\nupdate: {order: stop-first, max_unavailable: 2}",
    ));
    assert_eq!(
        cluster.serving(),
        [(0, "b"), (1, "b"), (2, "b"), (3, "b"), (4, "b")]
    );
    assert_eq!(cluster.min_ready, 3);
    assert_eq!(cluster.max_active, 5);
}

#[test]
fn each_healthy_instance_extends_the_deadline() {
    let mut cluster = TestCluster::running(&[9], spec("a", 4));
    cluster.roll_out(spec_with(
        "b",
        "replicas: 4\nupdate: {min_healthy: 5s, deadline: 8s}",
    ));
    assert_eq!(cluster.serving(), [(0, "b"), (1, "b"), (2, "b"), (3, "b")]);
}
