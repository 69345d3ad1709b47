//! Handlers for backup schedules.

use axum::body::Body;
use axum::http::Response;
use prism_api::{BackupScheduleBody, BackupScheduleView, Op};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, list, response};
use prism_state::{
    BackupCommand, BackupPolicy, BackupRetention, BackupScope, BackupTiming, Command, State,
};
use prism_types::{Millis, Name, parse_duration};

use super::access;

const WARNINGS_MAX: usize = 10;

async fn scope(app: &App, request: &ApiRequest) -> ApiResult<BackupScope> {
    Ok(match request.route.op {
        Op::ClusterBackupSchedule | Op::ClusterBackupUnschedule => BackupScope::Cluster,
        Op::StackBackupSchedule | Op::StackBackupUnschedule => BackupScope::Stack(
            app.namespace(request).await?,
            access::parse_name(request.param("name")?)?,
        ),
        _ => BackupScope::Subject(access::subject(app, request).await?),
    })
}

fn view(request: &ApiRequest, policy: &BackupPolicy) -> BackupScheduleView {
    let (scope, name, op) = match &policy.scope {
        BackupScope::Subject(subject) => ("volume", Some(subject.name()), Op::VolumeBackupSchedule),
        BackupScope::Stack(_, name) => ("stack", Some(name.to_string()), Op::StackBackupSchedule),
        BackupScope::Cluster => ("cluster", None, Op::ClusterBackupSchedule),
    };
    let (every_ms, cron, time_zone) = match policy.timing.clone() {
        BackupTiming::Every(interval) => (Some(interval.0), None, None),
        BackupTiming::Cron { cron, time_zone } => (None, Some(cron), Some(time_zone)),
    };
    BackupScheduleView {
        scope: scope.to_owned(),
        name,
        namespace: policy.scope.namespace(),
        repository: policy.repository.clone(),
        every_ms,
        cron,
        time_zone,
        keep: policy.retention.last,
        keep_hourly: Some(policy.retention.hourly),
        keep_daily: policy.retention.daily,
        keep_weekly: policy.retention.weekly,
        keep_monthly: policy.retention.monthly,
        hook: policy
            .hook
            .clone()
            .filter(|_| request.may_call(op) && request.may_call(Op::WorkloadExecStart)),
        has_hook: Some(policy.hook.is_some()),
        recover_after_ms: policy.recover_after.map(|it| it.0),
    }
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let views = |s: &State| Vec::from_iter(s.backup_policies().map(|it| view(request, it)));
    let mut all = app.control.read(views).await;
    // The cluster's schedule applies to every namespace.
    all.retain(|it| it.namespace.is_none() || access::is_visible(request, it.namespace.as_ref()));
    let key = |it: &BackupScheduleView| {
        let namespace = it.namespace.as_ref().map_or("", Name::as_str);
        format!(
            "{}.{namespace}.{}",
            it.scope,
            it.name.as_deref().unwrap_or_default()
        )
    };
    all.sort_by_cached_key(key);
    response::json(&list::paginate(request, all, "bs", key)?)
}

fn duration(field: &str, text: Option<&str>) -> ApiResult<Option<Millis>> {
    text.map(parse_duration)
        .transpose()
        .map_err(|why| ApiError::invalid(format!("{field}: {why}")).detail("field", field))
}

fn timing(body: &BackupScheduleBody) -> ApiResult<BackupTiming> {
    match (
        duration("every", body.every.as_deref())?,
        body.cron.clone(),
        body.time_zone.as_deref(),
    ) {
        (Some(interval), None, None) => Ok(BackupTiming::Every(interval)),
        (None, Some(cron), zone) => Ok(BackupTiming::Cron {
            cron,
            time_zone: zone.unwrap_or("UTC").to_owned(),
        }),
        _ => Err(ApiError::invalid(
            "set either every, or cron with an optional time_zone",
        )),
    }
}

fn retention(state: &State, body: &BackupScheduleBody) -> BackupRetention {
    let counts = [
        body.keep,
        body.keep_hourly,
        body.keep_daily,
        body.keep_weekly,
        body.keep_monthly,
    ];
    if counts.iter().all(Option::is_none) {
        let mut default = BackupRetention::default();
        if state.data_format() < prism_state::DataFormat::Turns {
            default.hourly = 0;
        }
        return default;
    }
    let [last, hourly, daily, weekly, monthly] = counts.map(Option::unwrap_or_default);
    BackupRetention {
        last,
        hourly,
        daily,
        weekly,
        monthly,
    }
}

pub(super) async fn put(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (scope, now) = (scope(app, request).await?, app.control.now());
    let body: BackupScheduleBody = request.json()?;
    let build = |s: &State| -> ApiResult<BackupPolicy> {
        if body.hook.is_some() {
            // The hook also runs in later users of the data, which may be of either kind.
            access::require(request, Op::WorkloadExecStart, "a scheduled hook")?;
            access::require(request, Op::ExecStart, "a scheduled hook")?;
            for subject in s.data_in_scope(&scope) {
                access::check_hook(s, request, &subject)?;
            }
        }
        Ok(BackupPolicy {
            scope: scope.clone(),
            timing: timing(&body)?,
            retention: retention(s, &body),
            recover_after: duration("recover_after", body.recover_after.as_deref())?,
            repository: s.find_repository(body.repository.as_deref())?.name.clone(),
            hook: body.hook.clone(),
            hook_owner: None,
            hook_paused: false,
            hook_rights: request.rights(s),
            is_set_by_operator: request.may_call(Op::VolumeBackupDelete),
            updated: now,
        })
    };
    let policy = app.control.read(build).await?;
    let warnings = app
        .control
        .read(|s| check_retention(s, request, &scope, Some(&policy)))
        .await?;
    let saved = view(request, &policy);
    app.propose(
        request,
        Command::Backup(BackupCommand::PutPolicy(Box::new(policy))),
    )
    .await?;
    let uncovered = app.control.read(|s| s.uncovered_data(&scope)).await;
    for warning in warnings.iter().chain(uncovered.iter().take(WARNINGS_MAX)) {
        request.effect.warn(warning);
    }
    if body.recover_after.is_some() {
        app.control
            .read(|s| warn_of_obstacles(s, request, &scope))
            .await;
    }
    response::json(&saved)
}

/// A shorter retention deletes backups, so it needs that permission. Returns warnings.
fn check_retention(
    state: &State,
    request: &ApiRequest,
    scope: &BackupScope,
    new: Option<&BackupPolicy>,
) -> ApiResult<Vec<String>> {
    let subjects = state.shortened_retention(scope, new);
    if let Some(subject) = subjects.first() {
        let action = format!("a schedule change that can expire backups of {subject} sooner");
        access::require(request, Op::VolumeBackupDelete, &action)?;
    }
    Ok(Vec::from_iter(subjects.iter().take(WARNINGS_MAX).map(
        |it| format!("existing backups of {it} may now be deleted sooner"),
    )))
}

fn warn_of_obstacles(state: &State, request: &ApiRequest, scope: &BackupScope) {
    let subjects = state.data_in_scope(scope);
    let warnings = subjects
        .iter()
        .filter_map(|it| state.automatic_recovery_obstacle(it));
    for warning in warnings.take(WARNINGS_MAX) {
        request.effect.warn(&warning);
    }
}

pub(super) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let scope = scope(app, request).await?;
    let warnings = app
        .control
        .read(|s| check_retention(s, request, &scope, None))
        .await?;
    let command = BackupCommand::RemovePolicy(scope);
    app.propose(request, Command::Backup(command)).await?;
    for warning in warnings {
        request.effect.warn(&warning);
    }
    Ok(response::no_content())
}
