//! The page of one task: its log, result, files and earlier attempts.

use askama::Template;
use prism_api::{AttemptView, JobView, NodeView, Op, TaskView, routes};
use prism_types::{NodeState, RunNote, RunNotes, TaskState, signal_text};

use super::{files, job_url, shorten, task_index, task_table};
use crate::api::PageRequest;
use crate::pages::logs::{self, LogSource};
use crate::ui::{Action, Badge, Cell, Column, Explain, Facts, Layout, Table};
use crate::{PageContext, PageError, PageResult, format};

const TEXT_SHOWN: usize = 16 << 10;

#[derive(Template)]
#[template(path = "jobs/task.html")]
struct TaskPage {
    explain: Explain,
    node_warning: Option<String>,
    facts: Facts,
    attempt: Option<u32>,
    latest_url: String,
    expects_output: bool,
    log: String,
    input: String,
    result: String,
    files: Option<Table>,
    attempts: Option<Table>,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let index = task_index(&cx)?;
    let attempt = cx
        .query("attempt")
        .map(str::parse::<u32>)
        .transpose()
        .map_err(|_| PageError::invalid("the attempt must be a number"))?;
    let job: JobView = match routes::JobGet.at(cx.param("id")).call(&cx).await {
        Ok(job) => job,
        Err(error) => return super::job::missing(&cx, error),
    };
    let id = job.id.to_string();
    let request = routes::JobTasks
        .at(&id)
        .query("from", index)
        .query("limit", 1);
    let Some(listed) = task_table::fetch(&cx, request).await?.items.pop() else {
        return Err(PageError::not_found(format!(
            "job {} has no task {index}",
            job.name
        )));
    };
    let task = &listed.view;
    let subject = format!(
        "{id}.{}",
        task.name.clone().unwrap_or_else(|| index.to_string())
    );
    let explain = Explain::fetch(&cx, &subject).await?;
    let node: Option<NodeView> = match (&task.node, task.status) {
        (Some(name), TaskState::Assigned | TaskState::Running) => {
            routes::NodeGet.at(name).optional(&cx).await?
        }
        _ => None,
    };
    let files = match files::has_outputs(&job) && task.status.is_final() {
        true => Some(files::task_files_table(&cx, &job, index).await?),
        false => None,
    };
    let page = TaskPage {
        explain,
        node_warning: node.as_ref().and_then(|node| node_warning(&cx, node)),
        facts: facts(&cx, task, node.as_ref()),
        attempt,
        latest_url: cx.here(&[("attempt", "")]),
        expects_output: attempt.is_none() && !task.status.is_final(),
        log: log(&cx, &id, task, attempt)?,
        input: shorten(&listed.input, TEXT_SHOWN),
        result: shorten(&listed.result, TEXT_SHOWN),
        files,
        attempts: task
            .earlier_attempts
            .as_ref()
            .map(|attempts| attempt_table(&cx, attempts)),
    };
    layout(&cx, &job, task).render(&cx, &page)
}

/// The log viewer, which opens on standard error after a failure that wrote there.
pub(super) fn log(
    cx: &PageContext,
    job: &str,
    task: &TaskView,
    attempt: Option<u32>,
) -> Result<String, PageError> {
    let has_failed = matches!(task.status, TaskState::Failed | TaskState::Retrying);
    let is_silent = task.notes == Some(RunNotes::from(RunNote::ExitCodeOnly));
    let source = LogSource::Task {
        job,
        index: task.index,
        attempt,
    };
    logs::viewer(cx, &source, attempt.is_some() || (has_failed && !is_silent))
}

fn layout(cx: &PageContext, job: &JobView, task: &TaskView) -> Layout {
    let index = task.index;
    let url = |action: &str| job_url(cx, job, &format!("/tasks/{index}/{action}"));
    let can_retry = matches!(task.status, TaskState::Failed | TaskState::Cancelled);
    Layout::new(format!("Task {index}"))
        .crumb(&job.name, job_url(cx, job, ""))
        .subtitle(task.name.as_deref().unwrap_or_default())
        .badge(Badge::state(task.status))
        .action(
            Action::new(cx, Op::JobRetry, "Retry", url("retry"))
                .within(cx, &job.namespace)
                .when(can_retry),
        )
        .action(
            Action::new(cx, Op::JobCancel, "Cancel", url("cancel"))
                .within(cx, &job.namespace)
                .when(!task.status.is_final())
                .confirm(format!("Cancel task {index} of {}?", job.name)),
        )
        .asset("css/jobs.css")
        .live("jobs nodes")
}

fn node_warning(cx: &PageContext, node: &NodeView) -> Option<String> {
    let heartbeat = node
        .last_heartbeat
        .map(|at| format!(" Its last heartbeat was {}.", cx.ago(at)))
        .unwrap_or_default();
    let state = match node.state {
        NodeState::Healthy if node.connected.is_some() => return None,
        NodeState::Healthy => "not connected".to_owned(),
        state => state.as_str().to_lowercase(),
    };
    Some(format!(
        "Node {} is {state}, so this task's state may be out of date.{heartbeat}",
        node.name
    ))
}

fn facts(cx: &PageContext, task: &TaskView, node: Option<&NodeView>) -> Facts {
    let link = task
        .node
        .as_ref()
        .map(|name| Cell::link(name, cx.url(&format!("/ui/nodes/{name}"))).checked(cx));
    let known = [
        (
            "Last heartbeat",
            node.and_then(|node| node.last_heartbeat)
                .map(|at| cx.ago(at)),
        ),
        (
            "Attempt",
            (task.attempt > 0).then(|| task.attempt.to_string()),
        ),
        ("Runner", task.runner.clone()),
        (
            "Started",
            task.started.filter(|at| at.0 > 0).map(|at| cx.time(at)),
        ),
        ("Next retry", task.retry_at.map(|at| cx.ago(at))),
        ("Run time", task.wall_ms.map(format::duration)),
        (
            "CPU time",
            task.cpu_us.map(|us| format::duration(us / 1000)),
        ),
        (
            "Peak memory",
            task.memory_peak
                .filter(|bytes| *bytes > 0)
                .map(format::bytes),
        ),
        ("Exit code", task.exit_code.map(|code| code.to_string())),
        ("Signal", task.signal.map(signal_text)),
    ];
    let facts = Facts::new().cell("Node", link.unwrap_or_else(Cell::empty));
    known.into_iter().fold(facts, |facts, (label, value)| {
        facts.text(label, value.unwrap_or_default())
    })
}

fn attempt_table(cx: &PageContext, attempts: &[AttemptView]) -> Table {
    let columns = vec![
        Column::text("Log"),
        Column::text("Node").secondary(),
        Column::text("Ended").secondary(),
        Column::wide("Cause"),
    ];
    let mut table = Table::new(cx, "Earlier attempts", columns);
    for (row, attempt) in attempts.iter().enumerate().rev() {
        let number = attempt.attempt.to_string();
        let cells = vec![
            Cell::link(
                format!("Attempt {number}"),
                cx.here(&[("attempt", number.as_str())]),
            ),
            Cell::text(&attempt.node),
            Cell::time(cx, attempt.ended),
            Cell::text(&attempt.message),
        ];
        table.row(row, cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn a_task_on_a_disconnected_node_shows_the_age_of_its_state() {
        let (cx, mut node) = (PageContext::for_test("/ui/jobs"), NodeView::sample());
        assert_eq!(node_warning(&cx, &node), None);
        node.connected = None;
        assert!(node_warning(&cx, &node).unwrap().contains("last heartbeat"));
    }
}
