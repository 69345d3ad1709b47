//! The bounded history of a task's unsuccessful attempts. A task that completes at its first attempt has none.

use prism_types::{AttemptCause, ExitStatus, JobId, Name, Reason, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{Job, State};

/// Attempts kept for one task. The oldest is dropped first.
pub const ATTEMPTS_KEPT: usize = 10;
/// Tasks of one job that can have a history.
pub const ATTEMPT_HISTORIES_MAX: usize = 4_096;
/// Estimated size of an attempt in the state and the store together.
const ATTEMPT_BYTES: u64 = 200;

/// One entry of `attempts/JOB/TASK`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptRecord {
    /// Attempt number, from 1.
    pub number: u32,
    /// The node's name, which stays meaningful after the node is removed.
    pub node: Name,
    /// When the leader recorded the end.
    pub ended: TimeMs,
    /// Why the attempt did not complete.
    pub cause: AttemptCause,
    /// The kind of failure, for [`AttemptCause::Failed`].
    pub reason: Option<Reason>,
    /// How the process ended.
    pub exit: ExitStatus,
}

impl Job {
    /// A task's recorded unsuccessful attempts, oldest first.
    pub fn attempts(&self, index: u32) -> &[AttemptRecord] {
        self.attempts
            .get(&index)
            .map(Vec::as_slice)
            .unwrap_or_default()
    }
}

impl State {
    pub(crate) fn put_attempts(&mut self, id: JobId, index: u32, attempts: &[AttemptRecord]) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        // A history never shrinks, so counting each entry gives the same sum after a reload.
        for _ in job.attempts(index).len()..attempts.len() {
            self.index.cluster.footprints.add_value(job, ATTEMPT_BYTES);
        }
        job.attempts.insert(index, attempts.to_vec());
    }
}
