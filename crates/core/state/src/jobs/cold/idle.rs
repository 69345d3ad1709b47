//! Decides which resident jobs may cool, and keeps them in an index.

use prism_types::{JobId, TimeMs};

use crate::{Job, State};

/// A job with larger records stays in memory, because every read of it would decode them all.
pub(crate) const COLD_BYTES_MAX: u64 = 256 << 10;
/// Upper estimates of the stored size of a task, a task's attempt history and a dependency.
const TASK_BYTES: u64 = 12;
const HISTORY_BYTES: u64 = 400;
const DEPENDENCY_BYTES: u64 = 64;

impl State {
    /// Estimates the size of a resident job's records, in constant time.
    pub(crate) fn record_bytes(&self, job: &Job) -> u64 {
        let dependencies = job.record.after.len() + job.record.waiting_for.len();
        self.index.cluster.footprints.spec_bytes(job.id())
            + u64::from(job.record.tasks) * TASK_BYTES
            + job.attempts.len() as u64 * HISTORY_BYTES
            + dependencies as u64 * DEPENDENCY_BYTES
            + job.sweep().map_or(0, crate::Sweep::stored_bytes)
    }

    /// A job that ran on another cluster stays, because each round of federation reads it.
    pub(crate) fn may_cool(&self, job: &Job) -> bool {
        job.record.finished.is_some()
            && job.counts.finished() == job.record.tasks
            && job.record.remote.is_none()
            && job.slots.is_empty()
            && job.first_runs.is_empty()
            && job.preempted.is_empty()
            && self.record_bytes(job) <= COLD_BYTES_MAX
    }

    /// The resident jobs that may cool, with their finish times, earliest first.
    pub(crate) fn idle_jobs(&self) -> impl ExactSizeIterator<Item = (TimeMs, JobId)> {
        self.index.jobs.idle.iter().copied()
    }

    /// Takes a job out of the index before it changes. [`State::index_idle`] puts it back.
    pub(crate) fn unindex_idle(&mut self, id: JobId) {
        if let Some(at) = self.jobs.get(&id).and_then(|job| job.record.finished) {
            self.index.jobs.idle.remove(&(at, id));
        }
    }

    pub(crate) fn index_idle(&mut self, id: JobId) {
        let job = self.jobs.get(&id).filter(|job| self.may_cool(job));
        if let Some(at) = job.and_then(|job| job.record.finished) {
            self.index.jobs.idle.insert((at, id));
        }
    }
}
