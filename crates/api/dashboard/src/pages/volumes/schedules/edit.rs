//! The form that sets or changes a backup schedule.

use askama::Template;
use prism_api::{BackupScheduleBody, BackupScheduleView, routes};
use prism_types::Digest;

use super::{ScheduleTarget, remove_action};
use crate::api::PageRequest;
use crate::pages::workloads::finish_change;
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

/// Each count's field, label and the API's default.
const RETENTION: [(&str, &str, u32); 5] = [
    ("keep", "Newest", 7),
    ("keep_hourly", "Hourly", 24),
    ("keep_daily", "Daily", 7),
    ("keep_weekly", "Weekly", 4),
    ("keep_monthly", "Monthly", 6),
];

#[derive(Template)]
#[template(path = "volumes/schedule.html")]
struct ScheduleForm {
    form: FormData,
    error: Option<PageError>,
    retention: [(&'static str, &'static str, u32); 5],
    repositories: Vec<String>,
    may_set_hook: bool,
    /// See [`version`].
    version: String,
    back: String,
}

/// Writes a duration without rounding, so that saving the form does not change it.
fn exact_duration(millis: u64) -> String {
    let units = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "m"),
        (1_000, "s"),
    ];
    let exact = units.into_iter().find(|it| millis.is_multiple_of(it.0));
    let (length, unit) = exact.unwrap_or((1, "ms"));
    format!("{}{unit}", millis / length)
}

fn form_of(schedule: &BackupScheduleView) -> FormData {
    let when = schedule.every_ms.map(exact_duration);
    FormData::default()
        .with("when", when.or(schedule.cron.clone()))
        .with("time_zone", schedule.time_zone.as_ref())
        .with("repository", Some(&schedule.repository))
        .with("keep", Some(schedule.keep))
        .with("keep_hourly", schedule.keep_hourly)
        .with("keep_daily", Some(schedule.keep_daily))
        .with("keep_weekly", Some(schedule.keep_weekly))
        .with("keep_monthly", Some(schedule.keep_monthly))
        .with("hook", schedule.hook.as_ref())
        .with(
            "recover_after",
            schedule.recover_after_ms.map(exact_duration),
        )
}

fn new_form(cx: &PageContext) -> FormData {
    let form = FormData::default()
        .with("when", Some("1d"))
        .with("time_zone", Some(cx.time_zone()));
    let add = |form: FormData, (field, _, count)| form.with(field, Some(count));
    RETENTION.into_iter().fold(form, add)
}

fn body_of(form: &FormData) -> PageResult<BackupScheduleBody> {
    let when = form.text("when").unwrap_or_default();
    let is_cron = when.contains(' ') || when.starts_with('@');
    Ok(BackupScheduleBody {
        every: (!is_cron).then(|| when.clone()),
        cron: is_cron.then_some(when),
        time_zone: form.text("time_zone").filter(|_| is_cron),
        repository: form.text("repository"),
        keep: Some(form.parse("keep")?),
        keep_hourly: Some(form.parse("keep_hourly")?),
        keep_daily: Some(form.parse("keep_daily")?),
        keep_weekly: Some(form.parse("keep_weekly")?),
        keep_monthly: Some(form.parse("keep_monthly")?),
        hook: form.text("hook"),
        recover_after: form.text("recover_after"),
    })
}

/// Identifies the schedule that a form started from. A stale form could shorten a retention.
fn version(schedule: Option<&BackupScheduleView>) -> String {
    Digest::of(serde_json::json!(schedule).to_string().as_bytes()).to_string()
}

/// Returns the page's schedule, if the user may change it.
async fn current(cx: &PageContext) -> PageResult<Option<BackupScheduleView>> {
    let target = ScheduleTarget::of_page(cx)?;
    cx.require(target.ops().0)?;
    let schedule = target.find(cx).await?;
    match target.may_set(cx, schedule.as_ref()) {
        true => Ok(schedule),
        false => Err(PageError::forbidden(
            "this schedule has a hook, so changing it needs a token that may run commands in workloads and sandboxes",
        )),
    }
}

/// Without `form`, the fields have the values of `schedule`.
async fn respond(
    cx: &PageContext,
    schedule: Option<BackupScheduleView>,
    form: Option<FormData>,
    error: Option<PageError>,
) -> PageResult {
    let target = ScheduleTarget::of_page(cx)?;
    let stored = || schedule.as_ref().map_or_else(|| new_form(cx), form_of);
    let listed = routes::RepositoryList.optional(cx).await?;
    let mut repositories = listed.map(|it| it.items).unwrap_or_default();
    repositories.sort_by_key(|it| !it.is_default);
    let page = ScheduleForm {
        form: form.unwrap_or_else(stored),
        error,
        retention: RETENTION,
        repositories: Vec::from_iter(repositories.iter().map(|it| it.name.to_string())),
        may_set_hook: target.may_set_hook(cx),
        version: version(schedule.as_ref()),
        back: target.home(cx),
    };
    let mut layout = Layout::new("Backup schedule")
        .subtitle(match target.name {
            "" => "For all volumes, all VM disks and the cluster's own data".to_owned(),
            name => format!(
                "For {} {name} in namespace {}",
                target.scope, target.namespace
            ),
        })
        .status_of(page.error.as_ref());
    if let Some(schedule) = &schedule {
        layout = layout.action(remove_action(cx, schedule));
    }
    layout.render(cx, &page)
}

pub(super) async fn show_form(cx: PageContext) -> PageResult {
    respond(&cx, current(&cx).await?, None, None).await
}

pub(super) async fn save(cx: PageContext, form: FormData) -> PageResult {
    let (target, schedule) = (ScheduleTarget::of_page(&cx)?, current(&cx).await?);
    if form.get("version") != version(schedule.as_ref()) {
        let message = "the schedule was changed after you opened this form, so nothing was saved. The form now has its current values.";
        return respond(&cx, schedule, None, Some(PageError::conflict(message))).await;
    }
    let send = async {
        let request = target.request(target.ops().0).any_json(&body_of(&form)?);
        request.warnings(&cx).await
    };
    match send.await {
        Ok(warnings) => finish_change(&cx, warnings, target.home(&cx)),
        Err(error) => respond(&cx, schedule, Some(form), Some(error)).await,
    }
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn saving_an_untouched_form_keeps_the_schedule() {
        let schedule = BackupScheduleView {
            every_ms: Some(3_630_000),
            cron: None,
            keep_hourly: Some(0),
            hook: Some("a\nb".to_owned()),
            recover_after_ms: Some(7_200_000),
            ..BackupScheduleView::sample()
        };
        let body = body_of(&form_of(&schedule)).unwrap();
        assert_eq!(
            (body.every.as_deref(), body.time_zone),
            (Some("3630s"), None)
        );
        assert_eq!(body.recover_after.as_deref(), Some("2h"));
        assert_eq!((body.keep_hourly, body.hook), (Some(0), schedule.hook));
    }

    #[test]
    fn only_a_user_who_can_repeat_a_hook_may_change_its_schedule() {
        let admin = PageContext::for_test("/");
        let volumes = Some(vec![prism_types::Noun::Volumes]);
        let limited = admin.clone().with_caller(|it| it.resources = volumes);
        let may_set = |cx: &PageContext, hook: Option<&str>, has_hook: bool| {
            let schedule = BackupScheduleView {
                hook: hook.map(str::to_owned),
                has_hook: Some(has_hook),
                ..BackupScheduleView::sample()
            };
            ScheduleTarget::volume("db", "default").may_set(cx, Some(&schedule))
        };
        assert!(may_set(&admin, Some("dump"), true) && may_set(&limited, None, false));
        assert!(!may_set(&limited, None, true) && !may_set(&limited, Some("dump"), true));
    }

    #[test]
    fn a_cron_expression_keeps_its_time_zone() {
        let schedule = BackupScheduleView {
            every_ms: None,
            cron: Some("0 3 * * *".to_owned()),
            ..BackupScheduleView::sample()
        };
        let body = body_of(&form_of(&schedule)).unwrap();
        assert_eq!((body.every, body.cron), (None, schedule.cron));
        assert_eq!(body.time_zone, schedule.time_zone);
    }
}
