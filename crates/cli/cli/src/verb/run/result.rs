//! Prints the result of a finished run.

use prism_api::{JobView, TaskView, routes};
use prism_client::LogsQuery;
use prism_diagnostics::error_summary::reports_saving;
use prism_spec::{IsolationSpec, Submission};
use prism_types::{RunNote, TaskState};
use serde_json::Value;

use super::passthrough;
use crate::dirs;
use crate::environment::print_failure_hints;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, doc, human};
use crate::server::{Server, typed};
use crate::verb::{job, sweep};

/// Maximum number of task rows. Larger jobs show only their failed tasks.
const ROWS_MAX: u32 = 200;
/// Number of trailing output bytes searched for a task's last line.
const TAIL_BYTES: usize = 64 << 10;

/// Prints the result of a job or sweep, and returns the exit status.
pub async fn show(
    server: &Server,
    sent: (&Submission, &Origin),
    id: &str,
    out: &CliOutput,
) -> CliResult {
    let exit = print(server, sent, id, out).await?;
    match sent.0.spec.has_outputs() {
        true => {
            job::files::download_run_outputs(
                server,
                &sent.0.spec,
                id,
                exit,
                job::files::NoFiles::Fails,
                out,
            )
            .await
        }
        false => Ok(exit),
    }
}

/// Whether a closed pipe lost the result of a run that ended with `exit`. Warns if so.
pub fn note_if_unread(exit: Exit, out: &CliOutput) -> bool {
    let is_unread =
        matches!(exit, Exit::Ok | Exit::Partial) && crate::broken_pipe::lost_all_output();
    if is_unread {
        out.note(
            "the output pipe is closed; the result is saved, so repeat the command to print it",
        );
    }
    is_unread
}

async fn print(
    server: &Server,
    (submission, origin): (&Submission, &Origin),
    id: &str,
    out: &CliOutput,
) -> CliResult {
    if submission.spec.sweep().is_some() {
        let (view, response) = server.fetch(routes::SweepGet.at(id)).await?;
        match out.format {
            Format::Ndjson => print_ndjson(server, id, out).await?,
            _ => sweep::print_sweep(&response, out)?,
        }
        print_failure_hints(server, id, &submission.spec, origin, out).await;
        if view.counts.failed > 0 {
            out.note("repeat the command to retry only the failures, with different resources or aggregate if needed; --new starts a new run");
        }
        return Ok(sweep::exit_status(&view));
    }
    let (view, response) = server.fetch(routes::JobGet.at(id)).await?;
    match out.format {
        // The task's output has already been streamed.
        Format::Table if passthrough::applies(&submission.spec.work, origin, out) => {
            let lost = passthrough::report_outcome(server, id, out).await?;
            note_discarded_files(lost, submission, out);
        }
        Format::Ndjson => print_ndjson(server, id, out).await?,
        Format::Csv => {
            job::csv(id, None, false, server, out).await?;
        }
        Format::Json | Format::Yaml => job::print_job(&response, out)?,
        Format::Table => {
            let lost = tasks(server, id, &view, out).await?;
            note_discarded_files(lost, submission, out);
            job::print_job(&response, out)?;
        }
    }
    if view.counts.failed > 0 {
        print_failure_hints(server, id, &submission.spec, origin, out).await;
    }
    Ok(job::exit_status(view.status))
}

fn note_discarded_files(lost: bool, submission: &Submission, out: &CliOutput) {
    let keeps_files =
        submission.spec.writable_volumes().next().is_some() || submission.spec.has_outputs();
    if lost && !keeps_files {
        let place = match submission.spec.isolation {
            IsolationSpec::Sandbox | IsolationSpec::MicroVm => "",
            IsolationSpec::None => " in their working or home directory",
        };
        out.note(&format!("files that tasks write{place} are deleted when they finish: print the data, list the files in `outputs`, or mount a directory with `volumes` (--volume out)"));
    }
}

async fn print_ndjson(server: &Server, id: &str, out: &CliOutput) -> Result<(), Failure> {
    let mut lines = server.client().job_results(id, None, false).await?;
    let mut gaps = job::MissingResults::default();
    while let Some(line) = lines.next_raw().await? {
        gaps.record(&job::parse_line(&line)?);
        out.print(&doc::raw_json_line(&String::from_utf8_lossy(&line)))?;
    }
    gaps.report(id, out);
    Ok(())
}

/// Fetches a job's first tasks, optionally filtered by state, each with its result or last output line.
pub async fn first_tasks(
    server: &Server,
    id: &str,
    state: Option<&str>,
) -> Result<Vec<TaskView>, Failure> {
    let mut lines = server.client().job_results(id, state, false).await?;
    let mut tasks: Vec<TaskView> = Vec::new();
    while tasks.len() < ROWS_MAX as usize
        && let Some(line) = lines.next_raw().await?
    {
        tasks.push(typed(&job::parse_line(&line)?)?);
    }
    add_last_lines(server, id, &mut tasks).await;
    Ok(tasks)
}

/// Uses the last output line as the result of each completed task that has none.
pub async fn add_last_lines(server: &Server, id: &str, tasks: &mut [TaskView]) {
    use futures::StreamExt;
    const CONCURRENCY: usize = 32;
    const EXPLAINED: [RunNote; 4] = [
        RunNote::NoResult,
        RunNote::EarlierResult,
        RunNote::ResultTooLarge,
        RunNote::OutputUnreadable,
    ];
    let lacking = tasks.iter_mut().filter(|t| {
        t.result.is_none()
            && t.status == TaskState::Completed
            && !t.notes.unwrap_or_default().has_any(&EXPLAINED)
    });
    // Group by node, so that an unreachable node delays only its own tasks.
    let mut by_node = std::collections::BTreeMap::<_, Vec<_>>::new();
    for task in lacking {
        by_node.entry(task.node.clone()).or_default().push(task);
    }
    let nodes = futures::stream::iter(by_node.into_values());
    nodes
        .for_each_concurrent(CONCURRENCY, |tasks| add_lines_of_node(server, id, tasks))
        .await;
}

async fn add_lines_of_node(server: &Server, id: &str, mut tasks: Vec<&mut TaskView>) {
    let messages: Vec<_> = tasks.iter().map(|task| task.message.clone()).collect();
    // This placeholder remains if the node is unreachable or the caller times out.
    for task in &mut tasks {
        let node = task.node.as_deref().unwrap_or("its node");
        task.message
            .get_or_insert_with(|| format!("no output received from {node}"));
    }
    for (task, message) in tasks.into_iter().zip(messages) {
        match last_line(server, id, task.index).await {
            Ok(line) => (task.result, task.message) = (line.map(Value::String), message),
            Err(e) => {
                task.message =
                    message.or(Some(format!("its output cannot be read: {}", e.message())));
                if e.reason() == Some(prism_types::Reason::Lost) {
                    return;
                }
            }
        }
    }
}

/// Prints the task table. Returns whether the tasks' work appears to have been in discarded files.
async fn tasks(server: &Server, id: &str, job: &JobView, out: &CliOutput) -> Result<bool, Failure> {
    let total = job.counts.total;
    let all = total <= u64::from(ROWS_MAX);
    let state = (!all).then_some(TaskState::Failed.as_str());
    let tasks = first_tasks(server, id, state).await?;
    if !tasks.is_empty() {
        out.table(&job::task_table(&tasks))?;
        out.print("\n")?;
    }
    let has_text = tasks
        .iter()
        .any(|t| matches!(t.result, Some(Value::String(_))));
    let is_list = total > 1 || job.kind == prism_api::JobKind::Map;
    if all && is_list && has_text && !out.terminal {
        out.note(&format!(
            "the table shows each task's last line; for the full output: prismctl job logs {id} --all (add --stderr for errors)",
        ));
    }
    if !all {
        let shown = human::plural(tasks.len() as u64, "failed task");
        out.note(&format!(
            "of {}, {shown} shown; -o ndjson prints every result, and `prismctl job logs {id} --all` prints all output",
            human::plural(total, "task")
        ));
    }
    Ok(seem_to_write_files(&tasks))
}

/// Whether the tasks appear to have written their results to files. Silence is weak evidence, so it
/// counts only the first time.
pub fn seem_to_write_files(tasks: &[TaskView]) -> bool {
    // A task that completes without any output has probably written files.
    let silent = |task: &TaskView| {
        task.status == TaskState::Completed && task.result.is_none() && task.message.is_none()
    };
    let silent = !tasks.is_empty() && tasks.iter().all(silent);
    tasks.iter().any(mentions_saving) || silent && dirs::first_time("files-of-tasks")
}

/// Whether a task's last line says that it wrote a file.
fn mentions_saving(task: &TaskView) -> bool {
    matches!(&task.result, Some(Value::String(line)) if reports_saving(line))
}

/// Fetches the last output line of a task without a JSON result. Missing output does not fail the run.
async fn last_line(server: &Server, id: &str, index: u32) -> Result<Option<String>, Failure> {
    let query = LogsQuery {
        task: Some(index),
        ..LogsQuery::default()
    };
    let mut stream = server.client().job_logs(id, &query).await?;
    let mut bytes = Vec::new();
    while let Some(data) = stream.next().await? {
        bytes.extend_from_slice(&data);
        if bytes.len() > 4 * TAIL_BYTES {
            bytes.drain(..bytes.len() - TAIL_BYTES);
        }
    }
    Ok(last_text_line(&bytes))
}

/// The last non-blank line of the output, or `(binary)` if it is not text.
fn last_text_line(output: &[u8]) -> Option<String> {
    let mut lines = output.split(|b| *b == b'\n').rev();
    let line = lines.find(|line| !line.trim_ascii().is_empty())?;
    Some(match std::str::from_utf8(line) {
        Ok(line) if !output.contains(&0) => line.chars().take(500).collect(),
        _ => "(binary)".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::last_text_line;

    #[test]
    fn the_last_line_is_shown_unless_it_is_binary() {
        let shown = |output: &[u8]| last_text_line(output);
        assert_eq!(shown(b"one\ntwo\r\n\n").as_deref(), Some("two\r"));
        assert_eq!(shown(b"\x1f\x8b\x08\0\0\nab").as_deref(), Some("(binary)"));
        assert_eq!(shown(b"caf\xe9").as_deref(), Some("(binary)"));
        assert_eq!(shown(b" \n"), None);
    }
}
