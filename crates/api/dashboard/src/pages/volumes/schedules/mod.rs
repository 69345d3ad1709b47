//! Lists and removes the backup schedules of volumes, stacks and the cluster.

mod edit;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{ApiRequest, BackupScheduleView, Op, routes};
use prism_types::Name;

use super::{backups_path, layout, repositories};
use crate::api::{PageRequest, all_items};
use crate::pages::workloads::finish_change;
use crate::ui::{Action, Cell, Column, Table};
use crate::{PageContext, PageError, PageResult, format};

const LIST: &str = "/ui/volumes/schedules";

pub(super) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route(
            "/ui/volumes/schedules/edit",
            get(edit::show_form).post(edit::save),
        )
        .route("/ui/volumes/schedules/remove", post(remove))
}

/// The data that a schedule covers. The cluster has neither a name nor a namespace.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct ScheduleTarget<'a> {
    scope: &'a str,
    name: &'a str,
    namespace: &'a str,
}

impl<'a> ScheduleTarget<'a> {
    const CLUSTER: Self = Self {
        scope: "cluster",
        name: "",
        namespace: "",
    };

    pub(super) fn volume(name: &'a str, namespace: &'a str) -> Self {
        Self {
            scope: "volume",
            name,
            namespace,
        }
    }

    fn of(schedule: &'a BackupScheduleView) -> Self {
        Self {
            scope: &schedule.scope,
            name: schedule.name.as_deref().unwrap_or_default(),
            namespace: schedule.namespace.as_ref().map_or("", Name::as_str),
        }
    }

    fn of_page(cx: &'a PageContext) -> PageResult<Self> {
        match (cx.query("scope"), cx.query("target")) {
            (Some("cluster"), None) => Ok(Self::CLUSTER),
            (Some(scope @ ("volume" | "stack")), Some(name)) => Ok(Self {
                scope,
                name,
                namespace: cx.submission_namespace(),
            }),
            _ => Err(PageError::not_found("there is no such backup schedule")),
        }
    }

    /// The operations that set and remove the schedule.
    fn ops(self) -> (Op, Op) {
        match self.scope {
            "cluster" => (Op::ClusterBackupSchedule, Op::ClusterBackupUnschedule),
            "stack" => (Op::StackBackupSchedule, Op::StackBackupUnschedule),
            _ => (Op::VolumeBackupSchedule, Op::VolumeBackupUnschedule),
        }
    }

    fn request(self, op: Op) -> ApiRequest {
        match self == Self::CLUSTER {
            true => ApiRequest::new(op),
            false => ApiRequest::new(op)
                .at(self.name)
                .query("namespace", self.namespace),
        }
    }

    fn may_set_hook(self, cx: &PageContext) -> bool {
        let is_allowed = |op| cx.can_in(op, self.namespace);
        is_allowed(Op::WorkloadExecStart) && is_allowed(Op::ExecStart)
    }

    /// Saving replaces the whole schedule, so a user who cannot repeat its hook would remove it.
    pub(super) fn may_set(self, cx: &PageContext, current: Option<&BackupScheduleView>) -> bool {
        let keeps_hook = |it: &BackupScheduleView| {
            it.has_hook != Some(true) || it.hook.is_some() && self.may_set_hook(cx)
        };
        cx.can_in(self.ops().0, self.namespace) && current.is_none_or(keeps_hook)
    }

    pub(super) fn url(self, cx: &PageContext, page: &str) -> String {
        let mut query = vec![("scope", self.scope), ("target", self.name)];
        query.extend((self != Self::CLUSTER).then_some(("namespace", self.namespace)));
        cx.url_with(&format!("{LIST}/{page}"), &query)
    }

    /// The page to show after a change.
    fn home(self, cx: &PageContext) -> String {
        match self.scope {
            "volume" => cx.url_in(&backups_path(self.name), self.namespace),
            _ => cx.url(LIST),
        }
    }

    pub(super) async fn find(self, cx: &PageContext) -> PageResult<Option<BackupScheduleView>> {
        let request = routes::BackupScheduleList.query("namespace", self.namespace);
        let all = all_items(cx, request).await?;
        Ok(all.into_iter().find(|it| ScheduleTarget::of(it) == self))
    }
}

fn remove_action(cx: &PageContext, schedule: &BackupScheduleView) -> Action {
    let target = ScheduleTarget::of(schedule);
    let op = target.ops().1;
    Action::new(cx, op, "Remove schedule", target.url(cx, "remove"))
        .when(cx.can_in(op, target.namespace))
        .confirm(format!(
            "Remove the backup schedule of {}? Its backups are kept, unless a wider schedule expires them.",
            schedule.subject()
        ))
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::BackupScheduleList.paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Data"),
        Column::text("When"),
        Column::text("Repository").secondary(),
        Column::wide("Keeps").secondary(),
        Column::number("Recovers after").secondary(),
        Column::number(""),
    ];
    let mut table = Table::new(&cx, "Schedules", columns)
        .empty("No schedules. Open a volume to schedule its backups.")
        .next(page.next);
    for it in &page.items {
        let target = ScheduleTarget::of(it);
        let cells = vec![
            Cell::text(format::capitalize(&it.subject())).note(target.namespace),
            Cell::text(it.timing()),
            Cell::text(&it.repository),
            Cell::text(it.retention()),
            Cell::optional(it.recover_after_ms.map(format::duration)),
            match target.may_set(&cx, Some(it)) {
                true => Cell::link("Change", target.url(&cx, "edit")),
                false => Cell::default(),
            },
        ];
        let key = [target.scope, target.namespace, target.name].join(".");
        table.row(key, cells);
    }
    let (mut layout, cluster) = (layout(&cx, "Backup schedules"), ScheduleTarget::CLUSTER);
    let current = page
        .items
        .iter()
        .find(|it| ScheduleTarget::of(it) == cluster);
    if cluster.may_set(&cx, current) && !repositories::are_absent(&cx).await? {
        layout = layout.link("Schedule the whole cluster", cluster.url(&cx, "edit"));
    }
    layout.live("volumes").render(&cx, &table)
}

async fn remove(cx: PageContext) -> PageResult {
    let target = ScheduleTarget::of_page(&cx)?;
    let warnings = target.request(target.ops().1).warnings(&cx).await?;
    finish_change(&cx, warnings, target.home(&cx))
}
