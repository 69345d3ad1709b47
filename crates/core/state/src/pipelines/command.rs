//! Commands on the runs of pipelines.

use prism_spec::{GitState, StageKey};
use prism_types::{JobId, JobState, Name, PipelineId, Rejection, TimeMs};

use super::decide::{run, step};
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{
    OwnerRecord, PipelineRun, Reply, ResultRecord, StageRecord, State, Subject, Submission,
};

/// A command on the runs of pipelines.
#[derive(Clone, Debug)]
pub enum PipelineCommand {
    /// Accepts a run, whose owner is the caller. The reply is [`Reply::OperationCreated`], with the
    /// ID of the active run if that one is identical.
    Submit(Box<NewPipelineRun>),
    /// Cancels a run's jobs and its waiting stages.
    Cancel(PipelineId),
    /// Removes a finished run and leaves its jobs.
    Remove(PipelineId),
    /// Advances one stage. A step that no longer applies gets a retryable rejection.
    Step {
        /// The run.
        id: PipelineId,
        /// The [`PipelineRun::reruns`] on which the step is based.
        reruns: usize,
        /// The index of the stage.
        stage: usize,
        /// The step.
        step: Box<StageStep>,
    },
}

/// A run to create.
#[derive(Clone, Debug)]
pub struct NewPipelineRun {
    /// The run's ID.
    pub id: PipelineId,
    /// The namespace of all stages.
    pub namespace: Name,
    /// The pipeline's name.
    pub name: Name,
    /// The repository that the run is submitted from.
    pub git: Option<GitState>,
    /// The digest of the request.
    pub digest: String,
    /// Whether every stage runs.
    pub ignores_cache: bool,
    /// Each stage's `cache` field and job, after the stages that it needs. The jobs' IDs and seeds are ignored.
    pub stages: Vec<(Option<bool>, Submission)>,
}

/// The cache's account of a stage's job.
#[derive(Clone, Debug, Default)]
pub struct StageOrigin {
    /// The description of the job, for later runs.
    pub key: Option<StageKey>,
    /// Why the stage runs, or that it is cached.
    pub reason: String,
    /// The number of tasks whose results come from earlier jobs.
    pub cached_tasks: u32,
}

/// A step of one stage.
#[derive(Clone, Debug)]
pub enum StageStep {
    /// Submits the job of a ready stage, with the results of the tasks that need not run.
    Start(Submission, Vec<ResultRecord>, StageOrigin),
    /// Makes a completed job the result of a ready stage.
    Reuse(JobId, StageOrigin),
    /// Fails a ready stage whose job cannot be submitted, for this reason.
    Refuse(String),
    /// Records the outcome of the stage's finished job.
    Settle,
    /// Repeats the stages that have these jobs, whose outputs this stage needs and which are lost.
    /// If this stage has a job, that is cancelled, and the stage waits again.
    Recover(Vec<JobId>),
}

impl NewPipelineRun {
    /// The run's first record.
    pub fn record(&self, owner: Option<OwnerRecord>, now: TimeMs) -> PipelineRun {
        let stages = self.stages.iter();
        PipelineRun {
            id: self.id,
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            owner,
            git: self.git.clone(),
            digest: self.digest.clone(),
            ignores_cache: self.ignores_cache,
            state: JobState::Running,
            is_cancelled: false,
            message: String::new(),
            created: now,
            finished: None,
            stages: Vec::from_iter(stages.map(|it| StageRecord::waiting(&it.1.spec, it.0))),
        }
    }
}

impl AreaCommand for PipelineCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Submit(new) => run::submit(d, new),
            Self::Cancel(id) => run::cancel(d, *id),
            Self::Remove(id) => run::remove(d, *id),
            Self::Step {
                id,
                reruns,
                stage,
                step,
            } => step::apply(d, (*id, *reruns), *stage, step),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::Submit(new) => (Subject::Pipeline(new.id), Some(new.namespace.clone())),
            Self::Cancel(id) | Self::Remove(id) | Self::Step { id, .. } => {
                with_namespace(state, Subject::Pipeline(*id))
            }
        }
    }
}
