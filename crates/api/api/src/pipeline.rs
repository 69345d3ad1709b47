//! API types for pipelines.

use prism_types::{JobId, JobState, PipelineId, StageState, TimeMs};

use crate::{TaskCounts, WorkType};

wire! {
    /// One run of a pipeline.
    pub struct PipelineView {
        /// Run ID. A dry run is not stored under its ID.
        pub id: PipelineId,
        /// Name of the pipeline, which all its runs share.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Name of the token that submitted the run and owns its jobs, if known.
        pub owner: Option<String>,
        /// `RUNNING` until every stage has finished, and `QUEUED` in a dry run.
        pub status: JobState,
        /// Why the run did not complete.
        pub message: Option<String>,
        /// The repository that the run was submitted from.
        pub git: Option<GitStateView>,
        /// Submission time.
        pub created: TimeMs,
        /// Finish time.
        pub finished: Option<TimeMs>,
        /// Whether this is a prediction, and nothing was submitted.
        pub dry_run: bool,
        /// Whether the submission found an identical active run, which it returned instead.
        pub attached: bool,
        /// The stages, each after those that it needs.
        pub stages: Vec<StageView>,
    }

    /// The state of a Git work tree.
    pub struct GitStateView {
        /// Hash of the commit that was checked out.
        pub commit: String,
        /// Whether the work tree differed from that commit.
        pub dirty: bool,
    }

    /// One stage of a run.
    pub struct StageView {
        /// Name of the stage and of its job.
        pub name: String,
        /// `job` or `sweep`.
        pub kind: WorkType,
        /// The stages that must finish first.
        pub needs: Vec<String>,
        /// Current state. In a dry run, `CACHED` or `WAITING`.
        pub status: StageState,
        /// The stage's job. For a cached stage, the job of an earlier run.
        pub job: Option<JobId>,
        /// Why the stage runs, or that it is cached.
        pub reason: Option<String>,
        /// Why the stage did not succeed, or why it is waiting again.
        pub message: Option<String>,
        /// The job's tasks by state, unless the job has been removed.
        pub counts: Option<TaskCounts>,
        /// Number of tasks whose results come from earlier jobs.
        pub cached_tasks: u32,
        /// Time at which the stage got its job.
        pub started: Option<TimeMs>,
        /// Finish time.
        pub finished: Option<TimeMs>,
    }
}
