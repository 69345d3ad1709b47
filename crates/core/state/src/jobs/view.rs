//! Read-only queries on jobs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound;

use prism_spec::{FileSpec, JobSpec};
use prism_types::{JobId, NodeId, Reason, TaskState, TimeMs};

use crate::{Cell, Job, QueueKey, State};

/// A read-only view of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskView {
    /// The task's index in its job.
    pub index: u32,
    /// The current state.
    pub state: TaskState,
    /// The reason for the latest failure, cancellation or early stop.
    pub reason: Option<Reason>,
    /// The latest attempt number; 0 if the task was never scheduled.
    pub attempt: u32,
    /// Failures that counted against `retries`.
    pub failures: u32,
    /// How many times the task's node was lost.
    pub losses: u32,
    /// The node that runs or last ran the task, unless that node was removed.
    pub node: Option<NodeId>,
    /// When the next retry is due.
    pub due: Option<TimeMs>,
}

impl State {
    /// Every job, oldest first; `rev()` for newest first. Each cold job that the caller takes is
    /// read from disk, so a server must not take them all.
    pub fn jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs_between(..)
    }

    /// The jobs in memory, oldest first. They include all active jobs.
    pub fn resident_jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.values()
    }

    /// The jobs that have not finished, oldest first.
    pub fn active_jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs
            .values()
            .filter(|job| !job.record.state.is_final())
    }

    /// The jobs after `id`, oldest first. Used for pagination.
    pub fn jobs_after(&self, id: JobId) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs_between((Bound::Excluded(id), Bound::Unbounded))
    }

    /// The jobs before `id`. Use `rev()` to paginate newest first.
    pub fn jobs_before(&self, id: JobId) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs_between(..id)
    }

    /// A job by id.
    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.jobs.get(&id).or_else(|| Some(&self.cold_job(id)?.job))
    }

    /// For a job that was cancelled by a failed dependency, returns the job at the root of the failure chain.
    pub fn root_failed_dependency(&self, id: JobId) -> Option<&Job> {
        let has_failed_dependency = |job: &Job| job.record.cancel == Some(Reason::DependencyFailed);
        let mut job = self.job(id).filter(|job| has_failed_dependency(job))?;
        while has_failed_dependency(job) {
            // The loop terminates because a dependency is always older than its dependent.
            let record = &job.record;
            let mut after = record.after.iter().filter_map(|id| self.job(*id));
            job = after.find(|other| record.is_blocked_by(&other.record))?;
        }
        Some(job)
    }

    /// Schedulable jobs with ready tasks or tasks that wait on nodes: highest priority first, then oldest.
    pub fn queue(&self) -> impl Iterator<Item = &Job> {
        self.index
            .jobs
            .queue
            .iter()
            .filter_map(|(_, id)| self.jobs.get(id))
    }

    /// The queued jobs, grouped by identical task requirements.
    pub fn queue_by_shape(&self) -> impl Iterator<Item = &BTreeSet<QueueKey>> {
        self.index.jobs.queue_by_shape.values()
    }

    /// The logical time at which a job of the namespace last released its final slot; 0 if none has.
    pub fn last_release_turn(&self, namespace: &prism_types::Name) -> u64 {
        self.index
            .clock
            .last_release_turn
            .get(namespace)
            .copied()
            .unwrap_or(0)
    }

    /// Whether a job is in the queue.
    pub fn is_queued(&self, job: &Job) -> bool {
        let entry = (Reverse(job.spec.priority), job.id());
        self.index.jobs.queue.contains(&entry)
    }

    /// How many preempted tasks of a job are still stopping on a node.
    pub fn preempting(&self, node: NodeId, job: JobId) -> u32 {
        let tasks = self
            .job(job)
            .and_then(|job| job.preempted.get(&self.node(node)?.record.no));
        tasks.map_or(0, |tasks| u32::try_from(tasks.len()).unwrap_or(u32::MAX))
    }

    /// One task.
    pub fn task(&self, job: JobId, index: u32) -> Option<TaskView> {
        let cell = self.job(job)?.cell(index)?;
        Some(self.task_view(index, cell))
    }

    /// A job's tasks from number `from` on, in order.
    pub fn tasks(&self, job: JobId, from: u32) -> impl Iterator<Item = TaskView> + '_ {
        let cells = self.job(job).into_iter().flat_map(move |j| j.cells(from));
        cells.map(|(index, cell)| self.task_view(index, cell))
    }

    fn task_view(&self, index: u32, cell: Cell) -> TaskView {
        TaskView {
            index,
            state: cell.state,
            reason: cell.reason,
            attempt: cell.attempt,
            failures: cell.failures.into(),
            losses: cell.losses.into(),
            node: cell.node().and_then(|no| self.node_id(no)),
            due: cell.due(),
        }
    }
}

/// All files uploaded with a job.
pub fn files_of(spec: &JobSpec) -> impl Iterator<Item = &FileSpec> {
    let sweep = spec.sweep();
    let runners = sweep.into_iter().flat_map(|s| &s.runners);
    let aggregate = sweep.and_then(|s| s.aggregate.as_ref());
    spec.files
        .iter()
        .chain(runners.flat_map(|r| &r.files))
        .chain(aggregate.into_iter().flat_map(|a| &a.files))
}
