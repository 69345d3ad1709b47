//! Advances the active runs. Each has its own task, which a commit on the run or its jobs wakes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, future, stream};
use prism_background::{CallFailure, CallOutcome};
use prism_gateway::resources::stage_cache;
use prism_gateway::service::App;
use prism_spec::InputPart;
use prism_state::{Job, PipelineCommand, PipelineRun, StageStep, State};
use prism_types::{
    Backoff, ConditionKind, JobId, PipelineId, Reason, Rejection, StageState, TaskState,
};
use tokio_util::task::AbortOnDropHandle;

use crate::plan::{self, JobFacts, RunFacts, StageAction};
use crate::start;

/// The longest pause between rounds. A run notices a lost node only in a round.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The pauses while a stage waits for a node to answer.
const NODE_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
const FAILURE_BACKOFF: Backoff = Backoff::from_millis(100, 10_000);
/// The pause between checks of a queued job's inputs, which can cost a bucket request for each task.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The stages of one run that are advanced at once.
const STAGES_AT_ONCE: usize = 8;

/// Whether a stage must be examined again, although nothing may change in the state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StageProgress {
    Done,
    AskAgain,
}

/// Starts a task for each active run. Runs for as long as the leader does.
pub(crate) async fn supervise(app: Arc<App>) {
    let submissions = app.control.await_pipeline_runs();
    let key = ConditionKind::ClusterMaintenance.of("pipelines");
    let mut runner = app.control.runner(key).every(ROUND_INTERVAL);
    let mut tasks = BTreeMap::<PipelineId, AbortOnDropHandle<()>>::new();
    loop {
        let submitted = submissions.change();
        let round = async {
            tasks.retain(|_, task| !task.is_finished());
            let active = |s: &State| Vec::from_iter(s.active_pipeline_runs().cloned());
            for run in app.control.read(active).await {
                tasks.entry(run.id).or_insert_with(|| {
                    AbortOnDropHandle::new(prism_spawn::task(drive(Arc::clone(&app), run)))
                });
            }
        };
        runner.round_infallible(round).await;
        let _elapsed = tokio::time::timeout(runner.delay(), submitted).await;
    }
}

async fn drive(app: Arc<App>, first: Arc<PipelineRun>) {
    let (id, control) = (first.id, &app.control);
    let subject = format!("pipeline {}/{}", first.namespace, first.name);
    let mut runner = control
        .runner(ConditionKind::ClusterMaintenance.of(&subject))
        .every(ROUND_INTERVAL)
        .with_backoff(FAILURE_BACKOFF);
    let (mut waiting_since, mut node_pause) = (BTreeMap::new(), Duration::ZERO);
    let mut verified = BTreeMap::new();
    while let Some(jobs) = control.read(|s| Some(open_jobs(active(s, id)?))).await {
        // Only this task gives the run a job, so the list is still complete in the round.
        let ids = jobs.iter().map(|job| job.0).chain([id.0]);
        let waiters = Vec::from_iter(ids.map(|id| control.await_change(id)));
        let changed = future::select_all(waiters.iter().map(|it| Box::pin(it.change())));
        let progress = runner
            .round(round(&app, id, &mut waiting_since, &mut verified))
            .await;
        node_pause = match progress {
            Some(StageProgress::AskAgain) => NODE_BACKOFF.after(node_pause),
            _ => Duration::ZERO,
        };
        let pause = match node_pause.is_zero() {
            true => runner.delay(),
            false => node_pause,
        };
        let _elapsed = tokio::time::timeout(pause, changed).await;
    }
}

fn active(state: &State, id: PipelineId) -> Option<&Arc<PipelineRun>> {
    state.pipeline_run(id).filter(|run| run.is_active())
}

/// The jobs that can still affect a stage.
fn open_jobs(run: &Arc<PipelineRun>) -> Vec<JobId> {
    let open = run.stages.iter().filter_map(|stage| match stage.state {
        StageState::Running => stage.job,
        StageState::Waiting => Some(stage.earlier_jobs.last()?.job),
        _ => None,
    });
    open.collect()
}

fn job_facts(state: &State, job: &Job) -> JobFacts {
    let (record, has_running_tasks) = (job.record(), job.counts().of(TaskState::Running) > 0);
    let doubtful = match has_running_tasks || record.state.is_final() {
        true => Vec::new(),
        false => state.inputs_on_lost_nodes(job),
    };
    JobFacts {
        state: record.state,
        has_running_tasks,
        producers: record.resolved.inputs.iter().map(|it| it.job).collect(),
        doubtful_producers: doubtful.iter().map(|it| it.job).collect(),
    }
}

/// The trial of `producer` that a stage reads, unless the stage reads other tasks of it too.
fn only_trial(state: &State, (run, index): (&PipelineRun, usize), producer: JobId) -> Option<u32> {
    if let Some(job) = run.stages[index].job.and_then(|id| state.job(id)) {
        let inputs = job.record().resolved.inputs.iter();
        let trials = inputs.filter(|it| it.job == producer).map(|it| it.trial());
        return trials.reduce(|a, b| a.filter(|_| a == b)).flatten();
    }
    let sweep = state.job(producer)?;
    let inputs = state.stage_spec(run.id, index)?.attached.job_inputs.iter();
    let mut own = inputs.filter(|it| it.source == sweep.spec().name.as_str());
    let best = sweep.sweep()?.best()?.index;
    own.all(|it| it.part == InputPart::Best).then_some(best)
}

/// Takes the next step of every stage. `waiting_since` has the stages that wait for a node, and
/// `verified` has the jobs whose doubtful inputs were recently checked.
async fn round(
    app: &Arc<App>,
    id: PipelineId,
    waiting_since: &mut BTreeMap<usize, Instant>,
    verified: &mut BTreeMap<JobId, Instant>,
) -> CallOutcome<StageProgress> {
    let gather = |s: &State| {
        let run = Arc::clone(active(s, id)?);
        let jobs = open_jobs(&run).into_iter().filter_map(|id| s.job(id));
        let facts = RunFacts::from_iter(jobs.map(|job| (job.id(), job_facts(s, job))));
        Some((run, facts))
    };
    let Some((run, mut facts)) = app.control.read(gather).await else {
        return Ok(StageProgress::Done);
    };
    verified.retain(|_, at| at.elapsed() < RECHECK_INTERVAL);
    for (_, job) in facts.iter_mut().filter(|(id, _)| verified.contains_key(id)) {
        job.doubtful_producers.clear();
    }
    let is_doubtful = |job: &JobFacts| !job.doubtful_producers.is_empty();
    let doubtful = Vec::from_iter(facts.iter().filter(|it| is_doubtful(it.1)).map(|it| *it.0));
    let (run, facts, earlier) = (&*run, &facts, &std::mem::take(waiting_since));
    let steps = stream::iter(0..run.stages.len()).map(|index| async move {
        let since = earlier.get(&index).copied().unwrap_or_else(Instant::now);
        let outcome = advance(app, (run, index), facts, since.elapsed()).await;
        (index, since, outcome)
    });
    let outcomes: Vec<_> = steps.buffer_unordered(STAGES_AT_ONCE).collect().await;
    let mut progress = Ok(StageProgress::Done);
    for (index, since, outcome) in outcomes {
        match outcome {
            Ok(StageProgress::Done) => {
                let checked = run.stages[index].job.filter(|id| doubtful.contains(id));
                verified.extend(checked.map(|id| (id, Instant::now())));
                continue;
            }
            Ok(StageProgress::AskAgain) => progress = progress.and(Ok(StageProgress::AskAgain)),
            Err(why) => {
                let stage = &run.stages[index].name;
                progress = Err(CallFailure::later(format!(
                    "stage {stage}: {}",
                    why.message
                )));
            }
        }
        waiting_since.insert(index, since);
    }
    progress
}

async fn advance(
    app: &Arc<App>,
    (run, index): (&PipelineRun, usize),
    facts: &RunFacts,
    waited: Duration,
) -> Result<StageProgress, Rejection> {
    let (stage, mut outputs) = (&run.stages[index], BTreeMap::new());
    for job in plan::outputs_to_check(run, stage, facts) {
        let trial = app.control.read(|s| only_trial(s, (run, index), job)).await;
        let status = stage_cache::outputs_status(app, job, trial, waited).await;
        outputs.insert(job, status);
    }
    let step = match plan::next_action(run, stage, facts, &outputs) {
        StageAction::Idle => return Ok(StageProgress::Done),
        StageAction::AskAgain => return Ok(StageProgress::AskAgain),
        StageAction::Start => return start::start(app, run, index, waited).await,
        StageAction::Settle => StageStep::Settle,
        StageAction::Recover(lost) => StageStep::Recover(lost),
    };
    propose(app, run, index, step)
        .await
        .or_else(unless_outdated)
}

pub(crate) async fn propose(
    app: &App,
    run: &PipelineRun,
    stage: usize,
    step: StageStep,
) -> Result<StageProgress, Rejection> {
    let command = PipelineCommand::Step {
        id: run.id,
        reruns: run.reruns(),
        stage,
        step: Box::new(step),
    };
    app.control.propose(command.into(), None).await?;
    Ok(StageProgress::Done)
}

/// A step that was planned from an outdated record is no failure.
pub(crate) fn unless_outdated(why: Rejection) -> Result<StageProgress, Rejection> {
    match why.reason == Reason::Conflict && why.retryable {
        true => Ok(StageProgress::AskAgain),
        false => Err(why),
    }
}
