//! Lists volumes with their state and users.

mod backups;
mod repositories;
mod restore;
mod schedules;
mod show;
mod tables;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{BackupHealth, Op, VolumeView, routes};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Filters, Layout, Table, Tabs, Tone};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/volumes", get(list))
        .route("/ui/volumes/backups", get(backups::latest))
        .route("/ui/volumes/backups/{name}", get(show::show))
        .route("/ui/volumes/backups/{name}/backup", post(backups::start))
        .route("/ui/volumes/backups/{name}/delete", post(backups::delete))
        .route(
            "/ui/volumes/backups/{name}/restore",
            get(restore::show_form).post(restore::start),
        )
        .route("/ui/volumes/operations", get(backups::operations))
        .route("/ui/volumes/operations/{id}/cancel", post(backups::cancel))
        .merge(repositories::routes())
        .merge(schedules::routes())
}

fn layout(cx: &PageContext, title: &str) -> Layout {
    let mut tabs = Tabs::new("Volume pages");
    let pages = [
        ("Volumes", "", Op::VolumeList),
        ("Backups", "/backups", Op::BackupList),
        ("Backup schedules", "/schedules", Op::BackupScheduleList),
        ("Repositories", "/repositories", Op::RepositoryList),
        ("Operations", "/operations", Op::VolumeOperationList),
    ];
    for (label, suffix, _) in pages.into_iter().filter(|it| cx.can(it.2)) {
        tabs = tabs.tab(
            label,
            cx.url(&format!("/ui/volumes{suffix}")),
            label == title,
        );
    }
    Layout::new(title).tabs(tabs)
}

fn backups_path(volume: &str) -> String {
    format!("/ui/volumes/backups/{}", crate::urls::segment(volume))
}

fn last_backup(cx: &PageContext, health: &BackupHealth) -> Cell {
    let age = health
        .last
        .map_or_else(|| Cell::text("Never"), |at| Cell::ago(cx, at));
    match (&health.error, health.next) {
        (Some(error), _) => age.tone(Tone::Bad).note(format!("Failed: {error}")),
        _ if health.overdue => age.tone(Tone::Warning).note("Overdue"),
        (None, Some(next)) => age.note(format!("Next {}", cx.ago(next))),
        (None, None) => age.note("Not scheduled"),
    }
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::VolumeList
        .forward(&cx, &["search"])
        .paged(&cx)
        .call(&cx)
        .await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Node").secondary(),
        Column::number("Used").secondary(),
        Column::number("Size").secondary(),
        Column::wide("Last backup"),
        Column::wide("Users"),
    ];
    let mut table = Table::new(&cx, "Volumes", columns)
        .filters(Filters::new(&cx).search("search", "Name"))
        .empty("No volumes.")
        .next(page.next);
    for volume in &page.items {
        let scope = volume.owner.as_deref().or(volume.namespace.as_deref());
        let key = format!(
            "{}.{}.{}",
            volume.name,
            volume.node,
            scope.unwrap_or_default()
        );
        table.row(key, cells(&cx, volume));
    }
    // The page is not live, because each listing makes the nodes measure their volumes.
    layout(&cx, "Volumes").render(&cx, &table)
}

fn cells(cx: &PageContext, volume: &VolumeView) -> Vec<Cell> {
    let name = match (&volume.namespace, &volume.owner) {
        (Some(namespace), None) => Cell::link(
            &volume.name,
            cx.url_in(&backups_path(&volume.name), namespace),
        ),
        _ => Cell::text(&volume.name),
    };
    let users = format::join(volume.users.iter().flatten());
    vec![
        name.note(volume.namespace.as_deref().unwrap_or("Offered by the node")),
        volume.state.map_or_else(Cell::empty, Cell::state),
        Cell::text(&volume.node),
        Cell::optional(volume.used.map(format::bytes)),
        Cell::optional(volume.size.map(|size| format::bytes(size.0))),
        volume
            .backup
            .as_ref()
            .map_or_else(Cell::empty, |it| last_backup(cx, it)),
        Cell::text(users).note(volume.message.as_deref().unwrap_or_default()),
    ]
}
