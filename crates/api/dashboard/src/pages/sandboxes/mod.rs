//! The list of sandboxes, their actions, and the header that a sandbox's pages share.

mod files;
mod show;
mod transfer;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{ApiRequest, Op, Page, SandboxForks, SandboxView, routes};
use prism_types::InstanceState;

use super::workloads::cells;
use crate::api::PageRequest;
use crate::ui::{Action, Cell, Column, Filters, Layout, Table, Tabs};
use crate::{PageContext, PageError, PageResult};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/sandboxes", get(list).post(create))
        .route("/ui/sandboxes/{id}", get(show::show))
        .route(
            "/ui/sandboxes/{id}/files",
            get(files::browse).post(transfer::upload),
        )
        .route("/ui/sandboxes/{id}/files/download", get(transfer::download))
        .route("/ui/sandboxes/{id}/files/archive", get(transfer::archive))
        .route("/ui/sandboxes/{id}/files/link", get(transfer::follow_link))
        .route("/ui/sandboxes/{id}/{action}", post(change))
}

fn sandbox_url(cx: &PageContext, sandbox: &SandboxView, suffix: &str) -> String {
    cx.url(&format!("/ui/sandboxes/{}{suffix}", sandbox.id))
}

fn title(sandbox: &SandboxView) -> String {
    sandbox
        .name
        .clone()
        .unwrap_or_else(|| sandbox.id.to_string())
}

/// Whether to offer an operation that reaches the sandbox's files or processes.
fn can_enter(cx: &PageContext, sandbox: &SandboxView, op: Op) -> bool {
    cx.can_in(op, &sandbox.namespace) && cx.has_rights(sandbox.required_rights.as_deref())
}

/// The title and tabs of a sandbox's pages. `current` is the page's path below the sandbox.
pub(super) fn layout(cx: &PageContext, sandbox: &SandboxView, current: &str) -> Layout {
    let is_running = sandbox.status == InstanceState::Running && !sandbox.paused;
    let can_enter = |op: Op| is_running && can_enter(cx, sandbox, op);
    let mut tabs = Tabs::new("Sandbox");
    for (label, suffix, available) in [
        ("Details", "", true),
        ("Files", "/files", can_enter(Op::FileEntries)),
        ("Terminal", "/terminal", can_enter(Op::ExecStart)),
    ] {
        if available || suffix == current {
            tabs = tabs.tab(label, sandbox_url(cx, sandbox, suffix), suffix == current);
        }
    }
    Layout::new(title(sandbox)).tabs(tabs)
}

async fn list(cx: PageContext) -> PageResult {
    let request = routes::SandboxList.forward(&cx, &["search", "name", "label", "state"]);
    let request = request.flag("all", cx.query("search").is_some());
    let page: Page<SandboxView> = request.query("kept", true).paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Image").secondary(),
        Column::text("Node").secondary(),
        Column::text("Namespace").secondary(),
        Column::number("Created"),
        Column::number("Expires").secondary(),
        Column::wide("Message").secondary(),
    ];
    let filters = Filters::new(&cx)
        .search("search", "Name or ID")
        .linked("name", "Exact name")
        .search("label", "Label (key=value)")
        .select("state", "State", InstanceState::ALL);
    let mut table = Table::new(&cx, "Sandboxes", columns)
        .filters(filters)
        .empty("No sandboxes found.")
        .next(page.next);
    for sandbox in &page.items {
        let row = vec![
            Cell::link(title(sandbox), sandbox_url(&cx, sandbox, "")),
            Cell::state(sandbox.shown_status()),
            Cell::text(cells::image_name(&sandbox.image)),
            cells::node(&cx, sandbox.node_id, sandbox.node.as_deref()),
            Cell::text(&sandbox.namespace),
            Cell::ago(&cx, sandbox.created),
            Cell::ago(&cx, sandbox.expires.filter(|_| !sandbox.status.is_final())),
            cells::message(sandbox.message.as_deref()),
        ];
        table.row(sandbox.id, row);
    }
    let create = Action::new(
        &cx,
        Op::SandboxCreate,
        "New sandbox",
        cx.url("/ui/sandboxes"),
    );
    Layout::new("Sandboxes")
        .action(create.within(&cx, cx.submission_namespace()))
        .live("sandboxes")
        .render(&cx, &table)
}

async fn create(cx: PageContext) -> PageResult {
    let sandbox: SandboxView = routes::SandboxCreate.call(&cx).await?;
    cx.redirect(&sandbox_url(&cx, &sandbox, ""))
}

async fn fork(cx: &PageContext) -> PageResult {
    let forks: SandboxForks = routes::SandboxFork.at(cx.param("id")).call(cx).await?;
    let copy = forks
        .items
        .first()
        .ok_or_else(|| PageError::not_found("The copy no longer exists."))?;
    cx.redirect(&sandbox_url(cx, copy, ""))
}

async fn change(cx: PageContext) -> PageResult {
    let op = match cx.param("action") {
        "start" => Op::SandboxStart,
        "stop" => Op::SandboxStop,
        "pause" => Op::SandboxPause,
        "resume" => Op::SandboxResume,
        "fork" => return fork(&cx).await,
        "delete" => Op::SandboxDelete,
        _ => return Err(PageError::not_found("Sandboxes have no such action.")),
    };
    let sandbox: SandboxView = ApiRequest::new(op)
        .at(cx.param("id"))
        .returning()
        .call(&cx)
        .await?;
    match op {
        Op::SandboxDelete => cx.redirect(&cx.url("/ui/sandboxes")),
        _ => cx.redirect(&sandbox_url(&cx, &sandbox, "")),
    }
}
