//! The messages that bring a worker up to date after its handshake.

use std::collections::BTreeSet;

use prism_protocol::{StopWhy, ToWorker};
use prism_state::{DesiredJob, State};
use prism_types::{JobId, NodeId, TaskRef};

use super::WorkerState;

/// Each job needs up to four messages.
const JOBS_PER_STEP: usize = 64;

/// A group of messages that is small enough for the outbox. The host derives them from the state
/// at the moment of sending, so that they never overwrite a later round's messages.
#[derive(Debug)]
pub enum CatchUpStep {
    /// Remove these finished jobs from the session, and send [`ToWorker::JobOver`].
    FinishedJobs(Vec<JobId>),
    /// Send these jobs' specs, and then their [`job_messages`].
    ActiveJobs(Vec<JobId>),
    /// Send [`super::instance_resume::HeldInstances::messages`].
    Instances,
}

impl WorkerState {
    /// Tells the worker which work to keep. Send this before the session opens, because the worker
    /// could otherwise drop new assignments.
    pub fn opening_message(&self, state: &State, node: NodeId) -> ToWorker {
        let desired = state.desired_for(node);
        let runs = desired.jobs.iter().flat_map(DesiredJob::runs);
        let tasks: Vec<TaskRef> = runs.map(|(task, _)| task).collect();
        if !self.from_summary {
            return ToWorker::Desired {
                tasks,
                instances: desired.instances,
            };
        }
        let wanted = BTreeSet::from_iter(tasks);
        ToWorker::Unwanted {
            tasks: self.tasks.difference(&wanted).copied().collect(),
            instances: self.instances.unwanted(state, node),
        }
    }

    /// Plans the remaining messages. The session must be open, so that rounds send later changes.
    pub fn catch_up(&self, state: &State, node: NodeId) -> Vec<CatchUpStep> {
        let is_finished = |job: &JobId| state.job(*job).is_none_or(|j| j.record().state.is_final());
        let finished: Vec<JobId> = self.jobs.keys().copied().filter(is_finished).collect();
        // The inventory does not show which revision of a spec the worker has.
        let is_revised = |job: JobId| state.job(job).is_some_and(|j| j.spec().revision() > 0);
        let active: Vec<JobId> = state
            .desired_for(node)
            .jobs
            .iter()
            .filter(|j| j.needs_update(self.jobs.get(&j.job).copied()) || is_revised(j.job))
            .map(|j| j.job)
            .collect();
        let mut steps = Vec::new();
        for jobs in finished.chunks(JOBS_PER_STEP) {
            steps.push(CatchUpStep::FinishedJobs(jobs.to_vec()));
        }
        for jobs in active.chunks(JOBS_PER_STEP) {
            steps.push(CatchUpStep::ActiveJobs(jobs.to_vec()));
        }
        steps.push(CatchUpStep::Instances);
        steps
    }
}

/// For each job, its concurrency on the node and the tasks to return or stop.
pub fn job_messages(state: &State, node: NodeId, jobs: &[JobId]) -> Vec<ToWorker> {
    let mut messages = Vec::new();
    let all = state.desired_for(node).jobs;
    for desired in all.iter().filter(|j| jobs.contains(&j.job)) {
        let (job, slots, tasks) = (desired.job, desired.slots, Vec::new());
        messages.push(ToWorker::Assign {
            job,
            lanes: slots,
            tasks,
        });
        if desired.recall {
            messages.push(ToWorker::Recall(job));
        }
        let stopping = desired.runs().filter(|(_, t)| t.stop.is_some());
        let tasks: Vec<TaskRef> = stopping.map(|(task, _)| task).collect();
        if !tasks.is_empty() {
            let why = StopWhy::Cancelled;
            messages.push(ToWorker::Stop { tasks, why });
        }
    }
    messages
}
