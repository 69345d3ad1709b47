//! Workloads on pools. Node 0 is the cluster's own, and each machine has two CPUs.

use std::sync::Arc;

use prism_spec::{NameFilter, WorkloadSpec, parse_workload_file};
use prism_state::*;
use prism_types::*;

use super::{apply, name};
use crate::cluster::{TestCluster, WORKLOAD, node, spec, spec_with, with_volume};

fn bursting(program: &str, replicas: u32) -> WorkloadSpec {
    spec_with(program, &format!("replicas: {replicas}\npools: p"))
}

fn cluster_with(own_cpus: u32, pool: &str, spec: WorkloadSpec) -> TestCluster {
    let mut cluster = TestCluster::new(&[own_cpus]);
    cluster.run(apply("p", pool));
    cluster.apply(spec);
    cluster.steps(20);
    cluster
}

impl TestCluster {
    fn add_machine(&mut self, number: u32) {
        let machine = self.start_machine();
        self.join(&machine, number, |it| it.facts.data_format = 4);
        self.steps(20);
    }

    fn leave(&mut self, number: u32) {
        let (node, reason) = (node(number), "a spot notice".to_owned());
        self.pool_command(PoolCommand::Leaving { node, reason });
    }
}

/// One replica at home, and one on node 8.
fn with_borrowed_replica(pool: &str) -> TestCluster {
    let mut cluster = cluster_with(1, pool, bursting("v1", 2));
    cluster.add_machine(8);
    assert_eq!((cluster.ready_on(0), cluster.ready_on(8)), (1, 1));
    cluster.min_ready = 2;
    cluster
}

fn refusal(cluster: &TestCluster, spec: WorkloadSpec) -> String {
    let command = Command::Workload(WorkloadCommand::Apply {
        id: WORKLOAD,
        spec: Arc::new(spec),
        expected: None,
        stopped: None,
    });
    decide(&cluster.state, &command, cluster.now)
        .unwrap_err()
        .message
}

#[test]
fn only_the_replicas_that_fit_no_node_request_machines() {
    assert_eq!(cluster_with(2, "max: 9", bursting("v1", 2)).phases(), []);
    assert_eq!(
        cluster_with(2, "max: 9", bursting("v1", 5)).phases().len(),
        2
    );
}

#[test]
fn a_workload_that_did_not_opt_in_requests_no_machine() {
    assert_eq!(cluster_with(1, "max: 9", spec("v1", 5)).phases(), []);
}

#[test]
fn a_replica_that_the_scheduler_leaves_pending_requests_a_machine() {
    let mut cluster = TestCluster::new(&[2]);
    cluster.run(apply("p", "max: 1"));
    cluster.apply(bursting("v1", 1));
    cluster.pass(5_000);
    assert_eq!(cluster.phases(), []);
    cluster.pass(6_000);
    assert_eq!(cluster.phases(), [MachinePhase::Planned]);
}

#[test]
fn scaling_down_returns_the_machine() {
    let mut cluster = with_borrowed_replica("max: 1\nidle_timeout: 5s");
    cluster.change(WorkloadChange::Scale(1));
    cluster.settle();
    assert_eq!(
        (cluster.ready_on(0), cluster.phases()),
        (1, vec![MachinePhase::Removing])
    );
}

#[test]
fn replicas_move_home_without_a_gap_once_there_is_capacity() {
    let mut cluster = cluster_with(1, "max: 1\nidle_timeout: 5s", bursting("v1", 3));
    cluster.add_machine(8);
    cluster.settle();
    assert_eq!(cluster.ready_on(8), 2);
    cluster.min_ready = 3;
    cluster.register(1, 2);
    cluster.settle();
    assert_eq!(
        (cluster.ready_on(1), cluster.min_ready, cluster.max_active),
        (2, 3, 4)
    );
    assert_eq!(cluster.phases(), [MachinePhase::Removing]);
}

#[test]
fn a_leaving_machine_serves_until_its_replacement_is_ready() {
    let mut cluster = with_borrowed_replica("max: 2");
    cluster.leave(8);
    cluster.steps(20);
    assert_eq!(
        cluster.phases(),
        [MachinePhase::Draining, MachinePhase::Planned]
    );
    cluster.add_machine(9);
    cluster.settle();
    assert_eq!((cluster.ready_on(9), cluster.min_ready), (1, 2));
    assert_eq!(
        cluster.phases(),
        [MachinePhase::Removing, MachinePhase::Ready]
    );
}

#[test]
fn a_replacement_is_requested_before_a_machines_life_ends() {
    let mut cluster = with_borrowed_replica("max: 2\nmax_lifetime: 2h");
    cluster.pass(105 * 60_000);
    assert_eq!(cluster.phases(), [MachinePhase::Ready]);
    cluster.pass(5 * 60_000);
    assert_eq!(
        cluster.phases(),
        [MachinePhase::Draining, MachinePhase::Planned]
    );
    assert_eq!(cluster.min_ready, 2);
}

#[test]
fn machines_that_expire_together_are_replaced_in_turn() {
    let mut cluster = cluster_with(2, "max: 3\nmax_lifetime: 2h", bursting("v1", 6));
    cluster.add_machine(8);
    cluster.add_machine(9);
    for (minutes, expected) in [(95, 0), (7, 1), (10, 2)] {
        cluster.pass(minutes * 60_000);
        let phases = cluster.phases().into_iter();
        let draining = phases.filter(|it| *it == MachinePhase::Draining);
        assert_eq!(draining.count(), expected);
    }
}

#[test]
fn an_update_waits_for_a_machine_instead_of_stopping_a_replica() {
    let mut cluster = cluster_with(2, "max: 1", bursting("v1", 2));
    cluster.min_ready = 2;
    cluster.roll_out(bursting("v2", 2));
    assert_eq!(
        (cluster.phase(), cluster.min_ready),
        (RolloutPhase::Rolling, 2)
    );
    cluster.add_machine(8);
    cluster.settle();
    assert_eq!(
        (cluster.serving(), cluster.min_ready),
        (vec![(0, "v2"), (1, "v2")], 2)
    );
}

#[test]
fn a_machine_accepts_the_prefetch_for_its_replica() {
    let cluster = with_borrowed_replica("max: 1");
    let machine = cluster.state.node(node(8)).unwrap().record();
    let prefetch = bursting("v2", 2).instance.for_prefetch();
    assert!(instance_mismatch(machine, &prefetch).is_none());
}

#[test]
fn a_preview_predicts_a_failure_only_if_the_pool_cannot_grow() {
    for (pool, expected) in [("max: 1", "would wait"), ("max: 0", "would fail")] {
        let cluster = cluster_with(1, pool, bursting("v1", 1));
        let plan = prism_controllers::preview(&cluster.state, &bursting("v2", 1));
        assert!(plan.warnings[0].contains(expected), "{:?}", plan.warnings);
    }
}

#[test]
fn an_update_does_not_wait_for_a_machine_that_the_quota_forbids() {
    let mut cluster = cluster_with(8, "max: 1", bursting("v1", 3));
    cluster.run(Command::Access(AccessCommand::PutNamespace {
        name: name("default"),
        quota: Quota {
            cpu: Some(MilliCpu(3000)),
            ..Quota::default()
        },
        new: None,
        require_microvm: None,
    }));
    cluster.apply(bursting("v2", 3));
    cluster.settle();
    assert_eq!(cluster.serving(), [(0, "v2"), (1, "v2"), (2, "v2")]);
}

#[test]
fn a_machine_that_cannot_run_the_replica_counts_as_a_failure() {
    let mut cluster = cluster_with(1, "max: 1\nidle_timeout: 5s", bursting("v1", 2));
    let machine = cluster.start_machine();
    cluster.join(&machine, 8, |it| it.facts.data_format = 3);
    cluster.steps(40);
    let (_, why) = cluster
        .state
        .pool(&name("p"))
        .unwrap()
        .last_failure
        .clone()
        .unwrap();
    assert!(why.contains("needs a newer prismd"), "{why}");
}

#[test]
fn work_that_is_tied_to_its_node_is_refused_with_the_reason() {
    let mut cluster = TestCluster::new(&[1]);
    assert!(refusal(&cluster, bursting("v1", 1)).contains("no pool p"));
    cluster.run(apply("p", "max: 1"));
    let mut stateful = with_volume("v1", "");
    Arc::make_mut(&mut stateful.instance).attached.offload.pools = NameFilter(vec!["p".into()]);
    assert!(refusal(&cluster, stateful).contains("its volumes stay on their node"));
    for (field, fix) in [
        ("secrets: [key]", "export_secrets"),
        ("replicas: per_node", "per_node"),
        ("colocate: a", "colocate"),
    ] {
        let text = format!("workload: web\ncommand: [x]\npools: p\n{field}");
        let error = parse_workload_file("web.yaml", text.as_bytes()).unwrap_err();
        assert!(error.message.contains(fix), "{error}");
    }
}

#[test]
fn an_app_needs_a_read_only_root_to_use_a_pool() {
    let text = "workload: web\ncommand: [x]\npools: p\nlabels: {deploy/origin: x}";
    let error = parse_workload_file("web.yaml", text.as_bytes()).unwrap_err();
    assert!(error.message.contains("`read_only: true`"), "{error}");

    let app = crate::own_files::app("v1", "replicas: 2\npools: p\nread_only: true");
    let mut cluster = cluster_with(1, "max: 1", app.clone());
    cluster.add_machine(8);
    assert_eq!(cluster.ready_on(8), 1);

    // An earlier version could store such a revision.
    let mut stored = Arc::unwrap_or_clone(app.instance);
    stored.options.read_only = false;
    let (state, pool) = (&cluster.state, name("p"));
    assert!(pool_instance_mismatch(state.pool(&pool).unwrap(), &stored).is_some());
    assert!(instance_mismatch(state.node(node(8)).unwrap().record(), &stored).is_some());
}
