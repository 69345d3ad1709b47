//! Dashboard pages that list the audit log and verify its hash chain.

use axum::Router;
use axum::routing::get;
use prism_api::{EventView, Op, routes};

use super::events::EventLog;
use crate::ui::{Badge, Cell, Column, Facts, Filters, Layout, Table, Tone};
use crate::{PageContext, PageResult};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/audit", get(list))
        .route("/ui/audit/verify", get(verify))
}

async fn list(cx: PageContext) -> PageResult {
    let request = routes::EventList.query("kind", "audit");
    let log = EventLog::fetch(&cx, request, Filters::new(&cx), table).await?;
    let mut layout = Layout::new("Audit").live("events");
    if cx.can(Op::EventVerify) {
        layout = layout.link("Verify", cx.url("/ui/audit/verify"));
    }
    layout.render(&cx, &log)
}

fn table(cx: &PageContext, events: &[EventView]) -> Table {
    let columns = vec![
        Column::text("Time"),
        Column::text("Actor"),
        Column::text("Operation"),
        Column::text("Subject"),
        Column::text("From").secondary(),
        Column::text("Request ID").secondary(),
    ];
    let mut table = Table::new(cx, "Audit", columns).empty("No changes have been recorded.");
    for event in events {
        let Some(audit) = &event.audit else { continue };
        let cells = vec![
            Cell::time(cx, event.at).tone(Tone::Muted),
            Cell::text(&audit.actor),
            Cell::text(&audit.op),
            Cell::code(event.resource.as_ref().unwrap_or(&event.subject))
                .href(history_url(cx, event)),
            Cell::text(&audit.from),
            Cell::code(&audit.request_id).tone(Tone::Muted),
        ];
        table.row(event.seq, cells);
    }
    table
}

/// A bare name can belong to several kinds and namespaces, so the link gives both.
fn history_url(cx: &PageContext, event: &EventView) -> String {
    let namespace = event.namespace.as_ref().map_or("", |name| name.as_str());
    let subject = match event.resource.as_deref() {
        _ if event.subject.parse::<prism_types::Id>().is_ok() => event.subject.as_str(),
        Some(resource) => resource,
        None if event.subject == namespace => "",
        None => event.subject.as_str(),
    };
    cx.url_with(
        "/ui/events",
        &[("subject", subject), ("namespace", namespace)],
    )
}

async fn verify(cx: PageContext) -> PageResult {
    let check = routes::EventVerify.call(&cx).await?;
    let badge = match check.ok {
        true => Badge::new("Intact", Tone::Good),
        false => Badge::new("Broken", Tone::Bad),
    };
    let facts = Facts::new()
        .cell("Events checked", Cell::count(check.events))
        .cell(
            "Deleted by retention",
            Cell::count(check.removed.unwrap_or(0)),
        )
        .cell("Broken at event", Cell::optional(check.broken_at))
        .cell("SHA-256 of the last event", Cell::code(check.head));
    Layout::new("Hash chain")
        .badge(badge)
        .subtitle(check.why.unwrap_or_default())
        .render(&cx, &facts)
}
