//! API types for jobs and tasks.

use prism_types::{JobId, JobState, Labels, Reason, RunNotes, TaskState, TimeMs};
use serde_json::{Map, Value};

words! {
    /// How the job's tasks are defined.
    pub enum JobKind {
        /// The same command many times.
        Array = "array",
        /// An explicit list of tasks.
        List = "list",
        /// One task for each line.
        Map = "map",
        /// Points of a search space.
        Sweep = "sweep",
    }
}

wire! {
    /// Tasks by state; the states add up to `total`.
    pub struct TaskCounts {
        /// All tasks.
        pub total: u64,
        /// Waiting to be scheduled.
        pub queued: u64,
        /// Assigned to a node.
        pub assigned: u64,
        /// Currently running.
        pub running: u64,
        /// Finished successfully.
        pub completed: u64,
        /// Failed with no retries left.
        pub failed: u64,
        /// Waiting for a retry.
        pub retrying: u64,
        /// Cancelled before completion.
        pub cancelled: u64,
    }

    /// The job that a dependency name in `after` resolved to.
    pub struct SelectedJobView {
        /// Job name.
        pub name: String,
        /// ID of the selected job.
        pub id: JobId,
        /// Name of the token that submitted the selected job, if known.
        pub owner: Option<String>,
        /// Number of jobs with this name that were active at submission and are not waited for.
        pub other_active: u32,
    }

    /// The job or sweep whose outputs an entry of `inputs` reads.
    pub struct JobInputView {
        /// Its name, or the text in `inputs` if it was removed.
        pub name: String,
        /// Its ID.
        pub id: JobId,
        /// Index of the best beam, once it has been selected.
        pub trial: Option<u32>,
        /// Mount path.
        pub at: String,
    }

    /// A job.
    pub struct JobView {
        /// Unique ID.
        pub id: JobId,
        /// Job name.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Name of the creator's token, if known.
        pub owner: Option<String>,
        /// ID of the creator's token.
        pub owner_token: Option<prism_types::TokenId>,
        /// How the job's tasks are defined.
        pub kind: JobKind,
        /// Description from the spec's `task` field.
        pub task: String,
        /// Current state.
        pub status: JobState,
        /// Whether scheduling of new tasks is paused.
        pub paused: bool,
        /// Tasks by state.
        pub counts: TaskCounts,
        /// Scheduling priority; higher runs first.
        pub priority: i32,
        /// Group that the job belongs to.
        pub group: Option<String>,
        /// Jobs and groups that this job depends on.
        pub after: Vec<String>,
        /// The job that each job name in `after` selected at submission.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub after_jobs: Option<Vec<SelectedJobView>>,
        /// The jobs whose outputs this job reads. It waits for them too.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub inputs: Option<Vec<JobInputView>>,
        /// Key-value labels.
        pub labels: Labels,
        /// Reason for not completing successfully.
        pub reason: Option<Reason>,
        /// Human-readable explanation of `reason`.
        pub message: Option<String>,
        /// Conditions that `message` describes; only `ignored_error` is reported for a job.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub notes: Option<RunNotes>,
        /// Submission time.
        pub created: TimeMs,
        /// Time at which the first task was scheduled.
        pub started: Option<TimeMs>,
        /// Finish time.
        pub finished: Option<TimeMs>,
        /// Up to 10 nodes that would run the job's microVMs on an emulated CPU. Returned only for a
        /// single job.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub emulating_nodes: Option<Vec<String>>,
        /// Where it runs, if it was sent to another cluster.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub remote: Option<crate::RemoteJobView>,
        /// Stored spec, with times in milliseconds. Returned only for a single job. `POST /jobs`
        /// accepts it unless it is marked `shortened`.
        pub spec: Option<Value>,
    }

    /// A task, also used for each line of a job's results. Fields without a value are omitted.
    pub struct TaskView {
        /// Zero-based index within the job.
        pub index: u32,
        /// Task name, if set.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub name: Option<String>,
        /// Input line, in a `map` job. With columns, the row as comma-separated values.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub item: Option<String>,
        /// The row's values as strings by column name, in a `map` job with columns.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub columns: Option<Map<String, Value>>,
        /// Current state.
        pub status: TaskState,
        /// Number of the latest attempt, starting at 1; 0 before the first.
        pub attempt: u32,
        /// Fencing token of the latest attempt in a `single_instance` job. Later attempts have
        /// higher values.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub fence: Option<u64>,
        /// Node that ran the latest attempt.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub node: Option<String>,
        /// Parameter values, in a sweep.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub point: Option<Map<String, Value>>,
        /// Runner name, in a sweep.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub runner: Option<String>,
        /// Last JSON line of the task's standard output.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result: Option<Value>,
        /// Why the task has not completed.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub reason: Option<Reason>,
        /// Human-readable explanation of `reason`, or the tail of standard error.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub message: Option<String>,
        /// Conditions that `message` describes.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub notes: Option<RunNotes>,
        /// Exit code, if the process exited normally.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub exit_code: Option<i32>,
        /// Signal that killed the program.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub signal: Option<i32>,
        /// When the last attempt started.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub started: Option<TimeMs>,
        /// Time of the next retry.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retry_at: Option<TimeMs>,
        /// Wall time, milliseconds.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub wall_ms: Option<u64>,
        /// CPU time in microseconds.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cpu_us: Option<u64>,
        /// Peak memory use in bytes.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub memory_peak: Option<u64>,
        /// Up to 10 of the latest unsuccessful attempts, oldest first, without the one that
        /// finished the task. Included in task lists, but not in results.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub earlier_attempts: Option<Vec<AttemptView>>,
    }

    /// An attempt of a task that did not complete.
    pub struct AttemptView {
        /// Attempt number, starting at 1.
        pub attempt: u32,
        /// Node that the attempt was assigned to.
        pub node: String,
        /// When the leader recorded the end of the attempt.
        pub ended: TimeMs,
        /// `failed`, `cancelled`, `node_offline`, `supervisor_lost`, `lease_expired`,
        /// `stopped_by_node`, `drained`, `preempted`, `capacity_reduced`, `not_started`,
        /// `first_run` (it succeeded, and `verify: 2` runs the task again), `node_left` or
        /// `restored`. Later versions may add values.
        pub cause: String,
        /// Kind of failure, if `cause` is `failed`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub reason: Option<Reason>,
        /// Human-readable cause.
        pub message: String,
    }
}

impl TaskCounts {
    /// Returns the number of tasks in a final state.
    pub fn done(&self) -> u64 {
        self.completed + self.failed + self.cancelled
    }
}
