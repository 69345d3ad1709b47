//! The record of a run. The specs of its stages have their own keys, so a step rewrites only this
//! small record.

use prism_spec::{AfterCondition, GitState, JobSpec, StageKey, StageNeed, limits};
use prism_types::{JobId, JobState, Name, PipelineId, StageState, TimeMs};
use serde::{Deserialize, Serialize};

use crate::OwnerRecord;

pub use prism_spec::PIPELINE_LABEL;

/// How often one run repeats a stage because outputs were lost.
pub const STAGE_RERUNS_MAX: usize = 3;

/// One submission of a pipeline, stored under `pipelines/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipelineRun {
    /// The run's ID.
    pub id: PipelineId,
    /// The namespace of the run and its jobs.
    pub namespace: Name,
    /// The pipeline's name, which all its runs share.
    pub name: Name,
    /// The token that submits the jobs. `None` if the run was not submitted through the API.
    pub owner: Option<OwnerRecord>,
    /// The repository that the run was submitted from.
    pub git: Option<GitState>,
    /// The [`prism_spec::PipelineSubmission::digest`] of the request.
    pub digest: String,
    /// Whether every stage runs, even if an earlier run did its work.
    pub ignores_cache: bool,
    /// `Running` until every stage has finished.
    pub state: JobState,
    /// Whether a user has cancelled the run.
    pub is_cancelled: bool,
    /// Why the run did not complete.
    pub message: String,
    /// When the run was submitted.
    pub created: TimeMs,
    /// When the last stage finished.
    pub finished: Option<TimeMs>,
    /// The stages, each after those that it needs.
    pub stages: Vec<StageRecord>,
}

/// One stage of a [`PipelineRun`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageRecord {
    /// The name of the stage and of its job.
    pub name: Name,
    /// Whether the job is a sweep.
    pub is_sweep: bool,
    /// The stage's `cache` field.
    pub cache: Option<bool>,
    /// The stages that must finish first.
    pub needs: Vec<StageNeed>,
    /// The stage's state.
    pub state: StageState,
    /// The job that the stage submitted, or the earlier job that did its work.
    pub job: Option<JobId>,
    /// The state in which that job finished.
    pub outcome: Option<JobState>,
    /// The cache's description of that job, for later runs.
    pub key: Option<StageKey>,
    /// Why the stage ran, or that it was cached.
    pub reason: String,
    /// The number of tasks whose results come from earlier jobs.
    pub cached_tasks: u32,
    /// Why the stage did not succeed, or why it is waiting again.
    pub message: String,
    /// When the stage got its job.
    pub started: Option<TimeMs>,
    /// When the stage finished.
    pub finished: Option<TimeMs>,
    /// The jobs that the stage had before outputs were lost, oldest first.
    pub earlier_jobs: Vec<ReplacedJob>,
    /// Whether its job's data comes from a job that has since been replaced, directly or not.
    #[serde(default)]
    pub has_old_inputs: bool,
}

/// A stage's earlier job, which a rerun of the stage replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedJob {
    /// The job.
    pub job: JobId,
    /// The cache's description of the job.
    pub key: Option<StageKey>,
}

impl StageRecord {
    /// A stage that has not started.
    pub fn waiting(spec: &JobSpec, cache: Option<bool>) -> Self {
        Self {
            name: spec.name.clone(),
            is_sweep: spec.sweep().is_some(),
            cache,
            needs: spec.stage_needs(),
            state: StageState::Waiting,
            job: None,
            outcome: None,
            key: None,
            reason: String::new(),
            cached_tasks: 0,
            message: String::new(),
            started: None,
            finished: None,
            earlier_jobs: Vec::new(),
            has_old_inputs: false,
        }
    }

    /// Whether the stage has finished with an outcome that `condition` accepts.
    pub fn satisfies(&self, condition: AfterCondition) -> bool {
        // A stage that never had a job counts as cancelled.
        self.state.is_final() && condition.accepts(self.outcome.unwrap_or(JobState::Cancelled))
    }
}

impl PipelineRun {
    /// Whether any stage has yet to finish.
    pub fn is_active(&self) -> bool {
        !self.state.is_final()
    }

    /// The stage with this name.
    pub fn stage(&self, name: &str) -> Option<&StageRecord> {
        self.stages.iter().find(|it| it.name.as_str() == name)
    }

    /// Whether `stage` is waiting, and all stages that it needs have the required outcome.
    pub fn is_ready(&self, stage: &StageRecord) -> bool {
        let is_met = |need: &StageNeed| {
            (self.stage(need.stage.as_str())).is_some_and(|it| it.satisfies(need.condition))
        };
        stage.state == StageState::Waiting && stage.needs.iter().all(is_met)
    }

    /// The number of replaced jobs in all stages. A finished stage changes only when this does.
    pub fn reruns(&self) -> usize {
        self.stages.iter().map(|it| it.earlier_jobs.len()).sum()
    }

    /// The current and replaced jobs of all stages.
    pub fn jobs(&self) -> impl Iterator<Item = JobId> {
        self.stages.iter().flat_map(|stage| {
            let replaced = stage.earlier_jobs.iter().map(|it| it.job);
            stage.job.into_iter().chain(replaced)
        })
    }

    /// Returns the job to submit for a stage. It refers to the jobs of earlier stages by ID, because
    /// other work can have their names. A stage that is still waiting keeps its name.
    pub fn resolve_stage(&self, spec: &JobSpec) -> JobSpec {
        let reference = |name: &str| match self.stage(name) {
            Some(StageRecord { job: Some(id), .. }) => Some(id.to_string()),
            Some(stage) if stage.state.is_final() => None,
            _ => Some(name.to_owned()),
        };
        let mut resolved = spec.clone();
        resolved.after = Vec::from_iter(spec.after.iter().filter_map(|entry| {
            let name = prism_spec::after_target(entry);
            Some(format!("{}{}", entry.strip_suffix(name)?, reference(name)?))
        }));
        for input in &mut resolved.attached.job_inputs {
            if let Some(source) = reference(&input.source) {
                input.source = source;
            }
        }
        let is_listed =
            |name: &str| (spec.dependencies()).any(|entry| prism_spec::after_target(entry) == name);
        let needs = spec.stage_needs();
        let unlisted = needs.iter().filter(|it| !is_listed(it.stage.as_str()));
        (resolved.after).extend(unlisted.filter_map(|it| reference(it.stage.as_str())));
        if resolved.labels.len() < limits::LABELS_MAX {
            (resolved.labels).insert(PIPELINE_LABEL.to_owned(), self.name.to_string());
        }
        resolved
    }
}
