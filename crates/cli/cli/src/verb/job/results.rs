//! `job results`: print the recorded result of each task.

use clap::Args;
use prism_api::{TaskView, routes};
use prism_diagnostics::error_summary::summarize_failure;
use prism_types::{Millis, Reason, RunNote, TaskState, exit_text};
use serde_json::Value;

use super::resolve_id;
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

/// Number of table rows laid out together. Longer lists are printed in batches to bound memory use.
const BATCH_ROWS: usize = 500;
/// Timeout for fetching the last output lines of tasks without a result.
const LAST_LINES_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
/// Minimum number of characters shown of a float.
const FLOAT_CHARS_MIN: usize = 10;

/// Prints the task results in the selected format.
pub async fn run(args: &ResultsArgs, server: &Server, out: &CliOutput) -> CliResult {
    let state = args.state.as_ref().map(|s| s.to_uppercase());
    let none_finished = !args.follow && note_unfinished(&args.job, server, out).await? == 0;
    if out.format == Format::Csv {
        return csv(&args.job, state.as_deref(), args.follow, server, out).await;
    }
    let mut lines = ResultLines::open(server, &args.job, state.as_deref(), args.follow).await?;
    let mut batch = Vec::new();
    let mut first = true;
    let mut header_printed = false;
    let mut lacks_lines = false;
    let mut gaps = super::MissingResults::default();
    while let Some((line, value)) = lines.next().await? {
        gaps.record(&value);
        match out.format {
            Format::Ndjson | Format::Csv => {
                out.print(&doc::raw_json_line(&String::from_utf8_lossy(&line)))?
            }
            Format::Yaml => out.print(&doc::yaml(&Value::Array(vec![value])))?,
            Format::Json => {
                let text = doc::indent_raw_json(&String::from_utf8_lossy(&line));
                let before = if first { '[' } else { ',' };
                out.print(&format!("{before}\n{}", text.trim_end()))?;
            }
            Format::Table => {
                batch.push(crate::server::typed::<TaskView>(&value)?);
                if batch.len() >= BATCH_ROWS || args.follow {
                    let shown = table(&batch);
                    out.table(&if header_printed {
                        shown.without_headers()
                    } else {
                        shown
                    })?;
                    header_printed = true;
                    lacks_lines |= batch
                        .iter()
                        .any(|task| task.result.is_none() && task.reason.is_none());
                    batch.clear();
                }
            }
        }
        first = false;
    }
    match out.format {
        Format::Json => out.print(if first { "[]\n" } else { "\n]\n" })?,
        Format::Table if first => {
            out.note(&empty_message(&args.job, state.as_deref(), server).await)
        }
        Format::Table if header_printed && !batch.is_empty() => {
            out.table(&table(&batch).without_headers())?
        }
        Format::Table if !header_printed => {
            // This takes one request to a node per task, so long lists skip it.
            let lines = crate::verb::run::add_last_lines(server, &args.job, &mut batch);
            lacks_lines = tokio::time::timeout(LAST_LINES_TIMEOUT, lines)
                .await
                .is_err();
            out.table(&table(&batch))?;
        }
        _ => {}
    }
    if none_finished && !first && state.is_none() && out.format == Format::Table {
        out.note("the job had not finished when this listing started: rows may be missing");
    }
    gaps.report(&args.job, out);
    if lacks_lines {
        out.note(&format!("tasks without a result printed no JSON object; see their output with: prismctl job logs {} --all", args.job));
    }
    Ok(Exit::Ok)
}

/// Prints a note if only some tasks have finished. Returns the number finished.
async fn note_unfinished(job: &str, server: &Server, out: &CliOutput) -> Result<u64, Failure> {
    let view = server.client().call(routes::JobGet.at(job)).await?;
    if view.status.is_final() {
        crate::verb::run::note_unseen(view.id, &view.labels, false);
    }
    let counts = view.counts;
    // A retrying task has no row unless its state is requested.
    if let Some(why) = view.message.filter(|_| counts.retrying > 0) {
        out.note(&why);
    }
    // An empty table has its own explanation.
    let from = u64::from(out.format == Format::Table);
    if (from..counts.total).contains(&counts.done()) {
        out.note(&format!(
            "only {} of {} tasks have finished{}",
            counts.done(),
            counts.total,
            super::follow_hint(server)
        ));
    }
    Ok(counts.done())
}

async fn empty_message(job: &str, state: Option<&str>, server: &Server) -> String {
    if let Some(state) = state {
        return format!("no task is {state}");
    }
    match unfinished_summary(job, server).await {
        Some(why) => format!("there are no results yet: {why}"),
        None => "there are no results".to_owned(),
    }
}

/// The status summary of a job, if it is unfinished.
async fn unfinished_summary(job: &str, server: &Server) -> Option<String> {
    let view = server.client().call(routes::JobGet.at(job)).await.ok();
    let id = view.filter(|view| !view.status.is_final())?.id.to_string();
    Some(server.explain(&id).await.ok()?.summary)
}

/// CSV columns that every job has. Columns for results, points and names follow them.
const BASE_COLUMNS: &[&str] = &[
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

/// Prints the results as CSV. Reads them twice, because any row may add a column and there may be
/// too many to hold in memory.
pub async fn csv(
    job: &str,
    state: Option<&str>,
    follow: bool,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let client = server.client();
    let mut columns = Columns::with_names(BASE_COLUMNS);
    let job = &*resolve_id(job, server).await?;
    let mut lines = ResultLines::open(server, job, state, follow).await?;
    let mut seen = std::collections::HashSet::new();
    let mut gaps = super::MissingResults::default();
    while let Some((_, value)) = lines.next().await? {
        gaps.record(&value);
        columns.add_fields(&value);
        seen.insert(value["index"].as_u64());
    }
    out.print_remote(columns.header().as_bytes())?;
    let mut lines = client.job_results(job, state, false).await?;
    while let Some(line) = lines.next_raw().await? {
        let value = parse_line(&line)?;
        // Skip tasks that finished after the first pass, as their fields may have no column.
        if seen.contains(&value["index"].as_u64()) {
            out.print_remote(columns.row(&value).as_bytes())?;
        }
    }
    gaps.report(job, out);
    Ok(Exit::Ok)
}

/// Parses a result line, preserving numbers exactly.
///
/// # Errors
/// Fails if the line is not JSON.
pub fn parse_line(line: &[u8]) -> Result<Value, Failure> {
    exact_numbers::parse(&String::from_utf8_lossy(line)).map_err(|e| {
        Failure::failed(
            prism_types::Fault::NotPrism,
            format!("the server sent a result that is not JSON: {e}"),
        )
    })
}

/// A table shows this many of a map's columns. The other formats have all of them.
const INPUT_COLUMNS_MAX: usize = 6;

/// Builds a table with one row per task.
pub fn table(tasks: &[TaskView]) -> Table {
    let named = tasks.iter().any(|t| t.name.is_some());
    let mapped = tasks
        .iter()
        .any(|t| t.item.is_some() && t.columns.is_none());
    let mut columns = vec![("task".to_owned(), Column::Right)];
    let inputs = tasks.first().and_then(|task| task.columns.as_ref());
    let inputs = Vec::from_iter(
        inputs
            .into_iter()
            .flat_map(|it| it.keys())
            .take(INPUT_COLUMNS_MAX),
    );
    columns.extend(inputs.iter().map(|name| ((*name).clone(), Column::Cut)));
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
    let mut t = Table::with_columns(columns);
    for task in tasks {
        let mut row = vec![task.index.to_string()];
        let value = |name: &&String| task.columns.as_ref()?.get(*name)?.as_str();
        row.extend(
            inputs
                .iter()
                .map(|name| value(name).unwrap_or_default().to_owned()),
        );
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
            outcome_text(task),
        ]);
        if task.status == TaskState::Failed {
            t.row_wrapped(row);
        } else {
            t.row(row);
        }
    }
    t
}

/// Formats a task's result and message, or the reason why it has no result.
pub(super) fn outcome_text(task: &TaskView) -> String {
    // A result printed before a failure does not explain the failure.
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
            let notes = task.notes.unwrap_or_default();
            let summary = summarize_failure(Some(*reason), task.signal, message, notes);
            let code = task.exit_code.filter(|_| *reason == Reason::ExitCode);
            // Omit the exit code if the message consists of it already.
            let code = code.filter(|_| !notes.has(RunNote::ExitCodeOnly));
            let code = code.map_or(String::new(), |code| format!(" {}", exit_text(code)));
            format!("{reason}{code}: {}", text::expand_tabs(&summary))
        }
        (Some(reason), None) => reason.to_string(),
        (None, message) => message.clone().unwrap_or_default(),
    }
}

/// `{"a":1,"b":0.5}` as `a=1 b=0.5`.
pub fn compact(result: &Value) -> String {
    match result {
        Value::Object(fields) => {
            let pairs: Vec<String> = fields
                .iter()
                .map(|(k, v)| format!("{k}={}", short(v)))
                .collect();
            pairs.join(" ")
        }
        other => short(other),
    }
}

/// Formats a value, truncating the trailing digits of a long float with `…`.
fn short(value: &Value) -> String {
    if !value.is_f64() {
        return scalar(value);
    }
    let text = value.to_string();
    let (digits, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let first = digits.find(|c| ('1'..='9').contains(&c)).unwrap_or(0);
    let integer_len = digits.find('.').unwrap_or(digits.len());
    let end = FLOAT_CHARS_MIN.max(first + 4).max(integer_len + 2);
    match digits.get(..end).filter(|_| digits.len() > end) {
        Some(prefix) => format!("{prefix}…{exponent}"),
        None => text,
    }
}
