//! Dashboard pages that list, show and cancel the runs of pipelines.

mod graph;
mod show;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{Page, PipelineView, routes};
use prism_types::{JobState, StageState};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Filters, Layout, Table, Tone};
use crate::{PageContext, PageResult, format};

const RUN_STATES: [JobState; 4] = [
    JobState::Running,
    JobState::Completed,
    JobState::Failed,
    JobState::Cancelled,
];

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/pipelines", get(list))
        .route("/ui/pipelines/{id}", get(show::show))
        .route("/ui/pipelines/{id}/cancel", post(cancel))
}

async fn list(cx: PageContext) -> PageResult {
    let page: Page<PipelineView> = routes::PipelineList
        .forward(&cx, &["search", "name", "state"])
        .paged(&cx)
        .call(&cx)
        .await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("Namespace").secondary(),
        Column::text("State"),
        Column::text("Stages"),
        Column::text("Commit").secondary(),
        Column::number("Duration").secondary(),
        Column::number("Submitted"),
    ];
    let filters = Filters::new(&cx)
        .search("search", "Name or ID")
        .linked("name", "Exact name")
        .select("state", "State", RUN_STATES);
    let mut table = Table::new(&cx, "Pipeline runs", columns)
        .filters(filters)
        .empty("No pipeline runs found. Start one with prismctl pipeline submit.")
        .next(page.next);
    for run in &page.items {
        let row = vec![
            Cell::link(&run.name, run_url(&cx, run, "")),
            Cell::text(&run.namespace),
            Cell::state(run.status),
            progress(run),
            commit(run, 8),
            Cell::text(duration(&cx, run)),
            Cell::ago(&cx, run.created),
        ];
        table.row(run.id, row);
    }
    Layout::new("Pipelines").live("jobs").render(&cx, &table)
}

async fn cancel(cx: PageContext) -> PageResult {
    let run: PipelineView = routes::PipelineCancel.at(cx.param("id")).call(&cx).await?;
    cx.redirect(&run_url(&cx, &run, ""))
}

fn run_url(cx: &PageContext, run: &PipelineView, suffix: &str) -> String {
    cx.url(&format!("/ui/pipelines/{}{suffix}", run.id))
}

fn progress(run: &PipelineView) -> Cell {
    let count = |state| run.stages.iter().filter(|it| it.status == state).count() as u64;
    let (cached, total) = (count(StageState::Cached), run.stages.len() as u64);
    let succeeded = cached + count(StageState::Completed);
    let parts = [
        (Tone::Good, succeeded),
        (Tone::Bad, count(StageState::Failed)),
        (Tone::Active, count(StageState::Running)),
    ];
    Cell::progress(&parts, total, format!("{succeeded} / {total}"))
        .note(count_note(cached, "cached"))
}

/// `2 cached`, or nothing for a count of zero.
fn count_note(count: u64, word: &str) -> String {
    match count {
        0 => String::new(),
        _ => format!("{} {word}", format::count(count)),
    }
}

fn commit(run: &PipelineView, digits: usize) -> Cell {
    run.git.as_ref().map_or_else(Cell::empty, |git| {
        let note = if git.dirty {
            "with uncommitted changes"
        } else {
            ""
        };
        Cell::code(format!("{:.digits$}", git.commit)).note(note)
    })
}

fn duration(cx: &PageContext, run: &PipelineView) -> String {
    let end = run.finished.unwrap_or(cx.now());
    format::duration(end.0.saturating_sub(run.created.0))
}
