//! Tests that `retry_memory` raises the limit of retries, and their reservations with it.

use prism_spec::{JobSpec, MemoryStep};
use prism_state::{ClusterCommand, Quota};
use prism_state_kit::*;
use prism_types::{Bytes, JobId, JobState, RunReport, StopCause, TaskState};

/// Longer than any backoff.
const LATER: u64 = 100_000;

/// A cluster whose one node has 2 GiB.
fn cluster() -> World {
    let mut w = World::for_workloads();
    let mut node = registration(0, 2);
    node.facts.data_format = 5;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    w
}

/// Tasks of 256 MiB with four retries.
fn stepping(tasks: u32, max_mib: u64) -> JobSpec {
    let mut spec = array(tasks);
    spec.retries = 4;
    spec.attached.retry_memory = Some(MemoryStep {
        percent: 200,
        max: Bytes::mib(max_mib),
    });
    spec
}

fn out_of_memory() -> RunReport {
    killed_by(StopCause::OutOfMemory)
}

fn reserved_mib(w: &World) -> u64 {
    w.check();
    w.state.node(node_id(0)).unwrap().reserved().memory.0 >> 20
}

/// Fails every attempt of the only task, and returns what each reserved.
fn reservations(w: &mut World, job: JobId, report: &RunReport) -> Vec<u64> {
    let attempt = |_| {
        assert_eq!(w.place(job, 0, [0]), 1);
        let reserved = reserved_mib(w);
        w.finish(job, 0, 0, report.clone());
        w.advance(LATER);
        reserved
    };
    (0..5).map(attempt).collect()
}

#[test]
fn each_kill_raises_the_limit_up_to_the_maximum() {
    let mut w = cluster();
    let job = w.submit(1, stepping(1, 1_500));
    let reserved = reservations(&mut w, job, &out_of_memory());
    assert_eq!(reserved, [256, 512, 1_024, 1_500, 1_500]);
    assert_eq!((w.job_state(job), reserved_mib(&w)), (JobState::Failed, 0));
}

#[test]
fn other_failures_keep_the_limit() {
    let mut w = cluster();
    let job = w.submit(1, stepping(1, 1_500));
    assert_eq!(reservations(&mut w, job, &exit(1)), [256; 5]);
}

#[test]
fn the_limit_stops_at_the_largest_node() {
    let mut w = cluster();
    let job = w.submit(1, stepping(1, 64_000));
    assert_eq!(reservations(&mut w, job, &out_of_memory())[3..], [2_048; 2]);
}

#[test]
fn the_limit_stops_at_the_quota() {
    let mut w = cluster();
    let quota = Quota {
        memory: Some(Bytes::mib(700)),
        ..Quota::default()
    };
    w.ok(namespace("team", quota));
    let job = w.submit(1, in_namespace("team", stepping(1, 1_500)));
    assert_eq!(reservations(&mut w, job, &out_of_memory())[2..], [700; 3]);
}

#[test]
fn killed_tasks_wait_for_the_others_and_share_one_step() {
    let mut w = cluster();
    let job = w.submit(1, stepping(3, 1_500));
    w.place(job, 0, 0..3);
    for index in 0..2 {
        w.finish(job, 0, index, out_of_memory());
        w.advance(LATER);
    }
    assert_eq!(w.job(job).counts().of(TaskState::Retrying), 2);
    assert_eq!((w.task(job, 0).due, reserved_mib(&w)), (None, 256));
    w.finish(job, 0, 2, success());
    w.advance(0);
    assert_eq!(w.place(job, 0, 0..2), 2);
    assert_eq!(reserved_mib(&w), 2 * 512);
}
