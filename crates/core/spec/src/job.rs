//! The validated job spec, with all defaults applied.

use std::collections::BTreeMap;

use prism_types::{Keyed, Labels, Millis, Name, Resources, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::{Attachments, Lines, Project, SweepWork};

/// A batch of tasks. A sweep is a job whose work is [`Work::Sweep`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobSpec {
    /// Its name; not unique, the id is.
    pub name: Name,
    /// Whose it is.
    pub namespace: Name,
    /// Jobs of one group can be waited for together.
    pub group: Option<Name>,
    /// One sentence for people: what this is for. A sweep passes it to each runner as `PRISM_TASK`.
    pub task: String,
    /// The tasks.
    pub work: Work,
    /// Environment of every task.
    pub env: BTreeMap<String, String>,
    /// Files sent along, put into the working directory of every task.
    pub files: Vec<FileSpec>,
    /// Root file system.
    pub image: ImageRef,
    /// How strictly each task is kept apart.
    pub isolation: IsolationSpec,
    /// What each task is given, and limited to.
    pub resources: Resources,
    /// Most processes and threads of one task.
    pub pids: u32,
    /// How often a failed task is tried again (so it runs at most `1 + retries` times, plus at most
    /// [`JobSpec::LOSSES_MAX`] times because a node or supervisor was lost).
    pub retries: u32,
    /// How long to wait between tries.
    pub backoff: Backoff,
    /// Wall time of one attempt.
    pub timeout: Option<Millis>,
    /// Most tasks of this job at once.
    pub concurrency: Option<u32>,
    /// Higher goes first; -100 to 100.
    pub priority: i32,
    /// The job fails, and the rest of it is cancelled, when more tasks than this have failed. `None`: never.
    pub max_failures: Option<u32>,
    /// Job names, job IDs or groups to wait for. A prefix selects the [`crate::AfterCondition`].
    pub after: Vec<String>,
    /// For finding it again.
    pub labels: Labels,
    /// No task of it ever runs twice at the same time, whatever becomes of nodes and networks: a node that hears from no leader
    /// ends it, and another waits until it has.
    #[serde(default)]
    pub single_instance: bool,
    /// What a task that is ended has to save its work; `None`: [`prism_types::GRACE`].
    #[serde(default)]
    pub grace: Option<Millis>,
    /// When each of `files` was last changed, in their order; empty where that is not known. Build tools go by it.
    #[serde(default)]
    pub file_times: Vec<TimeMs>,
    /// Folders and files of the machine itself that each task sees. For nodes that let jobs have plain processes, which see them all.
    #[serde(default)]
    pub volumes: Vec<VolumeSpec>,
    /// A beam that has reached its `timeout` is over, and what it has reached counts.
    #[serde(default)]
    pub time_counts: bool,
    /// What the aggregate of a sweep is given, if that is not what each beam is.
    #[serde(default)]
    pub aggregate_resources: Option<Resources>,
    /// A sweep finishes with what it has, so long after its first beam was placed.
    #[serde(default)]
    pub budget: Option<Millis>,
    /// The folder, as beams see it, in which each has a place for its checkpoint.
    #[serde(default)]
    pub checkpoints: Option<String>,
    /// What each task gets from outside.
    #[serde(default)]
    pub attached: Keyed<Attachments>,
    /// Uploaded folders, outputs and seeds.
    #[serde(default)]
    pub project: Keyed<Project>,
}

/// A folder or file of the machine that a task runs on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeSpec {
    /// Its absolute path there.
    pub path: String,
    /// Where tasks see it.
    pub at: String,
    /// Whether they may change nothing in it.
    pub read_only: bool,
}

/// How long a failed task waits: `initial * factor^(failures-1)`, at most `max`, then spread by `jitter` (0.2 = plus or
/// minus 20%, drawn from the job's seed).
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backoff {
    /// First wait.
    pub initial: Millis,
    /// Growth per failure, 1 to 10.
    pub factor: f64,
    /// Longest wait.
    pub max: Millis,
    /// Spread, 0 to 1.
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

/// A file sent along; its content travels beside the spec, by digest.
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
    /// The machine's own `/usr`, read-only.
    Host,
    /// An image that was loaded into the node.
    Named(String),
}

/// How strictly a task is kept apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IsolationSpec {
    /// Everything that the host offers.
    #[default]
    Sandbox,
    /// A plain child process; only on nodes that allow it.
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

    /// The resources that work with these limits reserves on its node.
    pub fn reserves(self, limits: Resources) -> Resources {
        match self {
            Self::MicroVm => crate::with_monitor_overhead(limits),
            Self::Sandbox | Self::None => limits,
        }
    }
}

/// One task of a listed job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskSpec {
    /// Its name, if it has one.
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
        /// How many.
        count: u32,
    },
    /// Each task spelled out.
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
    /// Most tasks in one job.
    pub const TASKS_MAX: u32 = 10_000_000;
    /// Most times that a task is tried again because a node or supervisor was lost.
    pub const LOSSES_MAX: u32 = 20;
    /// Highest allowed `retries`.
    pub const RETRIES_MAX: u32 = 100;
    /// The highest priority; the lowest is its negative.
    pub const PRIORITY_MAX: i32 = 100;

    /// Whether a node has to get or set up something before its tasks start.
    pub fn needs_staging(&self) -> bool {
        self.attached.needs_staging()
            || !is_default(&self.project)
            || self.has_gpus()
            || self.image.digest().is_some()
    }

    /// Whether files of its tasks are kept.
    pub fn has_outputs(&self) -> bool {
        !self.project.outputs.paths.is_empty()
    }

    /// Whether any of its tasks asks for a GPU.
    pub fn has_gpus(&self) -> bool {
        self.aggregate_resources
            .iter()
            .chain([&self.resources])
            .any(|asked| !asked.gpu.is_none())
    }

    /// Whether its working directory begins as an uploaded folder.
    pub fn has_project(&self) -> bool {
        self.project
            .trees
            .iter()
            .any(|tree| tree.at == crate::TASK_DIR)
    }

    /// Where its tasks see volumes.
    pub fn volume_places(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .iter()
            .map(|v| &*v.at)
            .chain(self.attached.volumes.iter().map(|v| &*v.at))
    }

    /// Those of them that it does not ask to be read-only.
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

    /// Whether tasks find something at that path of their working directory from the start: of what is sent, or of a volume.
    pub fn brings(&self, path: &str) -> bool {
        let shown = self.volume_places();
        let shown = shown.chain(self.attached.inputs.iter().map(|input| &*input.at));
        let shown = shown.filter_map(|at| at.strip_prefix(crate::TASK_DIR)?.strip_prefix('/'));
        let mut all = self.files.iter().map(|f| f.path.as_str()).chain(shown);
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

    /// The same with only the first `most` of its listed tasks or lines, for showing it.
    pub fn shown(&self, most: usize) -> Self {
        let work = match &self.work {
            Work::List { tasks } => Work::List {
                tasks: tasks.iter().take(most).cloned().collect(),
            },
            Work::Map { command, lines } => Work::Map {
                command: command.clone(),
                lines: lines.iter().take(most).collect(),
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

    /// What one of its tasks is given.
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

    /// The resources that one task reserves on its node.
    pub fn reserves_of(&self, index: u32) -> Resources {
        self.isolation.reserves(*self.resources_of(index))
    }

    /// The sweep, if it is one.
    pub fn sweep(&self) -> Option<&SweepWork> {
        match &self.work {
            Work::Sweep(sweep) => Some(sweep),
            Work::Array { .. } | Work::List { .. } | Work::Map { .. } => None,
        }
    }
}
