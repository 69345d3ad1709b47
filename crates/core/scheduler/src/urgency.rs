//! Normalises priorities so that they only order jobs within a namespace: the highest waiting priority in each counts
//! as 0.

use std::collections::BTreeMap;

use prism_state::Job;
use prism_types::Name;

/// The amount subtracted from each namespace's priorities in a round.
#[derive(Clone, Debug, Default)]
pub(crate) struct PriorityOffsets<'a>(BTreeMap<&'a Name, i32>);

impl<'a> PriorityOffsets<'a> {
    /// Records the priority of a runnable queued job.
    pub fn add(&mut self, job: &'a Job) {
        let spec = job.spec();
        if spec.priority > self.offset(job) {
            self.0.insert(&spec.namespace, spec.priority);
        }
    }

    pub fn offset(&self, job: &Job) -> i32 {
        self.0.get(&job.spec().namespace).copied().unwrap_or(0)
    }

    /// The priority of a workload among the jobs of all namespaces.
    pub fn of_workload(&self, namespace: &Name, priority: i32) -> i32 {
        let offset = self.0.get(namespace).copied().unwrap_or(0);
        priority.saturating_sub(offset).min(0)
    }

    /// Returns a job's normalised priority, which is comparable across namespaces.
    pub fn of(&self, job: &Job) -> i32 {
        let lowered = job.spec().priority.saturating_sub(self.offset(job));
        if is_throttled(job) {
            lowered.min(0)
        } else {
            lowered
        }
    }
}

/// Whether a job with positive priority has reached its `concurrency` limit. The rest of its
/// namespace's share then goes to lower-priority jobs.
pub(crate) fn is_throttled(job: &Job) -> bool {
    let spec = job.spec();
    spec.priority > 0
        && spec
            .concurrency
            .is_some_and(|limit| job.slots_total() >= limit)
}
