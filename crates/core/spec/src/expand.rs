//! Derives a task's program, environment and files from only the spec and the task index.

use prism_types::{Env, GRACE, GRACE_VARIABLE, JobId, MilliCpu, fence_of, grace_text};
use serde_json::Value;

use crate::job::{FileSpec, JobSpec, Work};
use crate::placeholder::fill;
use crate::points::Point;
use crate::search::ChosenPoint;
use crate::shell_line;

/// The working directory of every task.
pub const TASK_DIR: &str = "/work";

/// The search path of every task that does not set its own.
pub const TASK_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Variables by which libraries and languages take a number of threads. OpenBLAS, MKL and numexpr go by that of OpenMP; their own would
/// count above it, also when the program sets it.
const THREADS: &[&str] = &[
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
    /// The whole environment, each name once.
    pub env: Env,
    /// Where it runs.
    pub cwd: String,
    /// Uploaded files, to be placed under [`TASK_DIR`].
    pub files: Vec<&'a FileSpec>,
    /// Small files made for this task. The caller adds `results.json` to an aggregate's.
    pub inline_files: Vec<InlineFile>,
}

/// A small file made for one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InlineFile {
    /// Relative path beneath the working directory.
    pub path: String,
    /// Its bytes.
    pub content: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
}

impl JobSpec {
    /// The task of an index, or `None` beyond the last. `attempt` counts from 1.
    pub fn command_of(&self, index: u32, job: JobId, attempt: u32) -> Option<TaskCommand<'_>> {
        self.command_with(index, job, attempt, None)
    }

    /// The same with the point that was chosen for it, which a beam of a search that learns needs.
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
                self.plain(command, index, None)
            }
            Work::Map { command, lines } => {
                let line = lines.get(usize::try_from(index).ok()?)?;
                self.plain(command, index, Some(line))
            }
            Work::List { tasks } => {
                let listed = tasks.get(usize::try_from(index).ok()?)?;
                let mut task = self.plain(&listed.command, index, None);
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
        env.set("PRISM_TASK_ATTEMPT", attempt);
        // It only grows, from attempt to attempt and from job to job: whoever knows a greater one may refuse this run.
        env.set("PRISM_FENCE", fence_of(job, attempt));
        // The supervisor goes by it too.
        env.set(GRACE_VARIABLE, grace_text(self.grace.unwrap_or(GRACE)));
        if !self.task.is_empty() {
            env.set("PRISM_TASK", &self.task);
        }
        Some(task)
    }

    pub(crate) fn base(&self, argv: Vec<String>) -> TaskCommand<'_> {
        let mut env = Env::for_task();
        env.extend([("PATH", TASK_PATH), ("HOME", TASK_DIR), ("LANG", "C.UTF-8")]);
        // What it prints is read while it runs, and kept when it is stopped.
        env.set("PYTHONUNBUFFERED", 1);
        env.extend(of_its_share(self.resources.cpu));
        env.extend(&self.env);
        TaskCommand {
            argv,
            env,
            cwd: TASK_DIR.to_owned(),
            files: self.files.iter().collect(),
            inline_files: Vec::new(),
        }
    }

    fn plain(&self, command: &[String], index: u32, item: Option<&str>) -> TaskCommand<'_> {
        let value = |name: &str| match (name, item) {
            ("index", _) => Some(index.to_string()),
            (crate::SEED, _) if self.project.repeat > 0 => Some(index.to_string()),
            ("item", Some(item)) => Some(item.to_owned()),
            _ => None,
        };
        let argv = filled(command, false, value);
        let mut task = self.base(argv);
        if self.project.repeat > 0 {
            task.env.set("PRISM_SEED", index);
        }
        if let Some(item) = item {
            task.env.set("PRISM_MAP_ITEM", item);
        }
        task
    }
}

/// A command with values in place of their names.
pub(crate) fn filled(
    command: &[String],
    strict: bool,
    value: impl Fn(&str) -> Option<String> + Copy,
) -> Vec<String> {
    let lines: Vec<usize> = shell_line::lines_in(command).collect();
    let fill = |(n, arg): (usize, &String)| match lines.contains(&n) {
        true => shell_line::fill(arg, strict, value),
        false => fill(arg, strict, value),
    };
    command.iter().enumerate().map(fill).collect()
}

/// A point as a JSON object.
pub fn point_json(point: &Point) -> Value {
    Value::Object(point.iter().cloned().collect())
}

/// How programs are told of so many processors: they would begin a thread for each of the machine's, and these wait for each other while
/// the limit holds them back.
pub fn of_its_share(cpu: MilliCpu) -> impl Iterator<Item = (&'static str, impl std::fmt::Display)> {
    let many = cpu.0.div_ceil(1000);
    let names = if many == 0 { &[][..] } else { THREADS };
    names.iter().map(move |name| (*name, many))
}

/// Where a command in a sandbox works that is told `dir`: beneath [`TASK_DIR`], unless it begins at the root or at `~`.
pub fn working_directory(dir: &str) -> String {
    match dir.starts_with('/') || dir == "~" || dir.starts_with("~/") {
        true => dir.to_owned(),
        false => format!("{TASK_DIR}/{dir}"),
    }
}
