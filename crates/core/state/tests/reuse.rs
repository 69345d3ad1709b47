//! Tests jobs that start with the results of earlier tasks.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_state::internals::decide_reuse;
use prism_state::{
    Change, ClusterCommand, JobCommand, PIPELINE_LABEL, ResultRecord, Submission, encode_batch,
    infeasible_reason,
};
use prism_state_kit::{World, array, exit, job_id, node_id, success, sweep};
use prism_types::{JobId, JobState, Reason, Rejection, TaskState};

/// A world in which job 1 has completed two tasks on node 1, and their results.
fn with_results(spec: JobSpec) -> (World, Vec<ResultRecord>) {
    let mut w = World::new(2, 4);
    w.ok(ClusterCommand::UpgradeFormat);
    let id = w.submit(1, spec);
    w.place(id, 1, 0..2);
    w.finish_with(id, 1, 0, r#"{"acc": 0.5}"#);
    w.finish_with(id, 1, 1, r#"{"acc": 0.9}"#);
    let results = w.results(id);
    (w, results)
}

/// Submits job 2, and returns its ID and the changes.
fn submit(
    w: &mut World,
    spec: JobSpec,
    reused: &[ResultRecord],
) -> Result<(JobId, Vec<Change>), Rejection> {
    let submission = Submission {
        id: job_id(2),
        spec: Arc::new(spec),
        blobs: Vec::new(),
        seed: 0,
    };
    let changes = decide_reuse(&w.state, &submission, reused, w.now)?.changes;
    w.state.apply(&changes);
    for (key, value) in encode_batch(&changes, w.state.data_format()) {
        match value {
            Some(value) => w.store.insert(key, value),
            None => w.store.remove(&key),
        };
    }
    w.check();
    Ok((submission.id, changes))
}

#[test]
fn only_the_other_tasks_run() {
    let (mut w, mut reused) = with_results(array(2));
    reused[1].index = 2;
    let (id, _) = submit(&mut w, array(3), &reused).unwrap();
    let task = w.task(id, 2);
    assert_eq!(
        (task.state, task.attempt, task.node),
        (TaskState::Completed, 1, Some(node_id(1)))
    );
    assert_eq!(w.results(id)[1].result, reused[1].result);
    assert_eq!(w.place(id, 0, 0..3), 1);
    w.finish(id, 0, 1, success());
    assert_eq!(w.job_state(id), JobState::Completed);
    w.check();
}

#[test]
fn a_job_with_nothing_left_completes_at_once_and_is_not_charged() {
    let (mut w, reused) = with_results(array(2));
    let (id, changes) = submit(&mut w, array(2), &reused).unwrap();
    assert_eq!(w.job_state(id), JobState::Completed);
    assert!(!changes.iter().any(|it| matches!(it, Change::Ledger(_))));
    assert!(w.results(id).iter().all(|it| it.report.cpu_us == 0));
    w.cool_all();
    w.check();
}

#[test]
fn results_outlive_the_job_that_produced_them() {
    let (mut w, reused) = with_results(array(2));
    let (id, _) = submit(&mut w, array(2), &reused).unwrap();
    w.ok(JobCommand::Remove { id: job_id(1) });
    assert_eq!(w.results(id).len(), 2);
    w.check();
}

#[test]
fn a_reused_trial_can_be_the_best() {
    let (mut w, reused) = with_results(sweep(2, false, false));
    let (id, _) = submit(&mut w, sweep(3, false, false), &reused).unwrap();
    w.place(id, 0, [2]);
    w.finish_with(id, 0, 2, r#"{"acc": 0.7}"#);
    assert_eq!(w.job(id).best().unwrap().index, 1);
    w.check();
}

#[test]
fn the_aggregate_runs_after_reused_trials() {
    let (mut w, reused) = with_results(sweep(2, false, false));
    let (id, _) = submit(&mut w, sweep(2, false, true), &reused).unwrap();
    assert_eq!(w.place(id, 0, [2]), 1);
    w.finish(id, 0, 2, success());
    assert_eq!(w.job_state(id), JobState::Completed);
    w.check();
}

#[test]
fn a_failed_dependency_cancels_the_reused_tasks_too() {
    let (mut w, reused) = with_results(array(2));
    let failing = JobSpec {
        retries: 0,
        ..array(1)
    };
    let failed = w.submit(3, failing);
    w.place(failed, 0, [0]);
    w.finish(failed, 0, 0, exit(1));
    let spec = JobSpec {
        after: vec![failed.to_string()],
        ..array(2)
    };
    let (id, _) = submit(&mut w, spec, &reused).unwrap();
    assert_eq!(w.job_state(id), JobState::Cancelled);
}

#[test]
fn a_record_must_be_the_only_success_of_a_task_of_the_job() {
    let (mut w, results) = with_results(array(2));
    let failed = ResultRecord {
        state: TaskState::Failed,
        ..results[0].clone()
    };
    for (spec, reused) in [
        (array(2), vec![failed]),
        (array(2), vec![results[0].clone(); 2]),
        (array(1), results.clone()),
        (sweep(1, false, true), results.clone()),
    ] {
        let refusal = submit(&mut w, spec, &reused).unwrap_err();
        assert_eq!(refusal.reason, Reason::Invalid);
    }
}

#[test]
fn a_stage_saves_outputs_only_on_nodes_that_can_verify_them() {
    let world = World::new(1, 2);
    let mut node = world.state.node(node_id(0)).unwrap().record().clone();
    let mut stage = array(1);
    stage.labels.insert(PIPELINE_LABEL.into(), "p".into());
    stage.project.outputs.paths.push("out".into());
    for (format, is_refused) in [(4, true), (5, false)] {
        node.facts.data_format = format;
        let why = format!("{:?}", infeasible_reason(&node, &stage));
        assert_eq!(why.contains("pipeline stages"), is_refused, "{why}");
    }
}
