//! The list of workloads.

use prism_api::{AppView, Page, WorkloadState, WorkloadView, routes};

use super::{cells, workload_url};
use crate::api::PageRequest;
use crate::pages::deploy;
use crate::ui::{Cell, Column, Filters, Layout, Table};
use crate::{PageContext, PageResult};

pub(super) async fn list(cx: PageContext) -> PageResult {
    let request = routes::WorkloadList.forward(&cx, &["search", "name", "state", "label"]);
    let page: Page<WorkloadView> = request.paged(&cx).call(&cx).await?;
    let mut layout = Layout::new("Workloads").live("workloads");
    if deploy::can_deploy(&cx) {
        layout = layout.link("Deploy from Git", cx.url(deploy::FORM));
    }
    layout.render(&cx, &table(&cx, page))
}

/// An app's workloads other than the main one, if it has any.
pub(super) fn members(cx: &PageContext, app: &AppView) -> Option<Table> {
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Ready"),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(cx, "Workers and servers", columns);
    for workload in app.workloads.iter().filter(|it| it.name != app.name) {
        let row = vec![
            Cell::link(&workload.name, workload_url(cx, workload, "")),
            Cell::badge(cells::state(workload)),
            cells::readiness(workload),
            cells::problem(workload),
        ];
        table.row(workload.id, row);
    }
    (app.workloads.len() > 1).then_some(table)
}

pub(super) fn table(cx: &PageContext, page: Page<WorkloadView>) -> Table {
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Ready"),
        Column::number("Revision").secondary(),
        Column::text("Kind").secondary(),
        Column::text("Namespace").secondary(),
        Column::number("Updated").secondary(),
        Column::wide("Message").secondary(),
    ];
    let filters = Filters::new(cx)
        .search("search", "Name or ID")
        .linked("name", "Exact name")
        .search("label", "Label (key=value)")
        .select("state", "State", WorkloadState::ALL);
    let mut table = Table::new(cx, "Workloads", columns)
        .filters(filters)
        .empty("No workloads found. Deploy an app from Git, or submit a workload file.")
        .next(page.next);
    for workload in &page.items {
        let row = vec![
            Cell::link(&workload.name, workload_url(cx, workload, "")),
            Cell::badge(cells::state(workload)),
            cells::readiness(workload),
            Cell::text(workload.revision),
            match workload.emulated {
                Some(true) => Cell::text(&workload.kind).note("emulated"),
                _ => Cell::text(&workload.kind),
            },
            Cell::text(&workload.namespace),
            Cell::ago(cx, workload.updated),
            cells::problem(workload),
        ];
        table.row(workload.id, row);
    }
    table
}
