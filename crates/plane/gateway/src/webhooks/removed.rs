//! Remembers manually removed jobs, because a client can remove a finished job before its webhook
//! is delivered.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use prism_api::JobView;
use prism_types::Id;

const KEPT: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct RemovedJobs(Mutex<VecDeque<JobView>>);

impl RemovedJobs {
    pub(crate) fn keep(&self, job: JobView) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.push_front(job);
        all.truncate(KEPT);
    }

    pub(super) fn get(&self, id: Id) -> Option<JobView> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .find(|job| job.id.0 == id)
            .cloned()
    }
}
