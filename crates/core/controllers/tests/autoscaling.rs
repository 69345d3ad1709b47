//! Tests scaling by CPU use, requests and queue length.

use std::sync::Arc;

use prism_controllers::{ScaleHistory, ScaleMetrics, autoscale};
use prism_spec::{WireKind, parse_wire};
use prism_state::{Command, JobCommand, Submission, WorkloadChange};
use prism_types::{Id, JobId};

use crate::cluster::*;

/// Reports the same CPU use to a new leader once per second.
fn replicas_after(cluster: &mut TestCluster, cpu: Option<f64>, seconds: u32) -> u32 {
    let metrics = ScaleMetrics {
        cpu_percent: cpu,
        ..ScaleMetrics::default()
    };
    replicas_under(cluster, metrics, seconds)
}

fn requests(open_requests: u32) -> ScaleMetrics {
    ScaleMetrics {
        open_requests,
        ..ScaleMetrics::default()
    }
}

fn on_demand(program: &str) -> prism_spec::WorkloadSpec {
    spec_with(
        program,
        "ports: [80]\nscale: {min: 0, max: 4, requests: 10, idle: 10s}",
    )
}

fn replicas_under(cluster: &mut TestCluster, metrics: ScaleMetrics, seconds: u32) -> u32 {
    let mut history = ScaleHistory::default();
    for _ in 0..seconds {
        if let Some(command) =
            autoscale(&cluster.state, WORKLOAD, metrics, &mut history, cluster.now)
        {
            cluster.run(command);
        }
        cluster.steps(4);
    }
    cluster.workload().replicas
}

#[test]
fn load_near_the_target_changes_nothing() {
    let mut cluster = TestCluster::running(
        &[8],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    assert_eq!(replicas_after(&mut cluster, Some(54.0), 60), 2);
}

#[test]
fn scaling_up_happens_once_per_cool_down_up_to_the_maximum() {
    let mut cluster = TestCluster::running(
        &[8],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    assert_eq!(replicas_after(&mut cluster, Some(100.0), 15), 4);
    assert_eq!(replicas_after(&mut cluster, Some(100.0), 60), 8);
}

#[test]
fn scaling_down_needs_low_load_for_a_whole_cool_down() {
    let mut cluster = TestCluster::running(
        &[8],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    assert_eq!(replicas_after(&mut cluster, Some(100.0), 1), 4);
    cluster.settle();
    assert_eq!(replicas_after(&mut cluster, Some(5.0), 15), 4);
    assert_eq!(replicas_after(&mut cluster, Some(5.0), 25), 2);
}

#[test]
fn unknown_load_changes_nothing() {
    let mut cluster = TestCluster::running(
        &[8],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    assert_eq!(replicas_after(&mut cluster, Some(100.0), 1), 4);
    assert_eq!(replicas_after(&mut cluster, None, 60), 4);
    assert_eq!(replicas_after(&mut cluster, Some(f64::NAN), 60), 4);
}

#[test]
fn pending_replicas_cause_no_further_growth() {
    let mut cluster = TestCluster::running(
        &[2],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    assert_eq!(replicas_after(&mut cluster, Some(100.0), 60), 4);
}

#[test]
fn a_stopped_workload_is_not_scaled() {
    let mut cluster = TestCluster::running(
        &[8],
        spec_with("a", "scale: {min: 2, max: 8, cpu: 50, cooldown: 20s}"),
    );
    cluster.change(WorkloadChange::Stop);
    assert_eq!(replicas_after(&mut cluster, None, 60), 2);
}

#[test]
fn an_empty_queue_scales_to_zero() {
    let mut cluster = TestCluster::running(&[8], spec("a", 2));
    cluster.roll_out(spec_with(
        "a",
        "scale: {min: 0, max: 8, queue: {job: work, per_replica: 5}}",
    ));
    assert_eq!(replicas_after(&mut cluster, None, 70), 0);
}

#[test]
fn a_growing_queue_scales_up_from_zero_to_the_maximum() {
    let policy = "scale: {min: 0, max: 4, cooldown: 20s, queue: {job: work, per_replica: 2}}";
    let mut cluster = TestCluster::running(&[8], spec_with("a", policy));
    assert_eq!(replicas_after(&mut cluster, None, 25), 0);
    let job = parse_wire(WireKind::Job, br#"{"job": "work", "command": ["x"]}"#).unwrap();
    let spec = Arc::new(job.spec);
    for (ids, seconds, expected) in [(1..4, 1, 2), (4..20, 25, 4)] {
        for id in ids {
            cluster.run(Command::Job(JobCommand::Submit(Submission {
                id: JobId(Id(id)),
                spec: Arc::clone(&spec),
                blobs: Vec::new(),
                seed: 0,
            })));
        }
        assert_eq!(replicas_after(&mut cluster, None, seconds), expected);
    }
}

#[test]
fn an_idle_workload_sleeps_until_the_next_request() {
    let mut cluster = TestCluster::running(&[8], on_demand("a"));
    for (open, seconds, expected) in [(1, 90, 1), (0, 9, 1), (0, 30, 0), (1, 1, 1)] {
        assert_eq!(
            replicas_under(&mut cluster, requests(open), seconds),
            expected
        );
    }
}

#[test]
fn open_requests_add_replicas_without_a_cool_down() {
    let mut cluster = TestCluster::running(&[8], on_demand("a"));
    assert_eq!(replicas_under(&mut cluster, requests(11), 1), 2);
    assert_eq!(replicas_under(&mut cluster, requests(99), 1), 4);
}

#[test]
fn an_update_wakes_a_sleeping_workload_to_test_the_revision() {
    let mut cluster = TestCluster::running(&[8], on_demand("a"));
    assert_eq!(replicas_under(&mut cluster, requests(0), 30), 0);
    cluster.roll_out(on_demand("crash"));
    assert_eq!(cluster.serving(), [(0, "a")]);
}

#[test]
fn scaling_down_stops_at_a_replica_with_a_database() {
    let scale = "replicas: 4\nscale: {min: 1, max: 4, cpu: 50, cooldown: 20s}";
    let mut cluster = TestCluster::running(&[8], crate::own_files::app("a", scale));
    cluster.find_databases_in(&[1]);
    assert_eq!(replicas_after(&mut cluster, Some(1.0), 90), 2);
    assert!(cluster.hold_message().unwrap().contains("/data/orders.db"));
    cluster.find_databases_in(&[]);
    assert_eq!(replicas_after(&mut cluster, Some(1.0), 90), 1);
}
