//! The form that restores a backup, into its own volume or into a new one.

use askama::Template;
use prism_api::{BackupView, Op, VolumeRestoreBody, VolumeStatus, VolumeView, routes};

use super::{backups_path, show, tables};
use crate::api::{PageRequest, all_items};
use crate::pages::workloads::finish_change;
use crate::ui::{Cell, Facts, Layout};
use crate::{FormData, PageContext, PageError, PageResult, format};

#[derive(Template)]
#[template(path = "volumes/restore.html")]
struct RestorePage {
    volume: String,
    time: String,
    caveats: Vec<&'static str>,
    facts: Facts,
    has_files: bool,
    users: String,
    may_stop: bool,
    form: FormData,
    error: Option<PageError>,
}

/// Whether a restore would overwrite anything. A lost volume may still have older files.
fn has_files(volume: Option<&VolumeView>) -> bool {
    volume.is_some_and(|it| it.state != Some(VolumeStatus::Lost) || it.rolled_back == Some(true))
}

async fn find_backup(cx: &PageContext) -> PageResult<BackupView> {
    let request = routes::BackupList.query("volume", cx.param("name"));
    let all = all_items(cx, request.query("namespace", cx.submission_namespace())).await?;
    let found = all
        .into_iter()
        .find(|it| cx.query("backup") == Some(&it.id));
    found.ok_or_else(|| PageError::not_found("this volume has no such backup; it may have expired"))
}

async fn respond(cx: &PageContext, form: FormData, error: Option<PageError>) -> PageResult {
    cx.require(Op::VolumeRestore)?;
    let (backup, volume) = (find_backup(cx).await?, show::find(cx).await?);
    let page = RestorePage {
        time: cx.time(backup.time),
        caveats: tables::caveats(&backup),
        facts: Facts::new()
            .cell(
                "Backup from",
                Cell::time(cx, backup.time).note(cx.ago(backup.time)),
            )
            .text("Size", format::bytes(backup.bytes))
            .text("Files", format::count(backup.files))
            .text("Repository", &backup.repository),
        has_files: has_files(volume.as_ref()),
        users: format::join(volume.and_then(|it| it.users).unwrap_or_default()),
        may_stop: cx.can_in(Op::WorkloadStop, cx.submission_namespace()),
        volume: backup.volume,
        form,
        error,
    };
    Layout::new("Restore")
        .crumb(&page.volume, cx.url(&backups_path(&page.volume)))
        .status_of(page.error.as_ref())
        .render(cx, &page)
}

pub(super) async fn show_form(cx: PageContext) -> PageResult {
    respond(&cx, FormData::default(), None).await
}

pub(super) async fn start(cx: PageContext, form: FormData) -> PageResult {
    match send(&cx, &form).await {
        Ok((volume, warnings)) => finish_change(&cx, warnings, cx.url(&backups_path(&volume))),
        Err(error) => respond(&cx, form, Some(error)).await,
    }
}

/// Returns the volume that receives the files, and the API's warnings.
async fn send(cx: &PageContext, form: &FormData) -> PageResult<(String, Vec<String>)> {
    let name = cx.param("name");
    // Without an ID, the API would restore the latest backup.
    let mut body = VolumeRestoreBody {
        backup: Some(find_backup(cx).await?.id),
        ..VolumeRestoreBody::default()
    };
    if form.get("target") == "new" {
        body.new_name = Some(form.parse("name")?);
    } else if form.get("overwrite").is_empty() && has_files(show::find(cx).await?.as_ref()) {
        let message = format!("confirm that the backup replaces all files of volume {name}");
        return Err(PageError::invalid(message));
    } else {
        body.stop = Some(!form.get("stop").is_empty());
    }
    let request = routes::VolumeRestore.at(name).json(&body);
    let request = request.query("namespace", cx.submission_namespace());
    let target = body.new_name.map_or(name.to_owned(), |it| it.to_string());
    Ok((target, request.warnings(cx).await?))
}
