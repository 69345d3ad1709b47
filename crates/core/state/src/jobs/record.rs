//! The stored records of jobs. Field names and order are part of the stored formats; see ADR 24.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::ChosenPoint;
use prism_types::{JobId, JobState, NodeNo, Reason, RunReport, TaskState, TimeMs};
use serde::{Deserialize, Serialize};

/// `jobs/ID`: the mutable part of a job. Tasks are stored in blocks, and concurrency slots under `lanes/JOB/NODE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecord {
    /// The job's ID.
    pub id: JobId,
    /// The job's state.
    pub state: JobState,
    /// Submission time.
    pub created: TimeMs,
    /// When the first task was scheduled.
    pub started: Option<TimeMs>,
    /// When the last task finished.
    pub finished: Option<TimeMs>,
    /// Whether scheduling of further tasks is suspended.
    pub paused: bool,
    /// Set once cancellation starts: `Cancelled`, `DependencyFailed` or `TooManyFailures`.
    pub cancel: Option<Reason>,
    /// Explains to the user why the job ended or what it is waiting for.
    pub message: String,
    /// The structured form of `message`.
    #[serde(default, with = "prism_types::named::only")]
    pub notes: prism_types::JobNotes,
    /// The job's dependencies.
    pub after: Vec<JobId>,
    /// Dependencies that have not completed yet.
    pub waiting_for: BTreeSet<JobId>,
    /// How the spec's `after` list was resolved.
    #[serde(default, with = "prism_types::named::only")]
    pub resolved: crate::ResolvedAfter,
    /// The job's run on another cluster. While this is set, no task is scheduled locally.
    #[serde(default, with = "prism_types::named::only")]
    pub remote: Option<Box<crate::RemoteRun>>,
    /// The history of the job's transfers to other clusters.
    #[serde(default, with = "prism_types::named::only")]
    pub moves: Option<Box<crate::MoveHistory>>,
    /// Random seed for jitter.
    pub seed: u64,
    /// Number of tasks.
    pub tasks: u32,
    /// The number of failures recorded as events, which is capped.
    pub failure_events: u32,
}

impl JobRecord {
    /// Whether the job is active, not paused or cancelled, and waits for no other job.
    pub(crate) fn is_runnable(&self) -> bool {
        let is_held = self.paused || self.cancel.is_some() || !self.waiting_for.is_empty();
        !self.state.is_final() && !is_held
    }
}

/// The best beam (trial) of a sweep so far.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BestTrial {
    /// Task number of the beam.
    pub index: u32,
    /// Value of the objective's metric.
    pub value: f64,
    /// The beam's result, JSON text.
    pub result: Arc<str>,
}

/// `sweeps/ID`: the state of a sweep as a whole.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SweepRecord {
    /// The best beam so far, if there is an objective.
    pub best: Option<BestTrial>,
    /// Whether the sweep finished early, on request or because its budget expired. Skipped beams
    /// then do not count as missing.
    #[serde(default)]
    pub finish: EarlyFinish,
    /// When the sweep was last resumed while its name resolved to another sweep. From then on the
    /// name resolves to this one again.
    #[serde(default)]
    pub reopened: TimeMs,
}

/// Whether a sweep finishes before all its beams have run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlyFinish {
    /// The sweep runs all its beams.
    #[default]
    No,
    /// The sweep is finishing early, and its beams were asked to stop.
    Now,
    /// The sweep finished early once and has since been given more beams to run.
    Earlier,
}

/// `sweeps/ID/BEAM`: the progress that a running beam reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BeamRecord {
    /// The attempt that sent the latest report.
    pub attempt: u32,
    /// The 1-based number of the latest line that contains the metric.
    pub step: u32,
    /// The metric's value at `step`.
    pub value: f64,
    /// The line at `step`, as JSON text.
    pub line: Arc<str>,
    /// The metric at each rung (early-stopping comparison step) reached, in order. An infinite
    /// value takes no part in stopping decisions. With `repeat`, the end of the beam is the only
    /// rung.
    pub rungs: Vec<f64>,
    /// Whether the early-stopping rule stopped the beam.
    pub stopped: bool,
    /// The parameter values chosen by an adaptive search.
    #[serde(default)]
    pub chosen: Option<ChosenPoint>,
    /// Whether the beam may have resumed from an earlier attempt's checkpoint, in which case `step`
    /// understates its progress.
    #[serde(default)]
    pub resumed: bool,
}

/// A task's output that is too large for the store, kept on its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputRef {
    /// SHA-256 of its standard output.
    pub sha256: [u8; 32],
    /// Size in bytes.
    pub size: u64,
}

/// One result in `results/JOB/BLOCK/SEQ`. A retried job also has records of superseded attempts;
/// check [`ResultRecord::is_current`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultRecord<Text = Arc<str>> {
    /// Task number.
    pub index: u32,
    /// The attempt it came from.
    pub attempt: u32,
    /// The node it ran on.
    pub node: NodeNo,
    /// `COMPLETED`, `FAILED` or `CANCELLED`.
    pub state: TaskState,
    /// The reason, unless the task completed normally.
    pub reason: Option<Reason>,
    /// When it was recorded.
    pub recorded: TimeMs,
    /// The node's report of the run.
    pub report: RunReport,
    /// Its result: the last JSON line of its standard output, at most 64 KiB.
    pub result: Option<Text>,
    /// The end of its standard error, at most 2 KiB.
    pub stderr_tail: Text,
    /// The full output, if it is stored on the node.
    pub output: Option<OutputRef>,
}

impl ResultRecord {
    /// Whether this record is the result of the task's current attempt.
    pub fn is_current(&self, task: &crate::TaskView) -> bool {
        task.state.is_final() && task.state == self.state && task.attempt == self.attempt
    }
}

/// The number of tasks in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts(pub(crate) [u32; 7]);

impl Counts {
    /// The number of tasks in `state`.
    pub fn of(&self, state: TaskState) -> u32 {
        self.0[state as usize]
    }

    /// The number of tasks in a final state.
    pub fn finished(&self) -> u32 {
        self.of(TaskState::Completed) + self.of(TaskState::Failed) + self.of(TaskState::Cancelled)
    }

    /// The number of assigned or running tasks.
    pub fn placed(&self) -> u32 {
        self.of(TaskState::Assigned) + self.of(TaskState::Running)
    }

    /// The total number of tasks.
    pub fn total(&self) -> u32 {
        self.0.iter().sum()
    }

    /// The count for every state, including zeros.
    pub fn by_state(&self) -> BTreeMap<TaskState, u32> {
        TaskState::ALL.iter().map(|s| (*s, self.of(*s))).collect()
    }

    pub(crate) fn transition(&mut self, from: TaskState, to: TaskState) {
        self.0[from as usize] -= 1;
        self.0[to as usize] += 1;
    }
}
