//! Expands a sweep task into a beam (one trial: a runner and a point) or the aggregate.

use prism_types::JobId;

use crate::expand::{InlineFile, TaskCommand, fill_command, thread_count_env};
use crate::job::{FileSpec, JobSpec};
use crate::placeholder::{fill, names};
use crate::search::ChosenPoint;
use crate::shell_line;
use crate::sweep::{Runner, SweepWork};
use crate::values::{Values, get, object, unquoted, values};

/// Stands for the whole point as flags: `--lr=0.1 --depth=3`.
pub(crate) const ARGS: &str = "args";

/// Stands for the whole point as assignments: `lr=0.1 depth=3`.
pub(crate) const ARGS_NO_HYPHENS: &str = "args_no_hyphens";

/// The name of a parameter's environment variable.
pub fn env_name(name: &str) -> String {
    format!(
        "PRISM_PARAM_{}",
        name.to_ascii_uppercase().replace(['.', '-'], "_")
    )
}

impl JobSpec {
    pub(crate) fn sweep_task<'a>(
        &'a self,
        sweep: &'a SweepWork,
        job: JobId,
        index: u32,
        chosen: Option<&ChosenPoint>,
    ) -> Option<TaskCommand<'a>> {
        if sweep.is_aggregate(index) {
            let aggregate = sweep.aggregate.as_ref()?;
            let mut task = self.base_task(aggregate.command.clone());
            for (name, value) in thread_count_env(self.resources_of(index).cpu) {
                if !self.env.contains_key(name) {
                    task.env.set(name, value);
                }
            }
            self.fill_env(&mut task, sweep, |_| None);
            add_files(&mut task.files, &aggregate.files);
            return Some(task);
        }
        let (_, runner) = sweep.beam(index)?;
        let runner = sweep.runners.get(usize::try_from(runner).ok()?)?;
        let point = chosen
            .map(|c| values(&c.point))
            .or_else(|| sweep.seeded_point(index))?;
        let mut task = self.beam_task(runner, &point, index);
        self.fill_env(&mut task, sweep, |name| {
            value_of(name, runner, &point, index, &self.project.flags)
        });
        task.env
            .extend(sweep.seed(index).map(|seed| ("PRISM_SEED", seed)));
        let parent = chosen.and_then(|chosen| chosen.parent);
        for (name, beam) in [("PRISM_CHECKPOINT", Some(index)), ("PRISM_RESTORE", parent)] {
            if let Some(path) = beam.and_then(|beam| self.checkpoint(job, beam)) {
                task.env.set(name, path);
            }
        }
        Some(task)
    }

    /// Expands placeholders in the job's environment. Unsets a variable that refers to a parameter
    /// which the task lacks.
    fn fill_env(
        &self,
        task: &mut TaskCommand<'_>,
        sweep: &SweepWork,
        value: impl Fn(&str) -> Option<String> + Copy,
    ) {
        for (name, text) in self.env.iter().filter(|(_, text)| text.contains('{')) {
            let parameters = sweep.parameters();
            let is_missing =
                |used: &str| value(used).is_none() && parameters.iter().any(|p| p == used);
            match names(text).any(is_missing) {
                true => task.env.remove(name),
                false => task.env.set(name, fill(text, false, value)),
            }
        }
    }

    /// The path of a beam's checkpoint, as seen from inside a task.
    pub fn checkpoint(&self, job: JobId, beam: u32) -> Option<String> {
        Some(format!("{}/{job}-{beam}", self.checkpoints.as_ref()?))
    }

    fn beam_task<'a>(&'a self, runner: &'a Runner, point: &Values, index: u32) -> TaskCommand<'a> {
        let mut task = self.base_task(arguments(runner, point, index, &self.project.flags));
        add_files(&mut task.files, &runner.files);
        let params = object(point);
        task.env.set("PRISM_RUNNER", &runner.name);
        for (name, value) in point {
            task.env.set(&env_name(name), unquoted(value));
        }
        task.env.set("PRISM_PARAMS", &params);
        task.inline_files.push(InlineFile {
            path: "params.json".to_owned(),
            content: (params + "\n").into_bytes(),
            mode: 0o644,
        });
        task
    }
}

/// A parameter as `--NAME=VALUE`. One of the sweep's `flags` is `--NAME` if true, and is left out
/// if false or null.
fn option(name: &str, value: &str, flags: &[String]) -> Option<String> {
    match (flags.iter().any(|flag| flag == name), value) {
        (true, "false" | "null") => None,
        (true, "true") => Some(format!("--{name}")),
        _ => Some(format!("--{name}={}", unquoted(value))),
    }
}

/// The arguments that `placeholder` stands for, if it is a flag or the whole point.
fn point_arguments(placeholder: &str, point: &Values, flags: &[String]) -> Option<Vec<String>> {
    let own = get(point, placeholder);
    if flags.iter().any(|flag| flag == placeholder) {
        let argument = own.and_then(|value| option(placeholder, value, flags));
        return Some(Vec::from_iter(argument));
    }
    let all = point.iter();
    match (own, placeholder) {
        (None, ARGS) => Some(
            all.filter_map(|(name, value)| option(name, value, flags))
                .collect(),
        ),
        (None, ARGS_NO_HYPHENS) => Some(
            all.map(|(name, value)| format!("{name}={}", unquoted(value)))
                .collect(),
        ),
        _ => None,
    }
}

/// The value of the placeholder `{name}` in a beam.
fn value_of(
    name: &str,
    runner: &Runner,
    point: &Values,
    index: u32,
    flags: &[String],
) -> Option<String> {
    if let Some(all) = point_arguments(name, point, flags) {
        return Some(shell_line::joined(all.into_iter()));
    }
    match (get(point, name), name) {
        (Some(value), _) => Some(unquoted(value)),
        (None, "index") => Some(index.to_string()),
        (None, "runner") => Some(runner.name.clone()),
        (None, _) => None,
    }
}

fn arguments(runner: &Runner, point: &Values, index: u32, flags: &[String]) -> Vec<String> {
    let value = |name: &str| value_of(name, runner, point, index, flags);
    let each = runner
        .command
        .iter()
        .zip(fill_command(&runner.command, true, value));
    each.flat_map(|(template, filled)| {
        let name = template
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'));
        name.and_then(|name| point_arguments(name, point, flags))
            .unwrap_or_else(|| vec![filled])
    })
    .collect()
}

/// Adds a program's own files, replacing shared files with the same path.
fn add_files<'a>(files: &mut Vec<&'a FileSpec>, own: &'a [FileSpec]) {
    files.retain(|f| own.iter().all(|o| o.path != f.path));
    files.extend(own);
}
