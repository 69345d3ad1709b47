//! Tests changes to the concurrency, time limit and priority of an active job.

use prism_spec::JobSpec;
use prism_state::{ClusterCommand, JobCommand, JobUpdate};
use prism_state_kit::*;
use prism_types::{JobId, Millis, Reason, TaskState};

const LONGER: JobUpdate = JobUpdate {
    concurrency: None,
    timeout: Some(Some(Millis(7_200_000))),
    priority: None,
};

/// A job whose first three tasks run on a node with this data format.
fn running(spec: JobSpec, data_format: u32) -> (World, JobId) {
    let mut w = World::for_workloads();
    let mut node = registration(0, 8);
    node.facts.data_format = data_format;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    let id = w.submit(1, spec);
    assert_eq!(w.place(id, 0, 0..3), 3);
    for index in 0..3 {
        w.start(id, 0, index);
    }
    (w, id)
}

fn concurrency(id: JobId, limit: u32) -> JobCommand {
    let to = JobUpdate {
        concurrency: Some(Some(limit)),
        ..JobUpdate::default()
    };
    JobCommand::Update { id, to }
}

#[test]
fn a_lower_concurrency_starts_nothing_until_the_excess_has_finished() {
    let (mut w, id) = running(array(6), 5);
    w.ok(concurrency(id, 1));
    w.check();
    for index in 0..2 {
        assert_eq!(w.task(id, index).state, TaskState::Running);
        assert!(w.reloaded().desired_for(node_id(0)).jobs[0].recall);
        assert_eq!(w.place(id, 0, [3]), 0);
        w.finish(id, 0, index, success());
        w.check();
    }
    assert_eq!(w.place(id, 0, 3..6), 3);
    assert_eq!(w.job(id).slots_total(), 1);
}

#[test]
fn a_higher_concurrency_allows_more_slots() {
    let spec = JobSpec {
        concurrency: Some(3),
        ..array(9)
    };
    let (mut w, id) = running(spec, 5);
    w.ok(concurrency(id, 4));
    w.place(id, 0, 3..9);
    assert_eq!(w.job(id).slots_total(), 4);
    w.check();
}

#[test]
fn an_update_is_stored_and_repeating_it_changes_nothing() {
    for spec in [array(6), sweep(6, false, false)] {
        let (mut w, id) = running(spec, 5);
        let to = JobUpdate {
            priority: Some(7),
            ..LONGER
        };
        w.ok(JobCommand::Update { id, to });
        w.ok(JobCommand::Update { id, to });
        w.check();
        let state = w.reloaded();
        let spec = state.job(id).unwrap().spec();
        let stored = (Some(spec.timeout), spec.priority, spec.revision());
        assert_eq!(stored, (LONGER.timeout, 7, 1));
    }
}

#[test]
fn an_old_node_with_tasks_prevents_only_a_new_time_limit() {
    let (mut w, id) = running(array(6), 4);
    let refused = w.err(JobCommand::Update { id, to: LONGER });
    assert_eq!(refused.reason, Reason::WrongState);
    assert_eq!(w.job(id).spec().timeout, None);
    w.ok(concurrency(id, 2));
}

#[test]
fn a_limit_that_stops_beams_early_cannot_change() {
    let spec = JobSpec {
        timeout: Some(Millis(1_000)),
        time_counts: true,
        ..sweep(6, false, false)
    };
    let (mut w, id) = running(spec, 5);
    let refused = w.err(JobCommand::Update { id, to: LONGER });
    assert_eq!(refused.reason, Reason::Invalid);
}

#[test]
fn invalid_values_and_finished_jobs_are_refused() {
    let (mut w, id) = running(array(3), 5);
    assert_eq!(w.err(concurrency(id, 0)).reason, Reason::Invalid);
    for index in 0..3 {
        w.finish(id, 0, index, success());
    }
    assert_eq!(w.err(concurrency(id, 2)).reason, Reason::WrongState);
}
