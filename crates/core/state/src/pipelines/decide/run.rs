//! Accepts, cancels and removes runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{JobSpec, limits};
use prism_types::{JobState, PipelineId, Reason, Rejection, StageState, TimeMs};

use super::{event, finish_stage, known, store};
use crate::access::decide::token;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::{job, submit};
use crate::{
    DataFormat, NewPipelineRun, OwnerRecord, PipelineChange, PipelineRun, Reply, State, Submission,
};

/// The limit for one namespace.
const ACTIVE_RUNS_MAX: usize = 1_000;

pub(crate) fn submit(d: &mut ChangeBuilder<'_>, new: &NewPipelineRun) -> Result<Reply, Rejection> {
    let state = d.state;
    state.require_format(DataFormat::Turns, "pipelines")?;
    let run = new.record(d.actor.clone(), d.now);
    check_graph(new, &run)?;
    for (_, job) in &new.stages {
        check_stage(d, job).map_err(|why| Rejection {
            message: format!("stage {}: {}", job.spec.name, why.message),
            ..why
        })?;
    }
    let mut runs = state.pipeline_runs_named(&run.namespace, &run.name);
    if let Some(active) = runs.find(|it| it.is_active()) {
        return attach(active, &run);
    }
    check_capacity(state, &run)?;
    let mut stored = BTreeSet::new();
    for (index, (_, job)) in new.stages.iter().enumerate() {
        // Stages often share files.
        let blobs = job.blobs.iter().filter(|(sha, _)| stored.insert(sha));
        let unseen = Submission {
            blobs: blobs.cloned().collect(),
            spec: Arc::clone(&job.spec),
            ..*job
        };
        submit::store_blobs(d, &unseen);
        d.push(PipelineChange::Spec(run.id, index, Arc::clone(&job.spec)));
    }
    let text = format!("accepted with {} stages", run.stages.len());
    event(d, &run, "pipeline.submitted", &text);
    store(d, run);
    Ok(Reply::OperationCreated { id: new.id.0 })
}

/// The parser reports these faults with their lines. The other decisions rely on their absence.
fn check_graph(new: &NewPipelineRun, run: &PipelineRun) -> Result<(), Rejection> {
    let invalid = |message: String| Err(Rejection::new(Reason::Invalid, message));
    let (count, max) = (run.stages.len(), limits::STAGES_MAX);
    if !(1..=max).contains(&count) {
        return invalid(format!(
            "the pipeline has {count} stages; expected 1 to {max}"
        ));
    }
    let mut earlier = BTreeSet::new();
    for (stage, (_, job)) in run.stages.iter().zip(&new.stages) {
        let follows_needs = stage.needs.iter().all(|it| earlier.contains(&it.stage));
        if !follows_needs || !earlier.insert(&stage.name) || job.spec.namespace != run.namespace {
            return invalid(format!(
                "stage {} must have its own name, be in namespace {}, and follow the stages that it needs",
                stage.name, run.namespace
            ));
        }
    }
    Ok(())
}

/// A pipeline must not let a caller start a job that they could not submit.
fn check_stage(d: &ChangeBuilder<'_>, job: &Submission) -> Result<(), Rejection> {
    (d.state).check_stage_owner(d.actor.as_ref(), &job.spec, d.now)?;
    token::check_job_host_access(d, &job.spec)?;
    submit::check_spec(d.state, job)
}

impl State {
    /// Checks that the owner of a run can submit a stage's job.
    ///
    /// # Errors
    /// When the token is revoked or expired, or its role or scope forbids the submission.
    pub fn check_stage_owner(
        &self,
        owner: Option<&OwnerRecord>,
        spec: &JobSpec,
        now: TimeMs,
    ) -> Result<(), Rejection> {
        self.check_submitter_with(owner, spec, now, "submit the pipeline again to continue it")
    }
}

fn attach(active: &PipelineRun, new: &PipelineRun) -> Result<Reply, Rejection> {
    let (id, name) = (active.id, &active.name);
    if active.is_cancelled {
        let message = format!("run {id} of pipeline {name} is still stopping; try again");
        return Err(Rejection::retryable(Reason::Conflict, message));
    }
    if active.digest == new.digest && (active.ignores_cache || !new.ignores_cache) {
        return Ok(Reply::OperationCreated { id: id.0 });
    }
    let message = format!(
        "run {id} of pipeline {name} is still active, and differs from this one; wait for it, or run: prismctl pipeline cancel {id}"
    );
    Err(Rejection::new(Reason::Conflict, message))
}

fn check_capacity(state: &State, run: &PipelineRun) -> Result<(), Rejection> {
    if state.pipeline_run(run.id).is_some() {
        let message = format!("pipeline run {} already exists", run.id);
        return Err(Rejection::new(Reason::Conflict, message));
    }
    let active = state.active_pipeline_runs();
    if active.filter(|it| it.namespace == run.namespace).count() >= ACTIVE_RUNS_MAX {
        let message = format!(
            "namespace {} has reached the limit of {ACTIVE_RUNS_MAX} active pipelines; wait for some to finish, or cancel some",
            run.namespace
        );
        return Err(Rejection::retryable(Reason::Overloaded, message));
    }
    Ok(())
}

pub(crate) fn cancel(d: &mut ChangeBuilder<'_>, id: PipelineId) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    if old.state == JobState::Cancelled || old.is_cancelled && old.is_active() {
        return Ok(Reply::Ok);
    }
    if !old.is_active() {
        let (name, state) = (&old.name, old.state);
        let message =
            format!("run {id} of pipeline {name} has finished ({state}); it cannot be cancelled");
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let mut run = old.clone();
    (run.is_cancelled, run.message) = (true, format!("cancelled {}", d.by_caller()));
    for (index, stage) in old.stages.iter().enumerate() {
        match stage.state {
            StageState::Waiting => {
                finish_stage(d, &mut run, index, StageState::Cancelled, String::new());
            }
            StageState::Running => stop_job(d, stage)?,
            _ => {}
        }
    }
    store(d, run);
    Ok(Reply::Ok)
}

/// Cancels the job of a running stage, unless that job has just finished.
pub(super) fn stop_job(
    d: &mut ChangeBuilder<'_>,
    stage: &crate::StageRecord,
) -> Result<(), Rejection> {
    let found = stage.job.and_then(|id| d.state.job(id));
    match found.filter(|it| !it.record.state.is_final()) {
        Some(active) => job::cancel(d, active.id()).map(drop),
        None => Ok(()),
    }
}

pub(crate) fn remove(d: &mut ChangeBuilder<'_>, id: PipelineId) -> Result<Reply, Rejection> {
    let run = known(d.state, id)?;
    if run.is_active() {
        let message = format!(
            "run {id} of pipeline {} is still active; wait for it, or cancel it first: prismctl pipeline cancel {id}",
            run.name
        );
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let why = d.by_caller();
    super::expire::remove(d, run, &why);
    Ok(Reply::Ok)
}
