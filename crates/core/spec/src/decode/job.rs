//! Decodes a job's program and tasks.

use super::{common, files};
use crate::cursor::Cursor;
use crate::draft::{FileDraft, ListedTask, MapDraft, Program, UnresolvedJob, WorkDraft};
use crate::error::SpecError;
use crate::fields::{Field, FieldScope, fields, nested, top_level};
use crate::job::JobSpec;
use crate::lines::Lines;
use crate::{limits, table};

pub(super) const FIELDS: &[Field] = fields! {
    /// Number of times to run the command, 1 to 10,000,000. The zero-based index is in `PRISM_TASK_INDEX` and `{index}`. Set at most one of `array`,
    /// `map`, `tasks` and `repeat`.
    "array" in [Job] { type: "integer", default: "one task", schema: count(1, JobSpec::TASKS_MAX) }
    /// Runs one task per input line, up to 1,000,000 lines and 16 MiB. The line is in `PRISM_MAP_ITEM` and `{item}`. In a spec file, a path is short
    /// for `map.file`.
    "map" in [Job] {
        type: "path or object", default: "none",
        schema: json!({"type": "object", "required": ["lines"], "properties": {}, "additionalProperties": false}),
    }
    /// File that contains the lines. Spec files only.
    "map.file" in [Job] { type: "path", default: "none", schema: spec_files_only() }
    /// Inline list of lines, up to 64 KiB each. Cannot be combined with `map.file`.
    "map.lines" in [Job] { type: "list of strings", default: "none", schema: non_empty_list(string_or_number(), limits::LISTED_MAX) }
    /// `true` reads `map.file` as CSV or TSV with a header. `{NAME}` and `PRISM_COLUMN_NAME` give a row's values. With `map.lines`, list the
    /// column names here, and write each line as comma-separated values.
    "map.columns" in [Job] {
        type: "boolean or list of strings", default: "`false`", schema: json!({"type": ["boolean", "array"], "items": text()}),
    }
    /// Explicit list of tasks, up to 16 MiB in total (about 40,000 tasks with their own name and command).
    "tasks" in [Job] { type: "list of objects", default: "none", schema: non_empty_list(object(), limits::LISTED_MAX) }
    /// Task name, accepted in place of the index in `JOB.TASK` and `--task`.
    "tasks.name" in [Job] { type: "name", default: "none", schema: name() }
    /// Command of this task.
    "tasks.command" in [Job] { type: "command", default: "the job's", schema: reference("Command") }
    /// Environment variables that add to or override the job's `env`.
    "tasks.env" in [Job] { type: "map of strings", default: "none", schema: map(string_or_number()) }
    /// Runs the command N times, 1 to 1,000, with the seeds 0 to N-1 in `PRISM_SEED` and `{seed}`.
    "repeat" in [Job] { type: "integer", default: "none", schema: count(1, limits::REPEAT_MAX) }
};

pub(super) fn job(top: &Cursor<'_>) -> Result<UnresolvedJob, SpecError> {
    top.check_fields(
        "a table with a top-level job: key",
        &top_level(&[FieldScope::Job]),
    )?;
    let mut spec = common::base(top, "job")?;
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
    let job = UnresolvedJob {
        schedule,
        local: super::project::local(top)?,
        files: files::files(top)?,
        work: work(top, &program, &mut spec.project.0)?,
        spec,
        program,
    };
    super::inputs::check_uploads(&job)?;
    if let WorkDraft::List { tasks } = &job.work {
        for (index, task) in tasks.iter().enumerate() {
            let checked = job.spec.attached.check_model_variables(&task.env);
            checked.map_err(|why| top.error_below("tasks", format!("task {index}: {why}")))?;
        }
    }
    Ok(job)
}

fn work(
    top: &Cursor<'_>,
    job_program: &Program,
    project: &mut crate::Project,
) -> Result<WorkDraft, SpecError> {
    let repeat = project.repeat;
    match (top.get("array"), top.get("tasks"), top.get("map")) {
(None, None, None) => Ok(WorkDraft::Array { count: repeat.max(1) }),
_ if repeat > 0 => Err(top.require("repeat")?.error("`repeat` applies to a single command; to run several inputs with several seeds, write a sweep with the inputs in its `space`")),
        (Some(c), None, None) => Ok(WorkDraft::Array {
            count: c.count(1, JobSpec::TASKS_MAX)?,
        }),
        (None, Some(c), None) => tasks(&c, job_program),
        (None, None, Some(c)) => map(&c, &mut project.columns).map(WorkDraft::Map),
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
            c.check_fields("a table of name, command and env", nested("tasks"))?;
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

/// Reads `map`: the path of a file of lines, `{file: path}`, or `{lines: [...]}`. Column names that the
/// spec lists go in `columns`.
fn map(c: &Cursor<'_>, columns: &mut Vec<String>) -> Result<MapDraft, SpecError> {
    let what = "a path, {file: path} or {lines: [...]}";
    if c.as_text().is_none() {
        c.check_fields(what, nested("map"))?;
        if let Some(list) = c.get("lines") {
            if c.get("file").is_some() {
                return Err(c.error("file and lines cannot be combined"));
            }
            *columns = c.optional("columns", column_names)?.unwrap_or_default();
            return lines(&list, columns.len());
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
    let draft = FileDraft {
        path: files::path_of(file)?,
        mode: None,
        content: None,
        at: file.location(),
    };
    Ok(match c.optional("columns", |it| it.boolean())? {
        Some(true) => MapDraft::Table(draft),
        Some(false) | None => MapDraft::File(draft),
    })
}

fn column_names(list: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    if list.boolean().is_ok_and(|is_set| !is_set) {
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    for item in list.items(
        "a list of column names, because `lines` has no header",
        limits::LISTED_MAX,
    )? {
        names.push(item.scalar("a column name", limits::LINE_MAX)?.to_owned());
    }
    table::check_columns(&names).map_err(|why| list.error(why.to_string()))?;
    Ok(names)
}

fn check_row(item: &Cursor<'_>, line: &str, columns: usize) -> Result<(), SpecError> {
    let values = table::parse_row(line).map_err(|why| item.error(why.to_string()))?;
    match values.len() {
        found if found == columns => Ok(()),
        found => Err(item.error(format!(
            "expected {columns} comma-separated values, found {found}"
        ))),
    }
}

fn lines(list: &Cursor<'_>, columns: usize) -> Result<MapDraft, SpecError> {
    let mut lines = Lines::default();
    list.for_each_item(
        "a list of strings",
        "no lines: expected at least one",
        limits::LISTED_MAX,
        |item| {
            let line = item.scalar("a string or number", limits::LINE_MAX)?;
            if columns > 0 {
                check_row(item, line, columns)?;
            }
            lines.push(line);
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
