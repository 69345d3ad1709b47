//! The page of one job.

use askama::Template;
use axum::http::StatusCode;
use prism_api::{JobKind, JobView, Op, routes};

use super::progress::ProgressSection;
use super::{files, job_url, progress_cell, run_time, shorten, state_badge, task, task_table};
use crate::api::PageRequest;
use crate::pages::model_calls::ModelSection;
use crate::ui::{Action, Cell, Explain, Facts, Layout, Table};
use crate::{PageContext, PageError, PageResult, format};

const SPEC_SHOWN: usize = 8 << 10;

#[derive(Template)]
#[template(path = "jobs/job.html")]
struct JobPage {
    explain: Explain,
    facts: Facts,
    models: ModelSection,
    progress: String,
    log: String,
    is_active: bool,
    tasks: Table,
    narrowed: String,
    all_url: String,
    results_url: String,
    spec: String,
}

#[derive(Template)]
#[template(path = "jobs/summary.html")]
struct JobSummary {
    explain: Explain,
    facts: Facts,
    unavailable: String,
}

#[derive(Template)]
#[template(path = "jobs/missing.html")]
struct MissingJob {
    message: String,
    events_url: String,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let job = match routes::JobGet.at(cx.param("id")).call(&cx).await {
        Ok(job) => job,
        Err(error) => return missing(&cx, error),
    };
    // Only the status of a job on another cluster is stored here.
    let unavailable = match &job.remote {
        Some(remote) if remote.unknown_since.is_some() => {
            format!(
                "Tasks and logs are on cluster {}, which does not answer.",
                remote.cluster
            )
        }
        remote => match with_tasks(&cx, &job).await {
            Err(error) if remote.is_some() && error.status != StatusCode::BAD_REQUEST => {
                error.message
            }
            page => return page,
        },
    };
    let page = JobSummary {
        explain: Explain::fetch(&cx, &job.id.to_string()).await?,
        facts: facts(&cx, &job),
        unavailable,
    };
    layout(&cx, &job).render(&cx, &page)
}

async fn with_tasks(cx: &PageContext, job: &JobView) -> PageResult {
    let id = job.id.to_string();
    let explain = Explain::fetch(cx, &id).await?;
    let request = routes::JobTasks
        .at(&id)
        .forward(cx, &["state", "node", "from"])
        .paged(cx);
    let tasks = task_table::fetch(cx, request).await?;
    let (progress, log) = match (job.counts.total, tasks.items.first()) {
        (1, Some(only)) => (String::new(), task::log(cx, &id, &only.view, None)?),
        _ => {
            let progress = routes::JobProgress.at(&id).call(cx).await?;
            (
                ProgressSection::new(cx, job, &progress).render()?,
                String::new(),
            )
        }
    };
    let narrowed = [("node", "on node"), ("from", "from task")]
        .into_iter()
        .filter_map(|(name, words)| Some(format!("{words} {}", cx.query(name)?)));
    let page = JobPage {
        explain,
        facts: facts(cx, job),
        models: ModelSection::fetch(cx, &id).await,
        progress,
        log,
        is_active: !job.status.is_final(),
        tasks: task_table::table(cx, job, tasks),
        narrowed: format::join(narrowed),
        all_url: job_url(cx, job, ""),
        results_url: job_url(cx, job, "/results"),
        spec: job
            .spec
            .as_ref()
            .map(|spec| shorten(&format!("{spec:#}"), SPEC_SHOWN))
            .unwrap_or_default(),
    };
    layout(cx, job).render(cx, &page)
}

/// Shows the API's account of a removed job, with a link to its events. Other errors pass through.
pub(super) fn missing(cx: &PageContext, error: PageError) -> PageResult {
    let id = cx.param("id");
    let is_gone = [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&error.status);
    if !is_gone || id.parse::<prism_types::JobId>().is_err() {
        return Err(error);
    }
    let page = MissingJob {
        message: error.message,
        events_url: cx.url_with("/ui/events", &[("subject", id)]),
    };
    Layout::new("Job not found")
        .status(error.status)
        .render(cx, &page)
}

fn layout(cx: &PageContext, job: &JobView) -> Layout {
    let id = job.id.to_string();
    let action = |op: Op, label: &str, suffix: &str| {
        Action::new(cx, op, label, job_url(cx, job, suffix)).within(cx, &job.namespace)
    };
    let is_active = !job.status.is_final();
    let mut layout = Layout::new(&job.name)
        .badge(state_badge(job))
        .subtitle(&job.task);
    if job.kind == JobKind::Sweep {
        layout = layout.link("Charts", cx.url(&format!("/ui/sweeps/{id}")));
    }
    if files::has_outputs(job) {
        layout = layout.link("Files", job_url(cx, job, "/files"));
    }
    layout
        .link(
            "History",
            cx.url_with("/ui/events", &[("subject", id.as_str())]),
        )
        .action(
            action(Op::JobRetry, "Retry failed", "/retry")
                .when(job.counts.failed + job.counts.cancelled > 0),
        )
        .action(action(Op::JobPause, "Pause", "/pause").when(is_active && !job.paused))
        .action(action(Op::JobResume, "Resume", "/resume").when(is_active && job.paused))
        .action(
            action(Op::JobCancel, "Cancel", "/cancel")
                .when(is_active)
                .confirm(format!("Cancel {} and stop its running tasks?", job.name)),
        )
        .action(
            action(Op::JobRemove, "Delete", "/delete")
                .with_impact(cx, job.id)
                .when(!is_active)
                .confirm(format!("Delete {} with its results and logs?", job.name)),
        )
        .asset("css/jobs.css")
        .live("jobs nodes")
}

fn facts(cx: &PageContext, job: &JobView) -> Facts {
    super::remote::facts(cx, job.remote.as_ref())
        .cell("Completed tasks", progress_cell(&job.counts))
        .cell("Submitted", Cell::time(cx, job.created))
        .text(
            "Finished",
            job.finished.map(|at| cx.time(at)).unwrap_or_default(),
        )
        .text("Run time", run_time(cx, job).unwrap_or_default())
        .text("Namespace", &job.namespace)
        .text(
            "Emulated on",
            format::join(job.emulating_nodes.iter().flatten()),
        )
        .text("Owner", job.owner.as_deref().unwrap_or_default())
        .text("Group", job.group.as_deref().unwrap_or_default())
        .text("After", job.after.join(", "))
        .text(
            "Labels",
            format::join(
                job.labels
                    .iter()
                    .map(|(key, value)| format!("{key}={value}")),
            ),
        )
        .cell("ID", Cell::code(job.id))
}
