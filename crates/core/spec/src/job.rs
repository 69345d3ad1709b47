//! The validated job spec, with all defaults applied.

use std::collections::BTreeMap;

use prism_types::{Keyed, Labels, Millis, Name, Resources, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{Attachments, Lines, Project, SweepWork};

/// A batch of tasks. A sweep is a job whose work is [`Work::Sweep`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobSpec {
    /// Job name. Unlike the ID, it need not be unique.
    pub name: Name,
    /// Owning namespace.
    pub namespace: Name,
    /// Jobs of one group can be waited for together.
    pub group: Option<Name>,
    /// A one-sentence description. A sweep passes it to each runner as `PRISM_TASK`.
    pub task: String,
    /// The tasks.
    pub work: Work,
    /// Environment of every task.
    pub env: BTreeMap<String, String>,
    /// Uploaded files, placed in every task's working directory.
    pub files: Vec<FileSpec>,
    /// Root file system.
    pub image: ImageRef,
    /// Isolation level of each task.
    pub isolation: IsolationSpec,
    /// Resource request and limit of each task.
    pub resources: Resources,
    /// Maximum number of processes and threads per task.
    pub pids: u32,
    /// Number of retries for a failed task. A task runs at most `1 + retries` times, plus up to
    /// [`JobSpec::LOSSES_MAX`] times after the loss of a node or supervisor.
    pub retries: u32,
    /// Delay between attempts.
    pub backoff: Backoff,
    /// Wall-clock limit per attempt.
    pub timeout: Option<Millis>,
    /// Maximum number of concurrent tasks.
    pub concurrency: Option<u32>,
    /// Higher goes first; -100 to 100.
    pub priority: i32,
    /// If more tasks than this fail, the job fails and its remaining tasks are cancelled. `None` means no limit.
    pub max_failures: Option<u32>,
    /// Job names, job IDs or groups to wait for. A prefix selects the [`crate::AfterCondition`].
    pub after: Vec<String>,
    /// Labels for filtering.
    pub labels: Labels,
    /// Guarantees that attempts of a task never overlap, even under node or network failures. A
    /// node that loses contact with the leader kills the task, and the next attempt waits for that.
    #[serde(default)]
    pub single_instance: bool,
    /// Time that a stopped task gets to save its work. Defaults to [`prism_types::GRACE`].
    #[serde(default)]
    pub grace: Option<Millis>,
    /// Modification time of each entry of `files`, which build tools rely on. Empty if unknown.
    #[serde(default)]
    pub file_times: Vec<TimeMs>,
    /// Host directories and files to mount in each task. Only for nodes that allow unsandboxed
    /// tasks, which can access them anyway.
    #[serde(default)]
    pub volumes: Vec<VolumeSpec>,
    /// Whether a beam (sweep trial) that reaches its `timeout` is stopped early and keeps its
    /// result, instead of failing.
    #[serde(default)]
    pub time_counts: bool,
    /// Resources of a sweep's aggregate (the final task over all results), if they differ from those of the beams.
    #[serde(default)]
    pub aggregate_resources: Option<Resources>,
    /// Time limit for a sweep, from when its first beam was scheduled. The sweep then finishes with
    /// its results so far.
    #[serde(default)]
    pub budget: Option<Millis>,
    /// The directory, as seen by beams, under which each beam stores its checkpoint.
    #[serde(default)]
    pub checkpoints: Option<String>,
    /// External resources of each task, such as network access and secrets.
    #[serde(default)]
    pub attached: Keyed<Attachments>,
    /// Uploaded directories, outputs and seeds.
    #[serde(default)]
    pub project: Keyed<Project>,
}

/// A host directory or file that is mounted into a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeSpec {
    /// Absolute path on the host.
    pub path: String,
    /// Mount path in the task.
    pub at: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
}

/// How long a failed task waits: `initial * factor^(failures-1)`, at most `max`, then spread by `jitter` (0.2 = plus or
/// minus 20%, drawn from the job's seed).
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backoff {
    /// Delay after the first failure.
    pub initial: Millis,
    /// Growth per failure, 1 to 10.
    pub factor: f64,
    /// Maximum delay.
    pub max: Millis,
    /// Random variation as a fraction of the delay, from 0 to 1.
    pub jitter: f64,
}

impl Default for Backoff {
    fn default() -> Self {
        Self {
            initial: Millis(1_000),
            factor: 2.0,
            max: Millis(60_000),
            jitter: 0.2,
        }
    }
}

/// An uploaded file. Its content is sent separately and referenced by digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileSpec {
    /// Relative path beneath the working directory, without `..`.
    pub path: String,
    /// Permission bits.
    pub mode: u32,
    /// SHA-256 of the content, 64 hexadecimal digits.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

/// A root file system by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ImageRef {
    /// The host's `/usr`, read-only.
    Host,
    /// An image that was loaded into the node.
    Named(String),
}

/// Isolation level of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IsolationSpec {
    /// A sandbox with all the isolation that the host supports.
    #[default]
    Sandbox,
    /// An unsandboxed child process. The node must allow this.
    None,
    /// A microVM with its own kernel.
    #[serde(rename = "microvm")]
    MicroVm,
}

impl IsolationSpec {
    /// The kind of guest that provides this isolation, if any.
    pub fn guest_kind(self) -> Option<&'static str> {
        (self == Self::MicroVm).then_some(crate::MicroVmSpec::KIND)
    }

    /// The value of `isolation` in spec files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sandbox => "sandbox",
            Self::None => "none",
            Self::MicroVm => "microvm",
        }
    }

    /// Whether the work has its own root file system and network.
    pub fn is_isolated(self) -> bool {
        self != Self::None
    }

    /// Whether the work has its own kernel.
    pub fn is_guest(self) -> bool {
        self == Self::MicroVm
    }

    /// The resources that work with these limits reserves on its node.
    pub fn reserves(self, limits: Resources) -> Resources {
        match self {
            Self::MicroVm => crate::with_monitor_overhead(limits),
            Self::Sandbox | Self::None => limits,
        }
    }
}

/// One entry of a job's explicit task list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskSpec {
    /// Optional task name.
    pub name: Option<Name>,
    /// Program and arguments.
    pub command: Vec<String>,
    /// Environment on top of the job's.
    pub env: BTreeMap<String, String>,
}

/// The tasks of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Work {
    /// The same command `count` times; the index is in `PRISM_TASK_INDEX` and `{index}`.
    Array {
        /// Program and arguments.
        command: Vec<String>,
        /// Number of tasks.
        count: u32,
    },
    /// An explicit list of tasks.
    List {
        /// The tasks.
        tasks: Vec<TaskSpec>,
    },
    /// One task for each line; the line is in `PRISM_MAP_ITEM` and `{item}`.
    Map {
        /// Program and arguments.
        command: Vec<String>,
        /// The lines.
        lines: Lines,
    },
    /// One task for each point of a search space and runner, and one for the aggregate if there is one.
    Sweep(SweepWork),
}

impl JobSpec {
    /// Maximum number of tasks per job.
    pub const TASKS_MAX: u32 = 10_000_000;
    /// Maximum number of retries after the loss of a node or supervisor.
    pub const LOSSES_MAX: u32 = 20;
    /// Highest allowed `retries`.
    pub const RETRIES_MAX: u32 = 100;
    /// The highest priority; the lowest is its negative.
    pub const PRIORITY_MAX: i32 = 100;

    /// Whether a node must fetch or set up anything before the tasks can start.
    pub fn needs_staging(&self) -> bool {
        self.attached.needs_staging()
            || self.project.needs_staging()
            || self.has_gpus()
            || self.image.digest().is_some()
    }

    /// Whether the job collects output files from its tasks.
    pub fn has_outputs(&self) -> bool {
        !self.project.outputs.paths.is_empty()
    }

    /// Whether any of its tasks asks for a GPU.
    pub fn has_gpus(&self) -> bool {
        self.aggregate_resources
            .iter()
            .chain([&self.resources])
            .any(|requested| !requested.gpu.is_none())
    }

    /// Whether the working directory starts as a copy of an uploaded directory.
    pub fn has_project(&self) -> bool {
        self.project
            .trees
            .iter()
            .any(|tree| tree.at == crate::TASK_DIR)
    }

    /// The mount paths of all volumes.
    pub fn volume_mount_paths(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .iter()
            .map(|v| &*v.at)
            .chain(self.attached.volumes.iter().map(|v| &*v.at))
    }

    /// The mount paths of the volumes that are not requested as read-only.
    pub fn writable_volumes(&self) -> impl Iterator<Item = &str> {
        let named = self
            .attached
            .volumes
            .iter()
            .filter(|v| v.read_only != Some(true));
        self.volumes
            .iter()
            .filter(|v| !v.read_only)
            .map(|v| &*v.at)
            .chain(named.map(|v| &*v.at))
    }

    /// Whether an uploaded file, volume or input creates `path` in the working directory before a task starts.
    pub fn provides_path(&self, path: &str) -> bool {
        let mounted = self.volume_mount_paths();
        let mounted = mounted.chain(self.attached.inputs.iter().map(|input| &*input.at));
        let mounted = mounted.chain(self.attached.job_inputs.iter().map(|input| &*input.at));
        let mounted = mounted.filter_map(|at| at.strip_prefix(crate::TASK_DIR)?.strip_prefix('/'));
        let mut all = self.files.iter().map(|f| f.path.as_str()).chain(mounted);
        all.any(|own| {
            let rest = own.strip_prefix(path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }

    /// Number of tasks, the aggregate included.
    pub fn task_count(&self) -> u32 {
        match &self.work {
            Work::Array { count, .. } => *count,
            Work::List { tasks } => u32::try_from(tasks.len()).unwrap_or(u32::MAX),
            Work::Map { lines, .. } => u32::try_from(lines.len()).unwrap_or(u32::MAX),
            Work::Sweep(sweep) => sweep.beam_count() + u32::from(sweep.aggregate.is_some()),
        }
    }

    /// Returns a copy for display, with only the first `limit` listed tasks or lines.
    pub fn truncated(&self, limit: usize) -> Self {
        let work = match &self.work {
            Work::List { tasks } => Work::List {
                tasks: tasks.iter().take(limit).cloned().collect(),
            },
            Work::Map { command, lines } => Work::Map {
                command: command.clone(),
                lines: lines.iter().take(limit).collect(),
            },
            whole @ (Work::Array { .. } | Work::Sweep(_)) => whole.clone(),
        };
        Self {
            work,
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            group: self.group.clone(),
            task: self.task.clone(),
            env: self.env.clone(),
            files: self.files.clone(),
            image: self.image.clone(),
            after: self.after.clone(),
            labels: self.labels.clone(),
            isolation: self.isolation,
            resources: self.resources,
            pids: self.pids,
            retries: self.retries,
            backoff: self.backoff,
            timeout: self.timeout,
            concurrency: self.concurrency,
            priority: self.priority,
            max_failures: self.max_failures,
            single_instance: self.single_instance,
            grace: self.grace,
            file_times: Vec::new(),
            volumes: self.volumes.clone(),
            time_counts: self.time_counts,
            aggregate_resources: self.aggregate_resources,
            budget: self.budget,
            checkpoints: self.checkpoints.clone(),
            attached: self.attached.clone(),
            project: self.project.clone(),
        }
    }

    /// The resources of the task at `index`.
    pub fn resources_of(&self, index: u32) -> &Resources {
        match &self.aggregate_resources {
            Some(own) if self.sweep().is_some_and(|s| s.is_aggregate(index)) => own,
            _ => &self.resources,
        }
    }

    /// The resources that each task except the aggregate reserves on its node.
    pub fn reserves(&self) -> Resources {
        self.isolation.reserves(self.resources)
    }

    /// The resources that the aggregate reserves, if it has its own.
    pub fn aggregate_reserves(&self) -> Option<Resources> {
        self.aggregate_resources
            .map(|own| self.isolation.reserves(own))
    }

    /// Returns the sweep definition, if this job is a sweep.
    pub fn sweep(&self) -> Option<&SweepWork> {
        match &self.work {
            Work::Sweep(sweep) => Some(sweep),
            Work::Array { .. } | Work::List { .. } | Work::Map { .. } => None,
        }
    }
}
