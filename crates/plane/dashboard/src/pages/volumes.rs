//! Lists volumes with their state and users.

use axum::Router;
use axum::routing::get;
use prism_api::{VolumeView, routes};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Layout, Table};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new().route("/ui/volumes", get(list))
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::VolumeList.paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::text("Node"),
        Column::number("Used").secondary(),
        Column::number("Size").secondary(),
        Column::wide("Users"),
    ];
    let mut table = Table::new(&cx, "Volumes", columns)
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
        table.row(key, cells(volume));
    }
    // The page is not live, because each listing makes the nodes measure their volumes.
    Layout::new("Volumes").render(&cx, &table)
}

fn cells(volume: &VolumeView) -> Vec<Cell> {
    let users = format::join(volume.users.iter().flatten());
    vec![
        Cell::text(&volume.name).note(volume.namespace.as_deref().unwrap_or("Offered by the node")),
        volume.state.map_or_else(Cell::empty, Cell::state),
        Cell::text(&volume.node),
        Cell::optional(volume.used.map(format::bytes)),
        Cell::optional(volume.size.map(|size| format::bytes(size.0))),
        Cell::text(users).note(volume.message.as_deref().unwrap_or_default()),
    ]
}
