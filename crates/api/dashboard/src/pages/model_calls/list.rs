//! The list of model calls, of one work or of the selected namespace.

use askama::Template;
use prism_api::{ModelCallView, routes};

use super::{budget, call_url, cells, fetch_budget, work_url};
use crate::api::PageRequest;
use crate::ui::{Cell, Column, Facts, Filters, Layout, Table};
use crate::{PageContext, PageResult, format};

#[derive(Template)]
#[template(path = "model_calls/list.html")]
struct ListPage {
    totals: Facts,
    /// Names the nodes whose calls are missing.
    notice: Option<String>,
    calls: Table,
}

pub(super) async fn list(cx: PageContext) -> PageResult {
    let request = routes::ModelCallList.forward(&cx, &["work", "task", "turn", "model"]);
    let page = request.paged(&cx).call(&cx).await?;
    let budget = match cx.query("work") {
        Some(work) => fetch_budget(&cx, work).await?,
        None => None,
    };
    let mut layout = Layout::new("Model calls").live("");
    if let Some(budget) = &budget {
        layout = layout.crumb(budget::work_name(budget), budget::work_page(&cx, budget));
    }
    if let Some(turn) = cx.query("turn") {
        layout = layout.subtitle(format!("Turn {turn}"));
    }
    let body = ListPage {
        totals: budget.as_ref().map(budget::facts).unwrap_or_default(),
        notice: page
            .unavailable
            .or(page.notice)
            .as_deref()
            .map(format::capitalize),
        calls: table(&cx, &page.items, cx.query("work").is_none())
            .filters(Filters::new(&cx).search("model", "Exact model name"))
            .next(page.next),
    };
    layout.render(&cx, &body)
}

pub(super) fn table(cx: &PageContext, calls: &[ModelCallView], has_work_column: bool) -> Table {
    let mut columns = vec![
        Column::text("Model"),
        Column::text("Outcome"),
        Column::number("Input tokens").secondary(),
        Column::number("Output tokens").secondary(),
        Column::number("Cost"),
        Column::number("Duration").secondary(),
        Column::number("Started").secondary(),
    ];
    columns.extend(has_work_column.then(|| Column::text("Work").secondary()));
    let mut table = Table::new(cx, "Model calls", columns).empty("No model calls are recorded.");
    for call in calls {
        let mut row = vec![
            Cell::link(cells::model(call), call_url(cx, call)).note(origin(call)),
            Cell::badge(cells::badge(call)),
            cells::tokens(call, call.input_tokens),
            cells::tokens(call, call.output_tokens),
            cells::cost(call),
            Cell::text(cells::duration(call.latency_ms)),
            Cell::ago(cx, call.started),
        ];
        row.extend(has_work_column.then(|| work_link(cx, call)));
        table.row(&call.id, row);
    }
    table
}

/// The part of the work that made the call.
fn origin(call: &ModelCallView) -> String {
    let turn = call.turn.map(|number| format!("turn {number}"));
    turn.or(call.task.map(|index| format!("task {index}")))
        .unwrap_or_default()
}

pub(super) fn work_link(cx: &PageContext, call: &ModelCallView) -> Cell {
    let name = call.work_name.as_deref().unwrap_or(&call.work);
    match call.work_kind {
        Some(kind) => Cell::link(name, work_url(cx, kind, &call.work, &call.namespace)),
        None => Cell::text(name),
    }
}
