//! Derives a task's program, environment and files from only the spec and the task index.

use prism_types::{Env, GRACE, GRACE_VARIABLE, JobId, MilliCpu, fence_of, grace_text};
use serde_json::Value;

use crate::job::{FileSpec, JobSpec, Work};
use crate::placeholder::fill;
use crate::points::Point;
use crate::search::ChosenPoint;
use crate::shell_line::{self, ValueQuoting};

/// The working directory of every task.
pub const TASK_DIR: &str = "/work";

/// The search path of every task that does not set its own.
pub const TASK_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Environment variables that set thread counts. OpenBLAS, MKL and numexpr fall back to OpenMP's.
/// Their own variables stay unset, because they would override a program that sets OpenMP's itself.
const THREAD_COUNT_VARS: &[&str] = &[
    "GOMAXPROCS",
    "LOKY_MAX_CPU_COUNT",
    "MC_CORES",
    "OMP_NUM_THREADS",
    "PYTHON_CPU_COUNT",
    "RAYON_NUM_THREADS",
];

/// One task, ready to be started.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskCommand<'a> {
    /// Program and arguments, placeholders filled in.
    pub argv: Vec<String>,
    /// The complete environment, without duplicate names.
    pub env: Env,
    /// Working directory.
    pub cwd: String,
    /// Uploaded files, to be placed under [`TASK_DIR`].
    pub files: Vec<&'a FileSpec>,
    /// Small files generated for this task. For an aggregate, the caller adds `results.json`.
    pub inline_files: Vec<InlineFile>,
}

/// A small file generated for one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InlineFile {
    /// Relative path beneath the working directory.
    pub path: String,
    /// File contents.
    pub content: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
}

impl JobSpec {
    /// Builds the task at `index`, or returns `None` if it is out of range. `attempt` starts at 1.
    pub fn command_of(&self, index: u32, job: JobId, attempt: u32) -> Option<TaskCommand<'_>> {
        self.command_with(index, job, attempt, None)
    }

    /// Like [`Self::command_of`], with the parameter values that an adaptive search chose for this beam (sweep trial).
    pub fn command_with(
        &self,
        index: u32,
        job: JobId,
        attempt: u32,
        chosen: Option<&ChosenPoint>,
    ) -> Option<TaskCommand<'_>> {
        let mut task = match &self.work {
            Work::Array { command, count } => {
                let index = Some(index).filter(|i| i < count)?;
                self.indexed_task(command, index, None)
            }
            Work::Map { command, lines } => {
                let line = lines.get(usize::try_from(index).ok()?)?;
                match self.project.columns.is_empty() {
                    true => self.indexed_task(command, index, Some(line)),
                    false => self.row_task(command, index, line)?,
                }
            }
            Work::List { tasks } => {
                let listed = tasks.get(usize::try_from(index).ok()?)?;
                let mut task = self.indexed_task(&listed.command, index, None);
                task.env.extend(&listed.env);
                task
            }
            Work::Sweep(sweep) => self.sweep_task(sweep, job, index, chosen)?,
        };
        let env = &mut task.env;
        env.set("PRISM_JOB_ID", job);
        env.set("PRISM_JOB_NAME", &self.name);
        env.set("PRISM_TASK_INDEX", index);
        env.set("PRISM_TASK_COUNT", self.task_count());
        for (name, text) in self.project.hidden_position.replacements() {
            env.set(name, text);
        }
        env.set("PRISM_TASK_ATTEMPT", attempt);
        // The fencing token increases across attempts and jobs, so a service that has seen a higher
        // one can reject this run.
        env.set("PRISM_FENCE", fence_of(job, attempt));
        // The supervisor also reads the grace period from this variable.
        env.set(GRACE_VARIABLE, grace_text(self.grace.unwrap_or(GRACE)));
        if !self.task.is_empty() {
            env.set("PRISM_TASK", &self.task);
        }
        Some(task)
    }

    pub(crate) fn base_task(&self, argv: Vec<String>) -> TaskCommand<'_> {
        let mut env = Env::for_task();
        env.extend([("PATH", TASK_PATH), ("HOME", TASK_DIR), ("LANG", "C.UTF-8")]);
        // Unbuffered output can be read while the task runs, and is not lost if the task is killed.
        env.set("PYTHONUNBUFFERED", 1);
        env.extend(thread_count_env(self.resources.cpu));
        env.extend(&self.env);
        TaskCommand {
            argv,
            env,
            cwd: TASK_DIR.to_owned(),
            files: self.files.iter().collect(),
            inline_files: Vec::new(),
        }
    }

    fn indexed_task(&self, command: &[String], index: u32, item: Option<&str>) -> TaskCommand<'_> {
        let value = |name: &str| match (name, item) {
            ("index", _) => Some(index.to_string()),
            (crate::SEED, _) if self.project.repeat > 0 => Some(index.to_string()),
            ("item", Some(item)) => Some(item.to_owned()),
            _ => None,
        };
        let argv = fill_command(command, false, value);
        let mut task = self.base_task(argv);
        if self.project.repeat > 0 {
            task.env.set("PRISM_SEED", index);
        }
        if let Some(item) = item {
            task.env.set("PRISM_MAP_ITEM", item);
        }
        task
    }
}

/// Substitutes the placeholders in a command.
pub(crate) fn fill_command(
    command: &[String],
    strict: bool,
    value: impl Fn(&str) -> Option<String> + Copy,
) -> Vec<String> {
    fill_command_as(command, strict, ValueQuoting::Words, value)
}

/// Like [`fill_command`], with a choice of how shell command lines receive the values.
pub(crate) fn fill_command_as(
    command: &[String],
    strict: bool,
    quoting: ValueQuoting,
    value: impl Fn(&str) -> Option<String> + Copy,
) -> Vec<String> {
    let script_indices: Vec<usize> = shell_line::script_indices(command).collect();
    let fill = |(n, arg): (usize, &String)| match script_indices.contains(&n) {
        true => shell_line::fill(arg, strict, quoting, value),
        false => fill(arg, strict, value),
    };
    command.iter().enumerate().map(fill).collect()
}

/// A point as a JSON object.
pub fn point_json(point: &Point) -> Value {
    Value::Object(point.iter().cloned().collect())
}

/// The thread count variables for a CPU limit. Without them, programs start one thread per host
/// CPU, and those threads block each other under CPU throttling.
pub fn thread_count_env(
    cpu: MilliCpu,
) -> impl Iterator<Item = (&'static str, impl std::fmt::Display)> {
    let threads = cpu.0.div_ceil(1000);
    let names = if threads == 0 {
        &[][..]
    } else {
        THREAD_COUNT_VARS
    };
    names.iter().map(move |name| (*name, threads))
}

/// Resolves a sandbox command's working directory against [`TASK_DIR`], unless it starts with `/` or `~`.
pub fn working_directory(dir: &str) -> String {
    match dir.starts_with('/') || dir == "~" || dir.starts_with("~/") {
        true => dir.to_owned(),
        false => format!("{TASK_DIR}/{dir}"),
    }
}
