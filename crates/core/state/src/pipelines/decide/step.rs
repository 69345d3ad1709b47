//! Advances a stage. Its job and its record are committed together, so a new leader can neither
//! repeat nor lose a submission.

use prism_types::{JobId, JobState, PipelineId, Reason, Rejection, StageState, TaskState};

use super::{event, finish_stage, known, repeat, run, store};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::reuse;
use crate::{Job, PipelineRun, Reply, STAGE_RERUNS_MAX, StageOrigin, StageRecord, StageStep};

pub(crate) fn apply(
    d: &mut ChangeBuilder<'_>,
    (id, reruns): (PipelineId, usize),
    index: usize,
    step: &StageStep,
) -> Result<Reply, Rejection> {
    let (state, old) = (d.state, known(d.state, id)?);
    let outdated = || Rejection::retryable(Reason::Conflict, format!("run {id} has changed"));
    let stage = old.stages.get(index).filter(|_| old.reruns() == reruns);
    let stage = stage.ok_or_else(outdated)?;
    let (is_ready, is_running) = (old.is_ready(stage), stage.state == StageState::Running);
    let mut run = old.clone();
    match step {
        StageStep::Start(job, reused, origin) if is_ready => {
            state.check_stage_owner(run.owner.as_ref(), &job.spec, d.now)?;
            d.actor.clone_from(&run.owner);
            reuse::submit_reusing(d, job, reused)?;
            assign(d, &mut run.stages[index], job.id, origin);
            let text = format!("stage {} is job {}: {}", stage.name, job.id, origin.reason);
            event(d, &run, "pipeline.stage_started", &text);
        }
        StageStep::Reuse(job, origin) if is_ready => {
            let found = state
                .job(*job)
                .filter(|it| it.spec.namespace == run.namespace);
            if found.is_none_or(|it| it.record.state != JobState::Completed) {
                return Err(outdated());
            }
            let cached = &mut run.stages[index];
            assign(d, cached, *job, origin);
            (cached.state, cached.finished) = (StageState::Cached, Some(d.now));
            cached.outcome = Some(JobState::Completed);
            let text = format!("stage {} is cached from job {job}", stage.name);
            event(d, &run, "pipeline.stage_cached", &text);
        }
        StageStep::Refuse(why) if is_ready => {
            finish_stage(d, &mut run, index, StageState::Failed, why.clone());
        }
        StageStep::Settle if is_running => {
            let job = stage.job.and_then(|id| state.job(id));
            if job.is_some_and(|it| !it.record.state.is_final()) {
                return Err(outdated());
            }
            settle(d, &mut run, index, job);
        }
        StageStep::Recover(lost) if (is_ready || is_running) && !run.is_cancelled => {
            recover(d, &mut run, index, lost)?;
        }
        _ => return Err(outdated()),
    }
    store(d, run);
    Ok(Reply::Ok)
}

fn assign(d: &ChangeBuilder<'_>, stage: &mut StageRecord, job: JobId, origin: &StageOrigin) {
    (stage.state, stage.job, stage.started) = (StageState::Running, Some(job), Some(d.now));
    stage.key.clone_from(&origin.key);
    stage.reason.clone_from(&origin.reason);
    stage.cached_tasks = origin.cached_tasks;
    stage.message.clear();
}

fn settle(d: &mut ChangeBuilder<'_>, run: &mut PipelineRun, index: usize, job: Option<&Job>) {
    let Some(job) = job else {
        let why = "its job was removed".to_owned();
        return finish_stage(d, run, index, StageState::Failed, why);
    };
    let (record, counts) = (&job.record, job.counts());
    if let Some(metric) = job.unmet_objective() {
        run.stages[index].outcome = Some(JobState::Failed);
        let why = format!(
            "no beam printed a value for the objective {metric}; for details, run: prismctl sweep get {}",
            job.id()
        );
        return finish_stage(d, run, index, StageState::Failed, why);
    }
    let (state, message) = match record.state {
        JobState::Completed => (StageState::Completed, String::new()),
        JobState::Cancelled => (StageState::Cancelled, record.message.clone()),
        _ if record.message.is_empty() => {
            let missing = counts.total() - counts.of(TaskState::Completed);
            let why = format!("{missing} of {} tasks did not complete", counts.total());
            (StageState::Failed, why)
        }
        _ => (StageState::Failed, record.message.clone()),
    };
    run.stages[index].outcome = Some(record.state);
    finish_stage(d, run, index, state, message);
}

fn recover(
    d: &mut ChangeBuilder<'_>,
    run: &mut PipelineRun,
    consumer: usize,
    lost: &[JobId],
) -> Result<(), Rejection> {
    // A producer is absent if another consumer has already noticed the loss.
    let mut repeated = Vec::from_iter((0..consumer).filter(|index| {
        let stage = &run.stages[*index];
        stage.state.is_final() && stage.job.is_some_and(|id| lost.contains(&id))
    }));
    if run.stages[consumer].state == StageState::Running {
        run::stop_job(d, &run.stages[consumer])?;
        repeated.push(consumer);
    }
    let is_exhausted = |index: &usize| run.stages[*index].earlier_jobs.len() >= STAGE_RERUNS_MAX;
    if repeated.iter().any(is_exhausted) {
        let why = format!("its inputs were lost more than {STAGE_RERUNS_MAX} times");
        finish_stage(d, run, consumer, StageState::Failed, why);
        return Ok(());
    }
    repeat::mark_readers(d.state, run, &repeated);
    for index in repeated {
        let why = match index == consumer {
            true => "its inputs were lost",
            false => "its outputs were lost",
        };
        repeat::reset(d, run, index, why);
    }
    Ok(())
}
