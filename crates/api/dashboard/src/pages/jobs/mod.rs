//! Pages and actions for jobs and their tasks.

mod files;
mod job;
mod list;
mod progress;
pub(super) mod remote;
mod task;
mod task_table;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{ApiRequest, JobView, Op, TaskCounts};

use crate::ui::{Badge, Cell, Tone};
use crate::{PageContext, PageError, PageResult, format};

pub(crate) fn routes() -> Router {
    let action = |op: Op| post(move |cx: PageContext| change_job(cx, op));
    let task_action = |op: Op| post(move |cx: PageContext| change_task(cx, op));
    Router::new()
        .route("/ui/jobs", get(list::show))
        .route("/ui/jobs/{id}", get(job::show))
        .route("/ui/jobs/{id}/results", get(files::download_results))
        .route("/ui/jobs/{id}/files", get(files::show))
        .route("/ui/jobs/{id}/file", get(files::download))
        .route("/ui/jobs/{id}/cancel", action(Op::JobCancel))
        .route("/ui/jobs/{id}/retry", action(Op::JobRetry))
        .route("/ui/jobs/{id}/pause", action(Op::JobPause))
        .route("/ui/jobs/{id}/resume", action(Op::JobResume))
        .route("/ui/jobs/{id}/delete", action(Op::JobRemove))
        .route("/ui/jobs/{id}/tasks/{index}", get(task::show))
        .route(
            "/ui/jobs/{id}/tasks/{index}/cancel",
            task_action(Op::JobCancel),
        )
        .route(
            "/ui/jobs/{id}/tasks/{index}/retry",
            task_action(Op::JobRetry),
        )
}

async fn change_job(cx: PageContext, op: Op) -> PageResult {
    let job: JobView = ApiRequest::new(op)
        .at(cx.param("id"))
        .returning()
        .call(&cx)
        .await?;
    cx.redirect(&match op {
        Op::JobRemove => cx.url("/ui/jobs"),
        _ => job_url(&cx, &job, ""),
    })
}

async fn change_task(cx: PageContext, op: Op) -> PageResult {
    let index = task_index(&cx)?;
    let job: JobView = ApiRequest::new(op)
        .at(cx.param("id"))
        .query("indexes", index)
        .returning()
        .call(&cx)
        .await?;
    cx.redirect(&task_url(&cx, &job, index))
}

fn task_index(cx: &PageContext) -> Result<u32, PageError> {
    let text = cx.param("index");
    text.parse()
        .map_err(|_| PageError::not_found(format!("{text:?} is not a task number")))
}

fn job_url(cx: &PageContext, job: &JobView, suffix: &str) -> String {
    cx.url(&format!("/ui/jobs/{}{suffix}", job.id))
}

fn task_url(cx: &PageContext, job: &JobView, index: u32) -> String {
    job_url(cx, job, &format!("/tasks/{index}"))
}

/// The job's page with a filter on its task table.
fn tasks_url(cx: &PageContext, job: &JobView, filter: &[(&str, &str)]) -> String {
    cx.url_with(&format!("/ui/jobs/{}", job.id), filter) + "#tasks"
}

fn state_badge(job: &JobView) -> Badge {
    match job.paused && !job.status.is_final() {
        true => Badge::state("PAUSED"),
        false => Badge::state(job.status),
    }
}

pub(super) fn progress_cell(counts: &TaskCounts) -> Cell {
    let parts = [
        (Tone::Good, counts.completed),
        (Tone::Bad, counts.failed),
        (Tone::Muted, counts.cancelled),
        (Tone::Active, counts.running),
    ];
    let label = format!(
        "{} / {}",
        format::count(counts.completed),
        format::count(counts.total)
    );
    Cell::progress(&parts, counts.total, label)
}

fn failures_cell(failed: u64, href: String) -> Cell {
    match failed {
        0 => Cell::empty(),
        _ => Cell::count(failed).tone(Tone::Bad).href(href),
    }
}

/// The colour of the count on a filter tab. Only failures are highlighted.
fn count_tone(state: &str, count: u64) -> Tone {
    match (state, count) {
        ("FAILED" | "PARTIALLY_COMPLETED", 1..) => Tone::of_state(state),
        _ => Tone::Muted,
    }
}

fn run_time(cx: &PageContext, job: &JobView) -> Option<String> {
    let end = job.finished.unwrap_or(cx.now());
    Some(format::duration(end.0.saturating_sub(job.started?.0)))
}

/// Truncates text to `max` bytes and appends an ellipsis if it was longer.
pub(super) fn shorten(text: &str, max: usize) -> String {
    match text.len() > max {
        true => format!("{}…", &text[..text.floor_char_boundary(max)]),
        false => text.to_owned(),
    }
}
