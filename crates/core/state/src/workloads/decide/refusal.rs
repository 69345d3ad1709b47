//! Records which part of a workload caused a rejection, so that a stack can name its Compose key.

use prism_types::{Rejection, WorkloadId};

pub(crate) struct WorkloadRefusal {
    pub rejection: Rejection,
    /// The workload and the top-level field of its spec, if known.
    pub origin: Option<(WorkloadId, &'static str)>,
}

impl WorkloadRefusal {
    pub fn new(workload: WorkloadId, field: &'static str, rejection: Rejection) -> Self {
        Self {
            rejection,
            origin: Some((workload, field)),
        }
    }
}

impl From<Rejection> for WorkloadRefusal {
    fn from(rejection: Rejection) -> Self {
        Self {
            rejection,
            origin: None,
        }
    }
}

impl From<WorkloadRefusal> for Rejection {
    fn from(refusal: WorkloadRefusal) -> Self {
        refusal.rejection
    }
}
