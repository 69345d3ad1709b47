//! The store keys of jobs.

use prism_types::{JobId, NodeNo};

pub(crate) fn job(id: JobId) -> String {
    format!("jobs/{id}")
}

pub(crate) fn spec(id: JobId) -> String {
    format!("specs/{id}")
}

pub(crate) fn block(job: JobId, number: u32) -> String {
    format!("tasks/{job}/{number:08x}")
}

pub(crate) fn attempts(job: JobId, task: u32) -> String {
    format!("attempts/{job}/{task:08x}")
}

pub(crate) fn slots(job: JobId, node: NodeNo) -> String {
    format!("lanes/{job}/{:08x}", node.0)
}

pub(crate) fn sweep(job: JobId) -> String {
    format!("sweeps/{job}")
}

pub(crate) fn beam(job: JobId, beam: u32) -> String {
    format!("sweeps/{job}/{beam:08x}")
}

pub(crate) fn verification(job: JobId, task: u32) -> String {
    format!("verifications/{job}/{task:08x}")
}

pub(crate) fn results(job: JobId, block: u32, seq: u32) -> String {
    format!("results/{job}/{block:08x}/{seq:08x}")
}

/// Key of a file's content by its SHA-256; its value is read with [`crate::decode_blob`].
pub fn blob_key(sha256: &str) -> String {
    format!("blobs/{sha256}")
}

/// Key prefix of a job's results. Decode the values with [`crate::decode_results`].
pub fn job_results_prefix(job: JobId) -> String {
    format!("results/{job}/")
}

/// Key prefix of the results in one block of a job. Task `i` is in block `i / 512`.
pub fn results_prefix(job: JobId, block: u32) -> String {
    format!("results/{job}/{block:08x}/")
}
