//! Tests the runs of pipelines: their steps, their jobs and files, and their removal.

use std::sync::Arc;

use prism_state::*;
use prism_state_kit::*;
use prism_types::*;

const ID: PipelineId = PipelineId(Id(7));
const FIRST: usize = 0;
const SECOND: usize = 1;
const CLEANUP: usize = 2;
const BODY: &str = r#"{"pipeline": "p", "command": ["x"], "retries": 0,
    "files": [{"path": "f", "content": "x"}], "stages": [
    {"job": "first", "outputs": "out"},
    {"job": "second", "inputs": [{"job": "first"}]},
    {"job": "cleanup", "after": "any:second"}]}"#;

fn submit(id: PipelineId, body: &str) -> PipelineCommand {
    let parsed = prism_spec::parse_pipeline_wire(body.as_bytes()).unwrap();
    let (digest, first) = (parsed.digest(), &parsed.stages[0].submission.spec);
    let namespace = first.namespace.clone();
    let stages = parsed.stages.into_iter().map(|stage| {
        let job = Submission {
            id: JobId::default(),
            spec: Arc::new(stage.submission.spec),
            blobs: stage.submission.blobs.into_iter().collect(),
            seed: 0,
        };
        (stage.cache, job)
    });
    PipelineCommand::Submit(Box::new(NewPipelineRun {
        id,
        namespace,
        name: parsed.name,
        git: None,
        digest,
        ignores_cache: false,
        stages: stages.collect(),
    }))
}

fn cluster() -> World {
    let mut w = World::for_workloads();
    let mut node = registration(0, 4);
    node.facts.data_format = 5;
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    w
}

fn submitted() -> World {
    let mut w = cluster();
    w.ok(submit(ID, BODY));
    w
}

fn run(w: &World) -> &PipelineRun {
    w.state.pipeline_run(ID).unwrap()
}

fn states(w: &World) -> Vec<StageState> {
    run(w).stages.iter().map(|stage| stage.state).collect()
}

fn step(w: &World, stage: usize, step: StageStep) -> PipelineCommand {
    PipelineCommand::Step {
        id: ID,
        reruns: run(w).reruns(),
        stage,
        step: Box::new(step),
    }
}

fn start_step(w: &World, stage: usize) -> PipelineCommand {
    let job = Submission {
        id: job_id(w.state.jobs().count() as u64 + 1),
        spec: Arc::new(run(w).resolve_stage(w.state.stage_spec(ID, stage).unwrap())),
        blobs: Vec::new(),
        seed: 0,
    };
    step(
        w,
        stage,
        StageStep::Start(job, Vec::new(), StageOrigin::default()),
    )
}

fn start(w: &mut World, stage: usize) -> JobId {
    w.ok(start_step(w, stage));
    w.check();
    run(w).stages[stage].job.unwrap()
}

/// Runs a stage whose only task exits with `code`.
fn finish(w: &mut World, stage: usize, code: i32) -> JobId {
    let job = start(w, stage);
    assert_eq!(w.place(job, 0, [0]), 1);
    w.finish(job, 0, 0, exit(code));
    w.ok(step(w, stage, StageStep::Settle));
    w.check();
    job
}

fn has_file(w: &World) -> bool {
    w.store.keys().any(|key| key.starts_with(b"blobs/"))
}

#[test]
fn a_run_completes_with_its_last_stage_and_drops_its_specs() {
    let mut w = submitted();
    for stage in [FIRST, SECOND, CLEANUP] {
        assert!(run(&w).is_active());
        finish(&mut w, stage, 0);
    }
    assert_eq!(run(&w).state, JobState::Completed);
    assert_eq!(w.state.deferred_specs().count(), 0);
    assert!(has_file(&w), "the jobs still use the file");
}

#[test]
fn a_new_leader_cannot_start_a_stage_again() {
    let mut w = submitted();
    start(&mut w, FIRST);
    w.state = w.reloaded();
    assert_eq!(w.err(start_step(&w, FIRST)).reason, Reason::Conflict);
    assert_eq!(w.state.jobs().count(), 1);
}

#[test]
fn a_stage_cannot_start_before_those_that_it_needs() {
    let mut w = submitted();
    start(&mut w, FIRST);
    assert_eq!(w.err(start_step(&w, SECOND)).reason, Reason::Conflict);
}

#[test]
fn a_stage_reads_its_own_runs_job_and_not_a_newer_one_of_that_name() {
    let mut w = submitted();
    let first = finish(&mut w, FIRST, 0);
    let namesake = (**w.job(first).spec()).clone();
    w.submit(50, namesake);
    let second = start(&mut w, SECOND);
    assert_eq!(w.job(second).record().resolved.inputs[0].job, first);
}

#[test]
fn a_failure_blocks_only_the_stages_that_need_success() {
    let mut w = submitted();
    finish(&mut w, FIRST, 1);
    finish(&mut w, CLEANUP, 0);
    let expected = [
        StageState::Failed,
        StageState::Blocked,
        StageState::Completed,
    ];
    assert_eq!(states(&w), expected);
    assert_eq!(run(&w).state, JobState::Failed);
    assert!(run(&w).message.starts_with("stage first failed"));
}

#[test]
fn a_cancelled_run_finishes_when_its_jobs_have_stopped() {
    let mut w = submitted();
    let job = start(&mut w, FIRST);
    w.place(job, 0, [0]);
    w.ok(PipelineCommand::Cancel(ID));
    assert!(run(&w).is_active() && w.job(job).record().cancel.is_some());
    assert!(w.err(submit(PipelineId(Id(8)), BODY)).retryable);
    w.finish(job, 0, 0, exit(1));
    w.ok(step(&w, FIRST, StageStep::Settle));
    assert_eq!(states(&w), [StageState::Cancelled; 3]);
    assert_eq!(run(&w).state, JobState::Cancelled);
}

#[test]
fn files_that_no_job_used_are_released_with_the_run() {
    let mut w = submitted();
    assert!(has_file(&w));
    w.ok(PipelineCommand::Cancel(ID));
    assert!(!has_file(&w));
    assert_eq!(w.state.footprint(), Bytes(0));
    w.check();
}

#[test]
fn a_second_submission_attaches_or_is_refused() {
    let (mut w, other) = (submitted(), PipelineId(Id(8)));
    assert_eq!(
        w.ok(submit(other, BODY)),
        Reply::OperationCreated { id: ID.0 }
    );
    let edited = submit(other, &BODY.replace("[\"x\"]", "[\"y\"]"));
    assert_eq!(w.err(edited).reason, Reason::Conflict);
    assert_eq!(w.state.pipeline_runs().count(), 1);
}

#[test]
fn lost_outputs_repeat_the_producer_and_stop_the_consumer() {
    let mut w = submitted();
    let first = finish(&mut w, FIRST, 0);
    let second = start(&mut w, SECOND);
    let outdated = step(&w, FIRST, StageStep::Reuse(first, StageOrigin::default()));
    w.ok(step(&w, SECOND, StageStep::Recover(vec![first])));
    assert_eq!(states(&w), [StageState::Waiting; 3]);
    assert_eq!(w.job_state(second), JobState::Cancelled);
    assert_eq!(w.err(outdated).reason, Reason::Conflict);
    assert_ne!(finish(&mut w, FIRST, 0), first);
}

#[test]
fn outputs_that_are_lost_again_and_again_fail_their_consumer() {
    let mut w = submitted();
    for _ in 0..=STAGE_RERUNS_MAX {
        let first = finish(&mut w, FIRST, 0);
        w.ok(step(&w, SECOND, StageStep::Recover(vec![first])));
    }
    assert_eq!(states(&w)[SECOND], StageState::Failed);
}

#[test]
fn only_a_completed_job_can_stand_for_a_stage() {
    let mut w = submitted();
    let queued = w.submit(50, array(1));
    for job in [queued, job_id(51)] {
        let reuse = step(&w, FIRST, StageStep::Reuse(job, StageOrigin::default()));
        assert!(w.err(reuse).retryable);
    }
}

#[test]
fn an_active_run_keeps_its_jobs_and_a_finished_run_expires() {
    let mut w = submitted();
    w.ok(ClusterCommand::SetDefaultRetention(Retention {
        age: Some(Millis(10_000)),
        ..Retention::default()
    }));
    let id = finish(&mut w, FIRST, 0);
    w.advance(60_000);
    w.cool_all();
    w.expire();
    assert_eq!(w.err(JobCommand::Remove { id }).reason, Reason::WrongState);
    assert_eq!(
        w.err(PipelineCommand::Remove(ID)).reason,
        Reason::WrongState
    );
    w.ok(PipelineCommand::Cancel(ID));
    w.advance(60_000);
    w.expire();
    assert!(w.state.job(id).is_none() && w.state.pipeline_run(ID).is_none());
    w.check();
}

#[test]
fn a_namespace_is_removed_with_its_finished_runs_only() {
    let mut w = cluster();
    w.ok(namespace("team", Quota::default()));
    w.ok(submit(
        ID,
        &BODY.replacen('{', r#"{"namespace": "team", "#, 1),
    ));
    let remove = || AccessCommand::RemoveNamespace { name: name("team") };
    assert_eq!(w.err(remove()).reason, Reason::WrongState);
    w.ok(PipelineCommand::Cancel(ID));
    w.ok(remove());
    assert!(w.state.pipeline_run(ID).is_none());
    w.check();
}

#[test]
fn a_backup_contains_an_active_run() {
    let w = submitted();
    let mut entries = w.state.entries();
    entries.retain(|(key, _)| {
        BACKUP_PREFIXES
            .iter()
            .any(|it| key.starts_with(it.as_bytes()))
    });
    let restored = State::load(entries).unwrap();
    assert_eq!(restored.pipeline_run(ID), w.state.pipeline_run(ID));
    assert_eq!(
        restored.stage_spec(ID, CLEANUP),
        w.state.stage_spec(ID, CLEANUP)
    );
}

#[test]
fn an_older_format_refuses_pipelines() {
    let why = World::new(0, 0).err(submit(ID, BODY));
    assert_eq!(why.reason, Reason::WrongState);
}

/// `score` combines the outputs of `split` with those of `train`, which reads `split` too.
fn diamond() -> World {
    let body = r#"{"pipeline": "p", "command": ["x"], "outputs": "out", "stages": [
        {"job": "split"},
        {"job": "train", "inputs": [{"job": "split"}]},
        {"job": "score", "inputs": [{"job": "split"}, {"job": "train"}]}]}"#;
    let mut w = cluster();
    w.ok(submit(ID, body));
    w
}

#[test]
fn a_stage_that_read_replaced_outputs_is_compared_with_the_new_ones() {
    let mut w = diamond();
    let (split, train) = (finish(&mut w, 0, 0), finish(&mut w, 1, 0));
    w.ok(step(&w, 2, StageStep::Recover(vec![split])));
    assert_eq!(states(&w), [StageState::Waiting; 3]);
    finish(&mut w, 0, 0);
    assert_eq!(w.err(start_step(&w, 2)).reason, Reason::Conflict);
    w.ok(step(&w, 1, StageStep::Reuse(train, StageOrigin::default())));
    finish(&mut w, 2, 0);
    assert_eq!(run(&w).state, JobState::Completed);
}

#[test]
fn a_running_reader_of_replaced_outputs_finishes_before_it_is_compared() {
    let body = r#"{"pipeline": "p", "command": ["x"], "outputs": "out", "stages": [
        {"job": "split"},
        {"job": "train", "inputs": [{"job": "split"}]},
        {"job": "plot", "inputs": [{"job": "split"}]},
        {"job": "score", "inputs": [{"job": "split"}, {"job": "train"}]}]}"#;
    let mut w = cluster();
    w.ok(submit(ID, body));
    let position = |name: &str| {
        run(&w)
            .stages
            .iter()
            .position(|it| it.name.as_str() == name)
    };
    let (train, plot) = (position("train").unwrap(), position("plot").unwrap());
    let (split, job) = (finish(&mut w, 0, 0), start(&mut w, train));
    w.place(job, 0, [0]);
    w.ok(step(&w, plot, StageStep::Recover(vec![split])));
    assert_eq!(states(&w)[train], StageState::Running);
    w.state = w.reloaded();
    w.finish(job, 0, 0, exit(0));
    w.ok(step(&w, train, StageStep::Settle));
    assert_eq!(states(&w)[train], StageState::Waiting);
}

#[test]
fn the_name_of_a_cached_stage_selects_the_reused_job() {
    let mut w = submitted();
    let reused = w.submit(40, array(1));
    w.place(reused, 0, [0]);
    w.finish(reused, 0, 0, exit(0));
    let abandoned = w.submit(41, (**w.state.stage_spec(ID, FIRST).unwrap()).clone());
    let selected = |w: &World| {
        w.state
            .find_job("first", &Visibility::everything())
            .unwrap()
            .id()
    };
    assert_eq!(selected(&w), abandoned);
    w.advance(1_000);
    w.ok(step(
        &w,
        FIRST,
        StageStep::Reuse(reused, StageOrigin::default()),
    ));
    assert_eq!(selected(&w), reused);
    w.check();
    w.ok(PipelineCommand::Cancel(ID));
    w.ok(PipelineCommand::Remove(ID));
    assert_eq!(selected(&w), abandoned);
}

#[test]
fn a_sweep_without_a_best_beam_fails_its_stage() {
    let body = r#"{"pipeline": "p", "command": ["x"], "stages": [
        {"sweep": "tune", "space": {"x": [1]}, "objective": {"maximize": "acc"}},
        {"job": "publish", "after": "tune"}]}"#;
    let mut w = cluster();
    w.ok(submit(ID, body));
    finish(&mut w, FIRST, 0);
    assert_eq!(states(&w), [StageState::Failed, StageState::Blocked]);
    assert!(run(&w).message.contains("objective acc"));
}
