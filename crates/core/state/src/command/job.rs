//! Arguments of the commands on jobs and tasks.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, RunReport, TaskRef};

use crate::OutputRef;

/// Longest result of a task in bytes; longer ones are refused as a whole and the task has none.
pub const RESULT_MAX: usize = 64 << 10;
/// Longest kept end of standard error in bytes.
pub const STDERR_TAIL_MAX: usize = 2 << 10;
/// Longest kept metric line in bytes.
pub const METRIC_LINE_MAX: usize = prism_spec::METRIC_LINE_MAX;

/// Inputs to [`crate::Command::Expire`] that only the leader knows.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The budget for finished jobs across all namespaces.
    pub room: prism_types::Bytes,
    /// Jobs that somebody reads or follows.
    pub in_use: std::collections::BTreeSet<JobId>,
    /// Whether the clock is trusted.
    pub by_age: bool,
}

/// A job or sweep to accept. The caller has validated the spec and checked each content against its digest.
#[derive(Clone, Debug)]
pub struct Submission {
    /// Its id.
    pub id: JobId,
    /// The requested spec.
    pub spec: Arc<JobSpec>,
    /// Contents of its files by SHA-256 (64 hexadecimal digits). Those that the cluster has may be left out.
    pub blobs: Vec<(String, Arc<[u8]>)>,
    /// Seed of its jitter.
    pub seed: u64,
}

/// An agent's step that runs a job or sweep.
#[derive(Clone, Debug)]
pub struct JobStep {
    /// The run that requests the step.
    pub caller: prism_agents::Caller,
    /// The step, whose action names `job`.
    pub step: prism_agents::BeginStep,
    /// The job.
    pub job: Submission,
    /// The token of an outside caller. `None` submits as the agent's owner.
    pub token: Option<crate::OwnerRecord>,
}

/// How an extension treats the beams that did not complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncompleteBeams {
    /// Whether those that failed run again.
    pub retry: bool,
    /// Beams that run if they were cancelled, in order.
    pub wanted: Vec<u32>,
    /// Beams that the file before had and this one has not: left out if they failed.
    pub dropped: Vec<u32>,
}

/// How a task went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskResult {
    /// Which attempt of which task.
    pub task: TaskRef,
    /// How the run went.
    pub report: RunReport,
    /// The last JSON line of its standard output, at most [`RESULT_MAX`] bytes.
    pub result: Option<Arc<str>>,
    /// The end of its standard error, at most [`STDERR_TAIL_MAX`] bytes.
    pub stderr_tail: Arc<str>,
    /// The error found in `stderr_tail`, quoted in the failure event. Empty if there is none.
    pub error_summary: String,
    /// Its whole output, if that is kept on the node.
    pub output: Option<OutputRef>,
    /// Digests of a successful run, for a job with `verify: 2`.
    pub digests: Option<prism_types::OutputDigests>,
}

/// A metric that a beam printed.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// Which attempt of which beam.
    pub task: TaskRef,
    /// How many lines with the metric this attempt has printed, this one included; from 1.
    pub step: u32,
    /// The metric.
    pub value: f64,
    /// The whole line, JSON text, at most [`METRIC_LINE_MAX`] bytes.
    pub line: Arc<str>,
}
