//! Decodes a job's program and tasks.

use super::{common, files};
use crate::cursor::Cursor;
use crate::draft::{FileDraft, ListedTask, MapDraft, Program, UnresolvedJob, WorkDraft};
use crate::error::SpecError;
use crate::job::JobSpec;
use crate::limits;
use crate::lines::Lines;

const FIELDS: &[&str] = &[
    "job",
    "namespace",
    "group",
    "task",
    "command",
    "script",
    "array",
    "tasks",
    "map",
    "env",
    "files",
    "image",
    "build",
    "image_settings",
    "entrypoint",
    "user",
    "workdir",
    "isolation",
    "resources",
    "pids",
    "retries",
    "backoff",
    "timeout",
    "grace",
    "file_times",
    "concurrency",
    "priority",
    "constraints",
    "preempt",
    "pools",
    "cluster",
    "overflow",
    "rerun_after",
    "export_secrets",
    "verify",
    "schedule",
    "max_failures",
    "after",
    "labels",
    "single_instance",
    "volumes",
    "network",
    "publish",
    "secrets",
    "devices",
    "services",
    "project",
    "python",
    "environments",
    "trees",
    "inputs",
    "outputs",
    "repeat",
];

pub(super) fn job(top: &Cursor<'_>) -> Result<UnresolvedJob, SpecError> {
    top.check_fields("a table with a top-level job: key", FIELDS)?;
    let spec = common::base(top, "job")?;
    let schedule = top.optional("schedule", super::schedule::schedule)?;
    let mut program = files::program(top, false)?;
    let start = &spec.attached.start;
    let has_default = start
        .entrypoint
        .as_ref()
        .map_or(start.image_settings, |words| !words.is_empty());
    if program.is_empty() && has_default {
        program.command = Some(Vec::new());
    }
    Ok(UnresolvedJob {
        schedule,
        local: super::project::local(top)?,
        files: files::files(top)?,
        work: work(top, &program, spec.project.repeat)?,
        spec,
        program,
    })
}

fn work(top: &Cursor<'_>, job_program: &Program, repeat: u32) -> Result<WorkDraft, SpecError> {
    match (top.get("array"), top.get("tasks"), top.get("map")) {
(None, None, None) => Ok(WorkDraft::Array { count: repeat.max(1) }),
_ if repeat > 0 => Err(top.require("repeat")?.error("`repeat` applies to a single command; to run several inputs with several seeds, write a sweep with the inputs in its `space`")),
        (Some(c), None, None) => Ok(WorkDraft::Array {
            count: c.count(1, JobSpec::TASKS_MAX)?,
        }),
        (None, Some(c), None) => tasks(&c, job_program),
        (None, None, Some(c)) => map(&c).map(WorkDraft::Map),
        _ => Err(top.error("expected only one of array, tasks and map")),
    }
}

fn tasks(list: &Cursor<'_>, job_program: &Program) -> Result<WorkDraft, SpecError> {
    let mut tasks = Vec::new();
    let mut bytes = 0usize;
    let inherited = job_program.command.as_deref().map_or(256, command_bytes);
    list.for_each_item(
        "a list of tasks",
        "the list is empty: expected at least one task",
        limits::LISTED_MAX,
        |c| {
            c.check_fields(
                "a table of name, command and env",
                &["name", "command", "env"],
            )?;
            let command = c.get("command").map(|n| files::command(&n)).transpose()?;
            if command.is_none() && job_program.is_empty() {
                return Err(c.error("\"command\" is missing, and the job has no default command"));
            }
            let env = common::env(c)?;
            let vars = env.iter().map(|(k, v)| k.len() + v.len() + 100);
            bytes += 80 + command.as_deref().map_or(inherited, command_bytes) + vars.sum::<usize>();
            if bytes > limits::TASKS_BYTES_MAX {
                let max_mib = limits::TASKS_BYTES_MAX >> 20;
                return Err(c.error(format!(
                    "the task list is larger than {max_mib} MiB: use array or map, or split the job"
                )));
            }
            tasks.push(ListedTask {
                name: c.get("name").map(|n| n.name()).transpose()?,
                command,
                env,
            });
            Ok(())
        },
    )?;
    Ok(WorkDraft::List { tasks })
}

/// Estimates a command's memory use in bytes.
fn command_bytes(command: &[String]) -> usize {
    16 + command
        .iter()
        .map(|arg| 24 + 16 + arg.len().max(16))
        .sum::<usize>()
}

/// Reads `map`: the path of a file of lines, `{file: path}`, or `{lines: [...]}`.
fn map(c: &Cursor<'_>) -> Result<MapDraft, SpecError> {
    let what = "a path, {file: path} or {lines: [...]}";
    if c.as_text().is_none() {
        c.check_fields(what, &["file", "lines"])?;
        if let Some(list) = c.get("lines") {
            if c.get("file").is_some() {
                return Err(c.error("file and lines cannot be combined"));
            }
            return lines(&list);
        }
    }
    let file_field = if c.is_table() {
        Some(c.require("file")?)
    } else {
        None
    };
    let file = file_field.as_ref().unwrap_or(c);
    if c.request {
        return Err(file.error(
            "the server cannot read files on your machine; send the lines as {lines: [...]}",
        ));
    }
    Ok(MapDraft::File(FileDraft {
        path: files::path_of(file)?,
        mode: None,
        content: None,
        at: file.location(),
    }))
}

fn lines(list: &Cursor<'_>) -> Result<MapDraft, SpecError> {
    let mut lines = Lines::default();
    list.for_each_item(
        "a list of strings",
        "no lines: expected at least one",
        limits::LISTED_MAX,
        |item| {
            lines.push(item.scalar("a string or number", limits::LINE_MAX)?);
            match lines.bytes() > limits::LINES_BYTES_MAX {
                true => Err(list.error(format!(
                    "more than {} MiB of lines",
                    limits::LINES_BYTES_MAX >> 20
                ))),
                false => Ok(()),
            }
        },
    )?;
    Ok(MapDraft::Lines(lines.shrunk()))
}
