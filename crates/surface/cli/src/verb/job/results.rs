//! `job results`: print the recorded result of each task.

use clap::Args;
use prism_api::TaskView;
use prism_client::ViewNotes;
use prism_diagnostics::error_summary::summarize_failure;
use prism_types::{Millis, Reason, RunNote, TaskState, exit_text};
use serde_json::Value;

use super::id_of;
use super::result_lines::ResultLines;
use super::wait::scalar;
use crate::exit::{CliResult, Exit, Failure};
use crate::output::csv::Columns;
use crate::output::{CliOutput, Column, Format, Table, doc, exact_numbers, human, text};
use crate::server::Server;

/// Print the recorded result of each task, by index.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl job results digits -o ndjson > results.ndjson
  prismctl job results digits -o csv > results.csv
  prismctl job results digits --state FAILED
  prismctl job results digits --follow -o ndjson")]
pub struct ResultsArgs {
    /// Job ID or name
    pub(super) job: String,
    /// Show only tasks in this state, such as FAILED
    #[arg(long)]
    state: Option<String>,
    /// Stream results until the job finishes
    #[arg(short, long)]
    pub follow: bool,
}

/// Rows of a table that are fitted together; a longer list is printed in such parts, so that it needs no memory.
const PART: usize = 500;
/// How long the nodes have for the last lines of tasks without a result.
const LINES_WAIT: std::time::Duration = std::time::Duration::from_secs(5);
/// Digits of a number that are shown in any case.
const SHORT: usize = 10;

/// Prints them.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &ResultsArgs, server: &Server, out: &CliOutput) -> CliResult {
    let state = args.state.as_ref().map(|s| s.to_uppercase());
    let had_none = !args.follow && note_rest(&args.job, server, out).await? == 0;
    if out.format == Format::Csv {
        return csv(&args.job, state.as_deref(), args.follow, server, out).await;
    }
    let mut lines = ResultLines::open(server, &args.job, state.as_deref(), args.follow).await?;
    let mut part = Vec::new();
    let mut first = true;
    let mut headed = false;
    let mut lacks_lines = false;
    let mut gaps = super::MissingResults::default();
    while let Some((line, value)) = lines.next().await? {
        gaps.see(&value);
        match out.format {
            Format::Ndjson | Format::Csv => {
                out.print(&doc::json_line_of(&String::from_utf8_lossy(&line)))?
            }
            Format::Yaml => out.print(&doc::yaml(&Value::Array(vec![value])))?,
            Format::Json => {
                let text = doc::json_of(&String::from_utf8_lossy(&line));
                let before = if first { '[' } else { ',' };
                out.print(&format!("{before}\n{}", text.trim_end()))?;
            }
            Format::Table => {
                part.push(crate::server::typed::<TaskView>(&value)?);
                if part.len() >= PART || args.follow {
                    let shown = table(&part);
                    out.table(&if headed {
                        shown.without_headers()
                    } else {
                        shown
                    })?;
                    headed = true;
                    lacks_lines |= part
                        .iter()
                        .any(|task| task.result.is_none() && task.reason.is_none());
                    part.clear();
                }
            }
        }
        first = false;
    }
    match out.format {
        Format::Json => out.print(if first { "[]\n" } else { "\n]\n" })?,
        Format::Table if first => out.note(&why_none(&args.job, state.as_deref(), server).await),
        Format::Table if headed && !part.is_empty() => {
            out.table(&table(&part).without_headers())?
        }
        Format::Table if !headed => {
            // Each is a request to a node, so not for long lists.
            let lines = crate::verb::run::add_last_lines(server, &args.job, &mut part);
            lacks_lines = tokio::time::timeout(LINES_WAIT, lines).await.is_err();
            out.table(&table(&part))?;
        }
        _ => {}
    }
    if had_none && !first && state.is_none() && out.format == Format::Table {
        out.note("the job had not finished when this listing started: rows may be missing");
    }
    gaps.tell(&args.job, out);
    if lacks_lines {
        out.note(&format!("tasks without a result printed no JSON object; see their output with: prismctl job logs {} --all", args.job));
    }
    Ok(Exit::Ok)
}

/// Says so where some tasks have results and others are still to come. Answers how many are over.
async fn note_rest(job: &str, server: &Server, out: &CliOutput) -> Result<u64, Failure> {
    let view = server.client().jobs().get(job).await?;
    if view.status.is_final() {
        crate::verb::run::note_unseen(&serde_json::json!(view), false);
    }
    let counts = view.counts;
    // A task that is tried again has a row only when that is asked for.
    if let Some(why) = view.message.filter(|_| counts.retrying > 0) {
        out.note(&why);
    }
    // A table without rows says why by itself.
    let from = u64::from(out.format == Format::Table);
    if (from..counts.total).contains(&counts.done()) {
        out.note(&format!(
            "only {} of {} tasks have finished{}",
            counts.done(),
            counts.total,
            super::or_follow(server)
        ));
    }
    Ok(counts.done())
}

async fn why_none(job: &str, state: Option<&str>, server: &Server) -> String {
    if let Some(state) = state {
        return format!("no task is {state}");
    }
    match unfinished(job, server).await {
        Some(why) => format!("there are no results yet: {why}"),
        None => "there are no results".to_owned(),
    }
}

/// How a job stands that is not over.
async fn unfinished(job: &str, server: &Server) -> Option<String> {
    let view = server.client().jobs().get(job).await.ok();
    let id = view.filter(|view| !view.status.is_final())?.id.to_string();
    Some(
        server.explain(&id).await.ok()?["summary"]
            .as_str()?
            .to_owned(),
    )
}

/// Columns that every job has, whatever became of its tasks; those of results, points and names come after them.
const OWN: &[&str] = &[
    "index",
    "status",
    "attempt",
    "node",
    "reason",
    "message",
    "exit_code",
    "signal",
    "started",
    "wall_ms",
    "cpu_us",
    "memory_peak",
];

/// Prints them as comma-separated values. They are read twice, because the last one may have a column of its own, and there may be too
/// many to keep.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn csv(
    job: &str,
    state: Option<&str>,
    follow: bool,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let jobs = server.client().jobs();
    let mut columns = Columns::with(OWN);
    let job = &*id_of(job, server).await?;
    let mut lines = ResultLines::open(server, job, state, follow).await?;
    let mut seen = std::collections::HashSet::new();
    let mut gaps = super::MissingResults::default();
    while let Some((_, value)) = lines.next().await? {
        gaps.see(&value);
        columns.see(&value);
        seen.insert(value["index"].as_u64());
    }
    out.foreign(columns.header().as_bytes())?;
    let mut lines = jobs.results(job, state, false).await?;
    while let Some(line) = lines.next_raw().await? {
        let value = parsed(&line)?;
        // One that has ended since may have fields without a column.
        if seen.contains(&value["index"].as_u64()) {
            out.foreign(columns.row(&value).as_bytes())?;
        }
    }
    gaps.tell(job, out);
    Ok(Exit::Ok)
}

/// A line that a server sent, with its numbers as they were written.
///
/// # Errors
/// When it is not JSON.
pub fn parsed(line: &[u8]) -> Result<Value, Failure> {
    exact_numbers::read(&String::from_utf8_lossy(line)).map_err(|e| {
        Failure::failed(
            prism_types::Fault::NotPrism,
            format!("the server sent a result that is not JSON: {e}"),
        )
    })
}

/// Tasks as rows.
pub fn table(tasks: &[TaskView]) -> Table {
    let named = tasks.iter().any(|t| t.name.is_some());
    let mapped = tasks.iter().any(|t| t.item.is_some());
    let mut columns = vec![("task".to_owned(), Column::Right)];
    if named || mapped {
        let name = if mapped { "item" } else { "name" };
        columns.push((name.to_owned(), Column::Cut));
    }
    for (name, column) in [
        ("status", Column::Whole),
        ("try", Column::Right),
        ("node", Column::Cut),
        ("time", Column::Right),
        ("memory", Column::Right),
        ("result", Column::Cut),
    ] {
        columns.push((name.to_owned(), column));
    }
    let mut t = Table::with(columns);
    for task in tasks {
        let mut row = vec![task.index.to_string()];
        if named || mapped {
            let name = task.name.as_ref().or(task.item.as_ref());
            row.push(name.cloned().unwrap_or_default());
        }
        row.extend([
            task.status.to_string(),
            task.attempt.to_string(),
            task.node.clone().unwrap_or_default(),
            task.wall_ms
                .map_or(String::new(), |ms| human::duration(Millis(ms))),
            task.memory_peak
                .filter(|m| *m > 0)
                .map_or(String::new(), human::size),
            said(task),
        ]);
        if task.status == TaskState::Failed {
            t.row_in_full(row);
        } else {
            t.row(row);
        }
    }
    t
}

/// Its result, and what is to be known of it; or why it has none.
pub(super) fn said(task: &TaskView) -> String {
    // What it printed before it failed is no reason.
    if let Some(result) = task
        .result
        .as_ref()
        .filter(|_| task.status != TaskState::Failed)
    {
        return match &task.message {
            Some(message) if task.reason.is_none() => format!("{}; {message}", compact(result)),
            _ if task.status == TaskState::Cancelled => {
                format!("{}; {}", why(task), compact(result))
            }
            _ => compact(result),
        };
    }
    why(task)
}

fn why(task: &TaskView) -> String {
    match (&task.reason, &task.message) {
        (Some(reason), Some(message)) => {
            let notes = task.run_notes();
            let told = summarize_failure(Some(*reason), task.signal, message, notes);
            let code = task.exit_code.filter(|_| *reason == Reason::ExitCode);
            // It says so itself where it has nothing else to say.
            let code = code.filter(|_| !notes.has(RunNote::ExitCodeOnly));
            let code = code.map_or(String::new(), |code| format!(" {}", exit_text(code)));
            format!("{reason}{code}: {}", text::without_tabs(&told))
        }
        (Some(reason), None) => reason.to_string(),
        (None, message) => message.clone().unwrap_or_default(),
    }
}

/// `{"a":1,"b":0.5}` as `a=1 b=0.5`.
pub fn compact(result: &Value) -> String {
    match result {
        Value::Object(fields) => {
            let each: Vec<String> = fields
                .iter()
                .map(|(k, v)| format!("{k}={}", short(v)))
                .collect();
            each.join(" ")
        }
        other => short(other),
    }
}

/// A value as it was written. Of a number with more digits than people compare the last ones are left out, which `…` says.
fn short(value: &Value) -> String {
    if !value.is_f64() {
        return scalar(value);
    }
    let text = value.to_string();
    let (digits, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let first = digits.find(|c| ('1'..='9').contains(&c)).unwrap_or(0);
    let whole = digits.find('.').unwrap_or(digits.len());
    let end = SHORT.max(first + 4).max(whole + 2);
    match digits.get(..end).filter(|_| digits.len() > end) {
        Some(begin) => format!("{begin}…{exponent}"),
        None => text,
    }
}
