//! Arguments of the commands on jobs and tasks.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, RunReport, TaskRef};

use crate::OutputRef;

/// Maximum size of a task's result in bytes. A larger result is discarded, not truncated.
pub const RESULT_MAX: usize = 64 << 10;
/// Maximum retained tail of standard error, in bytes.
pub const STDERR_TAIL_MAX: usize = 2 << 10;
/// Maximum size of a stored metric line, in bytes.
pub const METRIC_LINE_MAX: usize = prism_spec::METRIC_LINE_MAX;

/// A job or sweep to accept. The caller has validated the spec and checked each content against its digest.
#[derive(Clone, Debug)]
pub struct Submission {
    /// Job ID.
    pub id: JobId,
    /// The requested spec.
    pub spec: Arc<JobSpec>,
    /// File contents by SHA-256 (64 hexadecimal digits). Contents that the cluster already has may be omitted.
    pub blobs: Vec<(String, Arc<[u8]>)>,
    /// Seed for the retry jitter.
    pub seed: u64,
}

/// How extending a sweep treats its beams (trials) that did not complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncompleteBeams {
    /// Whether to retry failed beams.
    pub retry: bool,
    /// Sorted list of the beams to run again if they were cancelled.
    pub wanted: Vec<u32>,
    /// Beams that are in the previous spec file but not the new one. They are skipped if they failed.
    pub dropped: Vec<u32>,
}

/// The outcome of a task attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskResult {
    /// The task attempt.
    pub task: TaskRef,
    /// Exit status and resource usage.
    pub report: RunReport,
    /// The last JSON line of its standard output, at most [`RESULT_MAX`] bytes.
    pub result: Option<Arc<str>>,
    /// The end of its standard error, at most [`STDERR_TAIL_MAX`] bytes.
    pub stderr_tail: Arc<str>,
    /// The error found in `stderr_tail`, quoted in the failure event. Empty if there is none.
    pub error_summary: String,
    /// Reference to the full output, if the node retains it.
    pub output: Option<OutputRef>,
    /// Digests of a successful run, for a job with `verify: 2`.
    pub digests: Option<prism_types::OutputDigests>,
}

/// A metric that a beam (sweep trial) printed.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// The beam's task attempt.
    pub task: TaskRef,
    /// Number of metric lines that this attempt has printed, including this one.
    pub step: u32,
    /// The metric's value.
    pub value: f64,
    /// The whole line, JSON text, at most [`METRIC_LINE_MAX`] bytes.
    pub line: Arc<str>,
}
