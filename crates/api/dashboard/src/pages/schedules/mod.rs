//! The list of schedules, and their actions.

mod show;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{ApiRequest, Op, Page, ScheduleRunView, ScheduleView, routes};
use prism_types::ScheduleOutcome;

use super::workloads::cells;
use crate::api::PageRequest;
use crate::ui::{Badge, Cell, Column, Filters, Layout, Table, Tone};
use crate::urls::segment;
use crate::{PageContext, PageError, PageResult};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/schedules", get(list))
        .route("/ui/schedules/{name}", get(show::show))
        .route("/ui/schedules/{name}/{action}", post(change))
}

fn schedule_url(cx: &PageContext, schedule: &ScheduleView, suffix: &str) -> String {
    cx.url_in(
        &format!("/ui/schedules/{}{suffix}", schedule.name),
        &schedule.namespace,
    )
}

fn state(schedule: &ScheduleView) -> Badge {
    match schedule.paused {
        true => Badge::state("PAUSED"),
        false => Badge::new("Active", Tone::Good),
    }
}

/// The state of a run's job, or the reason that there is no job.
fn run_result(cx: &PageContext, run: &ScheduleRunView) -> Cell {
    if let Some((job, status)) = run.job.zip(run.status) {
        return Cell::state(status).href(cx.url(&format!("/ui/jobs/{job}")));
    }
    Cell::badge(match run.outcome {
        ScheduleOutcome::Started => Badge::new("Job removed", Tone::Muted),
        ScheduleOutcome::Skipped => Badge::new("Skipped", Tone::Muted),
        ScheduleOutcome::Missed => Badge::new("Missed", Tone::Warning),
        ScheduleOutcome::Refused => Badge::new("Refused", Tone::Bad),
    })
}

async fn list(cx: PageContext) -> PageResult {
    let page: Page<ScheduleView> = routes::ScheduleList
        .forward(&cx, &["search", "label"])
        .paged(&cx)
        .call(&cx)
        .await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Cron").secondary(),
        Column::number("Next run"),
        Column::text("Last run"),
        Column::text("Namespace").secondary(),
        Column::wide("Warning").secondary(),
    ];
    let mut table = Table::new(&cx, "Schedules", columns)
        .filters(
            Filters::new(&cx)
                .search("search", "Name or ID")
                .search("label", "Label (key=value)"),
        )
        .empty("No schedules found. Submit a job file with a schedule to create one.")
        .next(page.next);
    for schedule in &page.items {
        let last = schedule.runs.first();
        let row = vec![
            Cell::link(&schedule.name, schedule_url(&cx, schedule, "")),
            Cell::badge(state(schedule)),
            Cell::code(&schedule.cron).note(&schedule.time_zone),
            Cell::ago(&cx, schedule.next_run),
            last.map_or_else(Cell::empty, |run| {
                run_result(&cx, run).note(cx.ago(run.due))
            }),
            Cell::text(&schedule.namespace),
            cells::message(schedule.warning.as_deref()),
        ];
        table.row(schedule.id, row);
    }
    Layout::new("Schedules")
        .live("schedules jobs")
        .render(&cx, &table)
}

async fn change(cx: PageContext) -> PageResult {
    let name = cx.param("name");
    let page = format!("/ui/schedules/{}", segment(name));
    let (op, next) = match cx.param("action") {
        "pause" => (Op::SchedulePause, page.as_str()),
        "resume" => (Op::ScheduleResume, page.as_str()),
        "run" => (Op::ScheduleRun, page.as_str()),
        "delete" => (Op::ScheduleRemove, "/ui/schedules"),
        _ => return Err(PageError::not_found("Schedules have no such action.")),
    };
    ApiRequest::new(op).at(name).open(&cx).await?;
    cx.redirect(&cx.url(next))
}
