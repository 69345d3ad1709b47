//! Invariant: acknowledged jobs survive any later failure, and a job whose cancellation was acknowledged runs no further.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::State;
use prism_types::JobId;

use super::CheckResult;

/// The submissions and cancellations acknowledged to clients.
#[derive(Debug, Default)]
pub struct Acknowledged {
    jobs: BTreeMap<JobId, u64>,
    record_cancellation: BTreeSet<JobId>,
    /// Jobs that may run again, even after a cancellation.
    retried: BTreeSet<JobId>,
}

impl Acknowledged {
    /// Records an acknowledged submission.
    pub fn record_submission(&mut self, job: JobId, at: u64) {
        self.jobs.insert(job, at);
    }

    /// Records an acknowledged cancellation.
    pub fn record_cancellation(&mut self, job: JobId) {
        self.record_cancellation.insert(job);
    }

    /// Records a request to retry a job. Returns whether it is the first.
    pub fn record_retry(&mut self, job: JobId) -> bool {
        self.retried.insert(job)
    }

    /// IDs of the acknowledged jobs.
    pub fn jobs(&self) -> impl Iterator<Item = JobId> {
        self.jobs.keys().copied()
    }

    /// Checks the state loaded by a new leader, or the final state of a run.
    pub fn check(&self, state: &State) -> CheckResult {
        for (id, at) in &self.jobs {
            let Some(job) = state.job(*id) else {
                return Err(format!("job {id}, acknowledged at {at} ms, is not there"));
            };
            let is_finished = job.record().state.is_final();
            if self.record_cancellation.contains(id)
                && !self.retried.contains(id)
                && !is_finished
                && job.record().cancel.is_none()
            {
                return Err(format!("job {id} was cancelled, and is not any more"));
            }
        }
        Ok(())
    }
}
