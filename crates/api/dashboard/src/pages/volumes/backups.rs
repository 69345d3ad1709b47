//! The lists of backups and volume operations, and the actions that need no form.

use prism_api::{VolumeBackupBody, routes};

use super::{backups_path, layout, tables};
use crate::api::PageRequest;
use crate::pages::workloads::finish_change;
use crate::{PageContext, PageResult};

pub(super) async fn latest(cx: PageContext) -> PageResult {
    let page = routes::BackupList
        .flag("latest", true)
        .paged(&cx)
        .call(&cx)
        .await?;
    let table = tables::backups(&cx, &page.items).next(page.next);
    layout(&cx, "Backups")
        .subtitle("The latest backup of each volume")
        .live("volumes")
        .render(&cx, &table)
}

pub(super) async fn operations(cx: PageContext) -> PageResult {
    let page = routes::VolumeOperationList.paged(&cx).call(&cx).await?;
    let table = tables::operations(&cx, &page.items).next(page.next);
    layout(&cx, "Operations")
        .live("volumes")
        .render(&cx, &table)
}

pub(super) async fn start(cx: PageContext) -> PageResult {
    let name = cx.param("name");
    let request = routes::VolumeBackup.json(&VolumeBackupBody::default());
    let warnings = request.at(name).warnings(&cx).await?;
    finish_change(&cx, warnings, cx.url(&backups_path(name)))
}

pub(super) async fn delete(cx: PageContext) -> PageResult {
    let (name, id) = (cx.param("name"), cx.query("backup").unwrap_or_default());
    routes::VolumeBackupDelete.at(name).at(id).open(&cx).await?;
    cx.redirect(&cx.url(&backups_path(name)))
}

pub(super) async fn cancel(cx: PageContext) -> PageResult {
    routes::VolumeOperationCancel
        .at(cx.param("id"))
        .open(&cx)
        .await?;
    cx.redirect(&cx.url("/ui/volumes/operations"))
}
