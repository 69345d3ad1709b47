//! Tables of backups and operations.

use prism_api::{BackupView, Op, VolumeOperationView};
use prism_types::Name;

use super::backups_path;
use crate::ui::{Action, Cell, Column, Table, Tone};
use crate::urls::with_query;
use crate::{PageContext, format};

/// What to know before relying on a backup.
pub(super) fn caveats(backup: &BackupView) -> Vec<&'static str> {
    let all = [
        (backup.repository_lost, "Its repository is lost"),
        (backup.damaged == Some(true), "Damaged"),
        (backup.earlier_volume, "Of an earlier volume with this name"),
        (
            backup.before_shrink == Some(true),
            "Kept because the next one was much smaller",
        ),
        (backup.other_cluster == Some(true), "From another cluster"),
    ];
    all.into_iter().filter(|it| it.0).map(|it| it.1).collect()
}

fn actions(cx: &PageContext, backup: &BackupView, namespace: &Name) -> [Cell; 2] {
    let url = |action: &str| {
        let path = format!("{}/{action}", backups_path(&backup.volume));
        with_query(cx.url_in(&path, namespace), &[("backup", &backup.id)])
    };
    let is_usable = !backup.repository_lost && backup.damaged != Some(true);
    let restore = match is_usable && cx.can_in(Op::VolumeRestore, namespace.as_str()) {
        true => Cell::link("Restore", url("restore")),
        false => Cell::default(),
    };
    let delete = Action::new(cx, Op::VolumeBackupDelete, "Delete", url("delete"))
        .within(cx, namespace.as_str())
        .when(!backup.repository_lost)
        .when(backup.other_cluster != Some(true) || cx.can(Op::RepositoryRemove))
        .confirm(format!(
            "Delete the backup of {} from {}? It cannot be recovered.",
            backup.volume,
            cx.time(backup.time)
        ));
    [restore, Cell::action(delete)]
}

pub(super) fn backups(cx: &PageContext, items: &[BackupView]) -> Table {
    let columns = vec![
        Column::wide("Volume"),
        Column::text("Age"),
        Column::number("Size").secondary(),
        Column::number("Files").secondary(),
        Column::number("Verified").secondary(),
        Column::text("Repository").secondary(),
        Column::text("ID").secondary(),
        Column::number(""),
        Column::number(""),
    ];
    let mut table = Table::new(cx, "Backups", columns).empty("No backups yet.");
    for it in items {
        let (name, actions) = match &it.namespace {
            Some(namespace) => (
                Cell::link(&it.volume, cx.url_in(&backups_path(&it.volume), namespace))
                    .note(namespace),
                actions(cx, it, namespace),
            ),
            None => (Cell::text("Cluster state"), Default::default()),
        };
        let mut cells = vec![
            name,
            match caveats(it).first() {
                Some(caveat) => Cell::ago(cx, it.time).tone(Tone::Warning).note(caveat),
                None => Cell::ago(cx, it.time),
            },
            Cell::text(format::bytes(it.bytes)),
            Cell::count(it.files),
            it.verified
                .map_or_else(|| Cell::text("Not yet"), |at| Cell::ago(cx, at)),
            Cell::text(&it.repository),
            Cell::code(it.id.get(..12).unwrap_or(&it.id)),
        ];
        cells.extend(actions);
        table.row(format!("{}.{}", it.repository, it.id), cells);
    }
    table
}

pub(super) fn operations(cx: &PageContext, items: &[VolumeOperationView]) -> Table {
    let columns = vec![
        Column::wide("Operation"),
        Column::text("State"),
        Column::number("Started").secondary(),
        Column::text("Data").secondary(),
        Column::wide("Details"),
        Column::number(""),
    ];
    let mut table = Table::new(cx, "Operations", columns).empty("No recent operations.");
    for it in items {
        let url = cx.url(&format!("/ui/volumes/operations/{}/cancel", it.id));
        let cancel = Action::new(cx, Op::VolumeOperationCancel, "Cancel", url).when(it.cancellable);
        let cancel = match &it.namespace {
            Some(namespace) => cancel.within(cx, namespace.as_str()),
            None => cancel,
        };
        let done = format::bytes(it.bytes);
        let cells = vec![
            Cell::text(format::capitalize(&it.description))
                .note(it.namespace.as_ref().map_or("", Name::as_str)),
            Cell::state(it.status),
            Cell::ago(cx, it.created),
            Cell::text(match it.total_bytes {
                Some(total) => format!("{done} of {}", format::bytes(total)),
                None => done,
            }),
            Cell::text(format::join(
                it.phase.iter().chain(&it.message).chain(&it.warnings),
            )),
            Cell::action(cancel),
        ];
        table.row(it.id, cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::{Described, Role};

    use super::*;

    #[test]
    fn a_restore_is_offered_for_intact_backups_and_names_its_namespace() {
        for (role, damaged, offered) in [
            (Role::Submitter, false, true),
            (Role::Submitter, true, false),
            (Role::Viewer, false, false),
        ] {
            let backup = BackupView {
                damaged: Some(damaged),
                repository_lost: false,
                ..BackupView::sample()
            };
            let cx = PageContext::for_test("/ui/volumes/backups").with_role(role);
            let html = backups(&cx, &[backup]).to_string();
            for part in ["/text/restore?namespace=sample", "backup=text"] {
                assert_eq!(html.contains(part), offered, "{html}");
            }
        }
    }
}
