//! State machine commands for jobs, sent by users, the scheduler and nodes, and their dispatch to handlers.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, Millis, NodeId, Rejection, TaskRef, TimeMs};

use super::decide::{
    assign, cancel_tasks, extend, finish, finish_sweep, job, progress, remove, submit, task, update,
};
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{IncompleteBeams, Metric, Plan, Reply, State, Subject, Submission, TaskResult};

/// New settings for an active job. Fields that are `None` stay unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobUpdate {
    /// Maximum number of concurrent tasks; `Some(None)` removes the limit.
    pub concurrency: Option<Option<u32>>,
    /// Time limit per attempt, also for running ones; `Some(None)` removes it.
    pub timeout: Option<Option<Millis>>,
    /// Scheduling priority.
    pub priority: Option<i32>,
}

/// A command on jobs.
#[derive(Clone, Debug)]
pub enum JobCommand {
    /// Accepts a job or sweep.
    Submit(Submission),
    /// Cancels a job's queued tasks and stops its running ones.
    Cancel {
        /// The job.
        id: JobId,
    },
    /// Removes a finished job and its results.
    Remove {
        /// The job.
        id: JobId,
    },
    /// Cancels individual tasks of a job.
    CancelTasks {
        /// The job.
        id: JobId,
        /// Task indices.
        tasks: Vec<u32>,
    },
    /// Stops a sweep's unfinished beams (trials) and runs its aggregate task, which combines their results.
    FinishSweep {
        /// The sweep.
        id: JobId,
    },
    /// Replaces a sweep's spec with an extended one ([`JobSpec::extended`]).
    ExtendSweep {
        /// The sweep's ID, its new spec and the contents of any new files.
        to: Submission,
        /// How to treat the beams that did not complete.
        incomplete: IncompleteBeams,
    },
    /// Retries the incomplete tasks of a finished job with different limits ([`JobSpec::with_limits`]).
    RetryWith {
        /// The job.
        id: JobId,
        /// The new spec.
        spec: Arc<JobSpec>,
        /// If set, retries only these tasks.
        tasks: Option<Vec<u32>>,
    },
    /// Changes an active job's settings without restarting its tasks.
    Update {
        /// The job.
        id: JobId,
        /// The new settings.
        to: JobUpdate,
    },
    /// Stops scheduling a job's tasks.
    Pause {
        /// The job.
        id: JobId,
    },
    /// Resumes a paused job.
    Resume {
        /// The job.
        id: JobId,
    },
    /// Runs a job's failed and cancelled tasks again, with a fresh budget of retries.
    Retry {
        /// The job.
        id: JobId,
    },
    /// Like [`crate::JobCommand::Retry`], for selected tasks.
    RetryTasks {
        /// The job.
        id: JobId,
        /// Task indices.
        tasks: Vec<u32>,
    },
    /// Applies a scheduler plan. Placements that are no longer valid are dropped and counted.
    Assign(Plan),
    /// Tasks started on a node.
    Started {
        /// The node.
        node: NodeId,
        /// The tasks and their start times.
        tasks: Vec<(TaskRef, TimeMs)>,
    },
    /// Tasks ended on a node. Recorded once; repeats are counted as duplicates.
    Finished {
        /// The node.
        node: NodeId,
        /// The outcome of each task.
        results: Vec<TaskResult>,
    },
    /// A node returns tasks that it never started or does not know.
    Returned {
        /// The node.
        node: NodeId,
        /// The returned tasks.
        tasks: Vec<TaskRef>,
    },
    /// A node returns unstarted tasks because the leader asked for them back. This does not count as an attempt.
    Recalled {
        /// The node.
        node: NodeId,
        /// The returned tasks.
        tasks: Vec<TaskRef>,
    },
    /// Metrics that beams printed.
    Progress {
        /// The node.
        node: NodeId,
        /// The metrics, in the order printed.
        metrics: Vec<Metric>,
    },
}

impl AreaCommand for JobCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        use task::UnassignReason::{Recalled, Returned};
        match self {
            Self::Submit(submission) => submit::submit(d, submission),
            Self::Cancel { id } => job::cancel(d, *id),
            Self::Remove { id } => remove::on_request(d, *id),
            Self::CancelTasks { id, tasks } => cancel_tasks::cancel(d, *id, tasks),
            Self::FinishSweep { id } => finish_sweep::finish(d, *id),
            Self::ExtendSweep { to, incomplete } => extend::extend(d, to, incomplete),
            Self::Update { id, to } => update::update(d, *id, *to),
            Self::Pause { id } => job::pause(d, *id),
            Self::Resume { id } => job::resume(d, *id),
            Self::RetryWith { id, spec, tasks } => {
                extend::retry_with(d, *id, spec, tasks.as_deref())
            }
            Self::Retry { id } => job::retry(d, *id, None, None),
            Self::RetryTasks { id, tasks } => job::retry(d, *id, Some(tasks), None),
            Self::Assign(plan) => Ok(assign::assign(d, plan)),
            Self::Started { node, tasks } => Ok(task::started(d, *node, tasks)),
            Self::Finished { node, results } => Ok(finish::finished(d, *node, results)),
            Self::Returned { node, tasks } => Ok(task::returned(d, *node, tasks, Returned)),
            Self::Recalled { node, tasks } => Ok(task::returned(d, *node, tasks, Recalled)),
            Self::Progress { node, metrics } => Ok(progress::progress(d, *node, metrics)),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::Submit(s) | Self::ExtendSweep { to: s, .. } => {
                (Subject::Job(s.id), Some(s.spec.namespace.clone()))
            }
            Self::Cancel { id }
            | Self::CancelTasks { id, .. }
            | Self::Remove { id }
            | Self::FinishSweep { id }
            | Self::Update { id, .. }
            | Self::Pause { id }
            | Self::Resume { id }
            | Self::Retry { id }
            | Self::RetryWith { id, .. }
            | Self::RetryTasks { id, .. } => with_namespace(state, Subject::Job(*id)),
            Self::Assign(..)
            | Self::Started { .. }
            | Self::Finished { .. }
            | Self::Returned { .. }
            | Self::Recalled { .. }
            | Self::Progress { .. } => (Subject::Cluster, None),
        }
    }
}
