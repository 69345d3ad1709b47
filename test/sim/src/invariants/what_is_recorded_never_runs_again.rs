//! Invariant: once a task's result is recorded and acknowledged to its worker, the task is never restarted or retried.

use std::collections::BTreeMap;

use prism_types::{JobId, TaskRef};

use super::CheckResult;

/// For each task, the completed attempt that was acknowledged to its worker.
#[derive(Debug, Default)]
pub struct RecordedResults(BTreeMap<(JobId, u32), u32>);

impl RecordedResults {
    /// Records that a completed task's result was acknowledged to its worker.
    pub fn record_completion(&mut self, task: TaskRef) {
        self.0.insert((task.job, task.index), task.attempt);
    }

    /// Checks a task start. An older attempt may still start on a node that is out of date.
    pub fn check_start(&self, task: TaskRef) -> CheckResult {
        match self.0.get(&(task.job, task.index)) {
            Some(done) if task.attempt >= *done => Err(format!(
                "attempt {} of task {} of {} starts after attempt {done} was recorded as completed",
                task.attempt, task.index, task.job
            )),
            _ => Ok(()),
        }
    }
}
