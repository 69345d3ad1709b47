//! The outputs of other jobs that a job reads.

use std::fmt;

use prism_types::Name;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{JobSpec, Work};

/// An entry of `inputs` that names a job or a sweep, called its producer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobInput {
    /// The producer's name or ID.
    pub source: String,
    /// The tasks whose outputs are read.
    pub part: InputPart,
    /// The absolute mount path.
    pub at: String,
}

/// The tasks of a producer that an input selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InputPart {
    /// `{job: NAME}`: all completed tasks.
    Job,
    /// `{sweep: NAME}`: all completed tasks of a sweep.
    Sweep,
    /// `{sweep: NAME, best: true}`: the best beam (trial).
    Best,
}

/// The reason why a job cannot be the producer of an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobInputError {
    /// It saves no files.
    NoOutputs(Name),
    /// The input asks for a sweep.
    NotSweep(Name),
    /// The input asks for the best beam.
    NoObjective(Name),
    /// Its outputs may end up on another cluster.
    MayLeave(Name),
}

impl fmt::Display for JobInputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoOutputs(name) => write!(
                f,
                "{name} has no `outputs`, so it saves no files; add `outputs` to it, or use `after` to wait for it"
            ),
            Self::NotSweep(name) => write!(
                f,
                "{name} is a job, not a sweep; write `job: {name}`, without `best`"
            ),
            Self::NoObjective(name) => write!(
                f,
                "sweep {name} has no `objective`, so it has no best beam; add one, or remove `best`"
            ),
            Self::MayLeave(name) => write!(
                f,
                "{name} may run on another cluster, whose outputs cannot be read here; remove its `cluster` or `overflow`"
            ),
        }
    }
}

impl std::error::Error for JobInputError {}

impl JobInput {
    /// Checks the input against its producer's spec, before the producer runs.
    ///
    /// # Errors
    /// Fails if the producer can never provide the input.
    pub fn check(&self, producer: &JobSpec) -> Result<(), JobInputError> {
        let offload = &producer.attached.offload;
        let error = match (self.part, producer.sweep()) {
            (InputPart::Sweep | InputPart::Best, None) => JobInputError::NotSweep,
            (InputPart::Best, Some(sweep)) if sweep.objective.is_none() => {
                JobInputError::NoObjective
            }
            _ if !producer.has_outputs() => JobInputError::NoOutputs,
            _ if offload.cluster.is_some() || offload.overflow.is_some() => JobInputError::MayLeave,
            _ => return Ok(()),
        };
        Err(error(producer.name.clone()))
    }

    /// Whether the mount would cover an upload, given by its path in the working directory.
    /// Files that only keep a directory in or out of version control do not count.
    pub fn hides(&self, upload: &str) -> bool {
        let is_placeholder = matches!(
            upload.rsplit_once('/'),
            Some((_, ".gitkeep" | ".gitignore" | ".prismignore"))
        );
        !is_placeholder
            && crate::paths::is_within(&format!("{}/{upload}", crate::TASK_DIR), &self.at)
    }

    /// Whether each task's outputs get a directory that is named by the task's index.
    pub fn has_task_directories(&self, producer: &JobSpec) -> bool {
        self.part != InputPart::Best && producer.task_count() > 1
    }

    /// The output paths that every selected task must have written. Patterns are optional, and so
    /// are all paths if the tasks run different programs or may have been stopped early.
    pub fn required_outputs<'a>(&self, producer: &'a JobSpec) -> impl Iterator<Item = &'a str> {
        let is_uniform = match &producer.work {
            Work::Array { .. } | Work::Map { .. } => true,
            Work::List { tasks } => tasks.len() == 1,
            Work::Sweep(sweep) => {
                self.part == InputPart::Best
                    && sweep.aggregate.is_none()
                    && sweep.runners.len() == 1
            }
        };
        let paths = producer.project.outputs.paths.iter().map(String::as_str);
        paths.filter(move |path| is_uniform && !path.contains(['*', '?', '[']))
    }

    pub(crate) fn to_wire(&self) -> Value {
        let Self { source, part, at } = self;
        match part {
            InputPart::Job => json!({"job": source, "at": at}),
            InputPart::Sweep => json!({"sweep": source, "at": at}),
            InputPart::Best => json!({"sweep": source, "best": true, "at": at}),
        }
    }
}

impl JobSpec {
    /// Everything that the job waits for, as `after` entries: its own, then the producers of its inputs.
    pub fn dependencies(&self) -> impl Iterator<Item = &str> {
        let producers = self.attached.job_inputs.iter().map(|input| &input.source);
        self.after.iter().chain(producers).map(String::as_str)
    }

    /// Whether the job is a stage of a pipeline.
    pub fn is_stage(&self) -> bool {
        self.labels.contains_key(crate::PIPELINE_LABEL)
    }

    /// Whether the job waits for other jobs through `after` or `inputs`.
    pub fn has_dependencies(&self) -> bool {
        self.dependencies().next().is_some()
    }
}
