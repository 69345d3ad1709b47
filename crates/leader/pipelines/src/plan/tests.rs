//! Tests the planner on records alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_gateway::resources::stage_cache::OutputsStatus::{self, Lost, Present, Unknown};
use prism_state::{NewPipelineRun, PipelineRun, ReplacedJob, Submission};
use prism_types::{JobId, JobState, PipelineId, StageState, TimeMs};

use super::{JobFacts, RunFacts, StageAction, next_action, outputs_to_check};

const PRODUCER: usize = 0;
const CONSUMER: usize = 1;
const FOLLOWER: usize = 2;
const INDEPENDENT: usize = 3;

fn job(stage: usize) -> JobId {
    JobId::new(1, stage as u128)
}

fn run() -> PipelineRun {
    let body = br#"{"pipeline": "p", "command": ["true"], "stages": [
        {"job": "producer", "outputs": "out"},
        {"job": "consumer", "inputs": [{"job": "producer"}]},
        {"job": "follower", "after": "producer"},
        {"job": "independent"}]}"#;
    let parsed = prism_spec::parse_pipeline_wire(body).unwrap();
    let stages = parsed.stages.into_iter().map(|stage| {
        let job = Submission {
            id: JobId::default(),
            spec: Arc::new(stage.submission.spec),
            blobs: Vec::new(),
            seed: 0,
        };
        (None, job)
    });
    let new = NewPipelineRun {
        id: PipelineId::default(),
        namespace: "default".parse().unwrap(),
        name: parsed.name,
        git: None,
        digest: String::new(),
        ignores_cache: false,
        stages: stages.collect(),
    };
    new.record(None, TimeMs(0))
}

fn produced() -> PipelineRun {
    let mut run = run();
    let stage = &mut run.stages[PRODUCER];
    (stage.state, stage.job) = (StageState::Completed, Some(job(PRODUCER)));
    stage.outcome = Some(JobState::Completed);
    run
}

/// A run whose consumer has a job in `state`.
fn consuming(state: JobState, edit: impl FnOnce(&mut JobFacts)) -> (PipelineRun, RunFacts) {
    let mut run = produced();
    let stage = &mut run.stages[CONSUMER];
    (stage.state, stage.job) = (StageState::Running, Some(job(CONSUMER)));
    let mut facts = JobFacts {
        state,
        has_running_tasks: false,
        producers: vec![job(PRODUCER)],
        doubtful_producers: Vec::new(),
    };
    edit(&mut facts);
    (run, RunFacts::from([(job(CONSUMER), facts)]))
}

fn action(run: &PipelineRun, stage: usize, facts: &RunFacts, status: OutputsStatus) -> StageAction {
    let stage = &run.stages[stage];
    let checked = outputs_to_check(run, stage, facts).into_iter();
    let outputs = BTreeMap::from_iter(checked.map(|job| (job, status)));
    next_action(run, stage, facts, &outputs)
}

fn recover() -> StageAction {
    StageAction::Recover(vec![job(PRODUCER)])
}

#[test]
fn stages_without_needs_start_together() {
    let of = |stage| action(&run(), stage, &RunFacts::new(), Present);
    assert_eq!(of(PRODUCER), StageAction::Start);
    assert_eq!(of(INDEPENDENT), StageAction::Start);
    assert_eq!(of(CONSUMER), StageAction::Idle);
    assert_eq!(of(FOLLOWER), StageAction::Idle);
}

#[test]
fn a_consumer_starts_only_when_its_inputs_exist() {
    let with = |status| action(&produced(), CONSUMER, &RunFacts::new(), status);
    assert_eq!(with(Present), StageAction::Start);
    assert_eq!(with(Unknown), StageAction::AskAgain);
    assert_eq!(with(Lost), recover());
}

#[test]
fn a_stage_that_only_follows_ignores_lost_outputs() {
    let next = action(&produced(), FOLLOWER, &RunFacts::new(), Lost);
    assert_eq!(next, StageAction::Start);
}

#[test]
fn a_failure_counts_only_if_the_inputs_still_exist() {
    let (run, facts) = consuming(JobState::Failed, |_| {});
    assert_eq!(action(&run, CONSUMER, &facts, Present), StageAction::Settle);
    assert_eq!(action(&run, CONSUMER, &facts, Lost), recover());
}

#[test]
fn a_completed_or_cancelled_job_is_never_repeated() {
    for state in [JobState::Completed, JobState::Cancelled] {
        let (run, facts) = consuming(state, |_| {});
        assert_eq!(action(&run, CONSUMER, &facts, Lost), StageAction::Settle);
    }
}

#[test]
fn a_job_that_waits_for_a_lost_node_is_recovered_unless_tasks_run() {
    for (has_running_tasks, expected) in [(false, recover()), (true, StageAction::Idle)] {
        let (run, facts) = consuming(JobState::Running, |job| {
            job.doubtful_producers = job.producers.clone();
            job.has_running_tasks = has_running_tasks;
        });
        assert_eq!(action(&run, CONSUMER, &facts, Lost), expected);
    }
}

#[test]
fn a_cancelled_run_repeats_nothing() {
    let (mut run, facts) = consuming(JobState::Failed, |_| {});
    run.is_cancelled = true;
    assert_eq!(action(&run, CONSUMER, &facts, Lost), StageAction::Settle);
}

#[test]
fn a_repeated_stage_waits_until_its_replaced_job_has_stopped() {
    let (job, key) = (job(CONSUMER), None);
    let mut run = produced();
    (run.stages[CONSUMER].earlier_jobs).push(ReplacedJob { job, key });
    let with = |state| action(&run, CONSUMER, &consuming(state, |_| {}).1, Present);
    assert_eq!(with(JobState::Running), StageAction::Idle);
    assert_eq!(with(JobState::Cancelled), StageAction::Start);
}
