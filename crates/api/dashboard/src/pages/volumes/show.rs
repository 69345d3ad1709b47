//! One volume, with its backup schedule, operations and backups.

use askama::Template;
use prism_api::{BackupScheduleView, Op, VolumeStatus, VolumeView, routes};

use super::schedules::ScheduleTarget;
use super::{backups_path, last_backup, repositories, tables};
use crate::api::PageRequest;
use crate::ui::{Action, Badge, Cell, Facts, Layout, Table};
use crate::{PageContext, PageResult, format};

const RECENT_OPERATIONS: u32 = 5;

#[derive(Template)]
#[template(path = "volumes/show.html")]
struct VolumePage {
    notice: Option<String>,
    lacks_repository: bool,
    add_repository_url: Option<String>,
    facts: Facts,
    operations: Option<Table>,
    backups: Table,
}

pub(super) async fn find(cx: &PageContext) -> PageResult<Option<VolumeView>> {
    let request = routes::VolumeGet.at(cx.param("name"));
    let request = request.query("namespace", cx.submission_namespace());
    request.optional(cx).await
}

fn facts(cx: &PageContext, volume: &VolumeView, schedule: Option<&BackupScheduleView>) -> Facts {
    let size = volume.size.map(|it| format::bytes(it.0));
    let mut facts = Facts::new()
        .text("Node", &volume.node)
        .text("Used", volume.used.map(format::bytes).unwrap_or_default())
        .text("Size limit", size.unwrap_or_default())
        .text("Users", format::join(volume.users.iter().flatten()));
    if let Some(health) = &volume.backup {
        facts = facts.cell("Last backup", last_backup(cx, health));
    }
    let is_covered = volume.backup.as_ref().is_some_and(|it| it.next.is_some());
    match schedule {
        Some(own) => facts
            .text("Schedule", format::capitalize(&own.timing()))
            .text("Keeps", own.retention())
            .text("Repository", &own.repository),
        None if is_covered => {
            let url = cx.url("/ui/volumes/schedules");
            facts.cell("Schedule", Cell::link("Its stack's or the cluster's", url))
        }
        None => facts,
    }
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let (name, namespace) = (cx.param("name"), cx.submission_namespace());
    let volume = find(&cx).await?;
    let target = ScheduleTarget::volume(name, namespace);
    let schedule = target.find(&cx).await?;
    let backups = routes::BackupList.query("volume", name).paged(&cx);
    let backups = backups.query("namespace", namespace).call(&cx).await?;
    let recent = routes::VolumeOperationList.query("volume", name);
    let recent = recent.query("namespace", namespace);
    let recent = recent.query("limit", RECENT_OPERATIONS).call(&cx).await?;
    let lacks_repository = repositories::are_absent(&cx).await?;

    let state = volume.as_ref().and_then(|it| it.state);
    let url = cx.url_in(&format!("{}/backup", backups_path(name)), namespace);
    let back_up = Action::new(&cx, Op::VolumeBackup, "Back up now", url)
        .within(&cx, namespace)
        .when(state == Some(VolumeStatus::Available) && !lacks_repository)
        .primary();
    let mut layout = Layout::new(name).action(back_up).live("volumes");
    if let Some(state) = state {
        layout = layout.badge(Badge::state(state));
    }
    let may_set = target.may_set(&cx, schedule.as_ref());
    if may_set && !lacks_repository && (volume.is_some() || schedule.is_some()) {
        let label = schedule
            .as_ref()
            .map_or("Schedule backups", |_| "Change schedule");
        layout = layout.link(label, target.url(&cx, "edit"));
    }
    let missing = || format!("Namespace {namespace} has no volume {name}. A restore creates it.");
    let page = VolumePage {
        notice: volume
            .as_ref()
            .map_or_else(|| Some(missing()), |it| it.message.clone()),
        lacks_repository,
        add_repository_url: repositories::add_url(&cx),
        facts: volume.map_or_else(Facts::new, |it| facts(&cx, &it, schedule.as_ref())),
        operations: (!recent.items.is_empty()).then(|| tables::operations(&cx, &recent.items)),
        backups: tables::backups(&cx, &backups.items).next(backups.next),
    };
    layout.render(&cx, &page)
}
