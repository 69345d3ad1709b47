//! Dashboard pages that list, redeploy and delete stacks. A stack is the set of services from one Compose file.

mod show;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{Page, StackApplied, StackView, routes};

use super::impact::{ACCEPT, ask_consent};
use super::logs::{LogSource, viewer};
use super::workloads::{cells, finish_change};
use crate::api::PageRequest;
use crate::ui::{Cell, Column, Filters, Layout, Table, Tone};
use crate::{FormData, PageContext, PageResult};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/stacks", get(list))
        .route("/ui/stacks/{name}", get(show::show))
        .route("/ui/stacks/{name}/logs", get(logs))
        .route("/ui/stacks/{name}/redeploy", post(redeploy))
        .route("/ui/stacks/{name}/delete", post(delete))
}

fn stack_url(cx: &PageContext, stack: &StackView, suffix: &str) -> String {
    cx.url_in(
        &format!("/ui/stacks/{}{suffix}", stack.name),
        &stack.namespace,
    )
}

fn readiness(stack: &StackView) -> Cell {
    let (ready, total) = (u64::from(stack.services_ready), stack.services.len() as u64);
    Cell::progress(&[(Tone::Good, ready)], total, format!("{ready} / {total}"))
}

async fn logs(cx: PageContext) -> PageResult {
    let stack = routes::StackGet.at(cx.param("name")).call(&cx).await?;
    Layout::new("Logs")
        .crumb(&stack.name, stack_url(&cx, &stack, ""))
        .render(
            &cx,
            &viewer(&cx, &LogSource::Stack(cx.param("name")), false)?,
        )
}

async fn list(cx: PageContext) -> PageResult {
    let page: Page<StackView> = routes::StackList
        .forward(&cx, &["search", "label"])
        .paged(&cx)
        .call(&cx)
        .await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Services ready"),
        Column::number("Version").secondary(),
        Column::text("Namespace").secondary(),
        Column::number("Updated").secondary(),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(&cx, "Stacks", columns)
        .filters(
            Filters::new(&cx)
                .search("search", "Name")
                .search("label", "Label (key=value)"),
        )
        .empty("No stacks found. Submit a Compose file to create one.")
        .next(page.next);
    for stack in &page.items {
        let row = vec![
            Cell::link(&stack.name, stack_url(&cx, stack, "")),
            Cell::state(stack.status),
            readiness(stack),
            Cell::text(stack.version),
            Cell::text(&stack.namespace),
            Cell::ago(&cx, stack.updated),
            cells::message(stack.message.as_deref().or(stack.last_error.as_deref())),
        ];
        table.row(format!("{}.{}", stack.namespace, stack.name), row);
    }
    Layout::new("Stacks")
        .live("stacks workloads")
        .render(&cx, &table)
}

async fn redeploy(cx: PageContext, form: FormData) -> PageResult {
    let request = routes::StackRedeploy.at(cx.param("name"));
    let applied: StackApplied = match request.query(ACCEPT, form.get(ACCEPT)).call(&cx).await {
        Ok(applied) => applied,
        Err(error) => return ask_consent(&cx, &form, ("/ui/stacks", cx.param("name")), error),
    };
    finish_change(&cx, applied.warnings, stack_url(&cx, &applied.stack, ""))
}

async fn delete(cx: PageContext) -> PageResult {
    routes::StackDelete.at(cx.param("name")).open(&cx).await?;
    cx.redirect(&cx.url("/ui/stacks"))
}
