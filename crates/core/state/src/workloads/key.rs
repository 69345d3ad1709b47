//! The store keys of workloads.

use prism_types::{Name, WorkloadId};

pub(crate) fn workload(id: WorkloadId) -> String {
    format!("workloads/{id}")
}

pub(crate) fn revision(id: WorkloadId, revision: u64) -> String {
    format!("revisions/{id}/{revision:016x}")
}

pub(crate) fn kept_mounts(namespace: &Name, name: &Name) -> String {
    format!("kept-mounts/{namespace}/{name}")
}
