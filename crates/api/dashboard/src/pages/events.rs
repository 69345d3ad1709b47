//! The event log, and the event table that other pages embed.

use std::collections::BTreeSet;

use askama::Template;
use axum::Router;
use axum::routing::get;
use prism_api::{ApiRequest, EventPage, EventView, routes};
use prism_types::{EVENT_KINDS, Id};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Filters, Layout, Table, Tone};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new().route("/ui/events", get(list))
}

/// One page of the event or audit log, newest first.
#[derive(Template)]
#[template(path = "events/list.html")]
pub(super) struct EventLog {
    table: Table,
    removed: Option<String>,
}

impl EventLog {
    pub(super) async fn fetch(
        cx: &PageContext,
        request: ApiRequest<(), EventPage>,
        filters: Filters,
        build: fn(&PageContext, &[EventView]) -> Table,
    ) -> PageResult<Self> {
        // A token limited to one namespace cannot clear the namespace filter. Clear it here, so
        // that events without a namespace appear.
        let request = if cx.namespace() == cx.only_namespace() {
            request.query("namespace", "")
        } else {
            request
        };
        let request = request
            .query("order", "desc")
            .forward(cx, &["subject"])
            .paged(cx);
        let page: EventPage = match request.call(cx).await {
            // The filter names an unknown subject.
            Err(error) if error.status.as_u16() == 404 => EventPage {
                items: Vec::new(),
                next: None,
                removed: None,
            },
            result => result?,
        };
        Ok(Self {
            table: build(cx, &page.items)
                .filters(filters.search("subject", "Name or ID"))
                .next(page.next),
            removed: page.removed.map(|removed| format::count(removed.count)),
        })
    }
}

async fn list(cx: PageContext) -> PageResult {
    let families: BTreeSet<&str> = EVENT_KINDS.iter().copied().map(family).collect();
    // Request every event family (the part of a kind before the dot) by name. This excludes audit
    // events, which have their own page.
    let all = Vec::from_iter(families.iter().copied()).join(",");
    let request = routes::EventList.query("kind", cx.query("kind").unwrap_or(&all));
    let filters = Filters::new(&cx).select("kind", "Kind", families);
    let log = EventLog::fetch(&cx, request, filters, table).await?;
    Layout::new("Events").live("events").render(&cx, &log)
}

pub(crate) fn table(cx: &PageContext, events: &[EventView]) -> Table {
    let columns = vec![
        Column::text("Time"),
        Column::text("Kind").secondary(),
        Column::text("Subject").secondary(),
        Column::wide("Message"),
    ];
    let mut table = Table::new(cx, "Events", columns).empty("No events yet.");
    for event in events {
        let message = match subject_url(cx, event) {
            Some(url) => Cell::link(&event.message, url),
            None => Cell::text(&event.message),
        };
        let kind = Cell::text(&event.kind).tone(tone(&event.kind));
        table.row(
            event.seq,
            vec![
                Cell::time(cx, event.at).tone(Tone::Muted),
                kind,
                Cell::optional(event.resource.as_ref()),
                message,
            ],
        );
    }
    table
}

fn family(kind: &str) -> &str {
    kind.split_once('.').map_or(kind, |(family, _)| family)
}

/// Colours only the events that need attention.
fn tone(kind: &str) -> Tone {
    match Tone::of_state(kind.rsplit('.').next().unwrap_or(kind)) {
        _ if kind.ends_with("_failed") => Tone::Bad,
        Tone::Good | Tone::Active => Tone::Muted,
        tone => tone,
    }
}

fn subject_url(cx: &PageContext, event: &EventView) -> Option<String> {
    let namespace = event
        .namespace
        .as_ref()
        .map_or("", prism_types::Name::as_str);
    match event.resource.as_deref().and_then(|it| it.split_once('/')) {
        Some(("stack", name)) if event.kind != "stack.deleted" => {
            Some(cx.url_in(&format!("/ui/stacks/{name}"), namespace))
        }
        Some(("build", name)) => Some(cx.url_with("/ui/builds", &[("name", name)])),
        _ => subject_path(&event.kind, &event.subject).map(|path| cx.url(&path)),
    }
}

/// Returns the page of an event's subject, if it has one.
fn subject_path(kind: &str, subject: &str) -> Option<String> {
    let (id, task) = subject.split_once('.').unwrap_or((subject, ""));
    let id: Id = id.parse().ok()?;
    let section = match kind.split_once('.')? {
        (_, "removed" | "deleted") => return None,
        ("job" | "task", _) => "jobs",
        ("agent", _) => "agents",
        ("sweep", _) => "sweeps",
        ("node", _) => "nodes",
        ("sandbox", _) => "sandboxes",
        ("schedule", _) => "schedules",
        ("workload" | "instance", _) => "workloads",
        _ => return None,
    };
    Some(match task.parse::<u32>() {
        Ok(index) => format!("/ui/jobs/{id}/tasks/{index}"),
        Err(_) => format!("/ui/{section}/{id}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_links_to_its_subject_unless_that_was_removed() {
        let id = prism_types::JobId::new(1, 1).to_string();
        assert_eq!(
            subject_path("task.failed", &format!("{id}.7")),
            Some(format!("/ui/jobs/{id}/tasks/7"))
        );
        assert_eq!(
            subject_path("job.failed", &id),
            Some(format!("/ui/jobs/{id}"))
        );
        assert_eq!(subject_path("job.removed", &id), None);
        assert_eq!(subject_path("cluster.created", "cluster"), None);
    }
}
