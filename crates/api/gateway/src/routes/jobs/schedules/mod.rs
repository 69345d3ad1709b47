//! Handlers for `/schedules`.

mod apply;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{Op, ScheduleRunView, ScheduleView};
use prism_state::{Command, Reply, ScheduleChange, ScheduleCommand, ScheduleRecord, State};
use prism_types::ScheduleId;

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};
use crate::routes::jobs;

pub(crate) use apply::apply;

fn view(state: &State, record: &ScheduleRecord, runs: usize) -> ScheduleView {
    let (spec, owner) = (state.scheduled_spec(record.id), record.owner.as_ref());
    let refusal = spec
        .zip(record.next_due)
        .and_then(|(spec, due)| state.check_submitter(owner, spec, due).err());
    let runs = record
        .runs
        .iter()
        .rev()
        .take(runs)
        .map(|run| ScheduleRunView {
            due: run.due,
            through: run.through,
            manual: run.manual,
            outcome: run.outcome,
            job: run.job,
            status: run
                .job
                .and_then(|id| state.job(id))
                .map(|job| job.record().state),
            message: run.message.clone(),
        });
    ScheduleView {
        id: record.id,
        name: record.name.clone(),
        namespace: record.namespace.clone(),
        labels: spec.map(|spec| spec.labels.clone()).unwrap_or_default(),
        cron: record.timing.cron.clone(),
        time_zone: record.timing.time_zone.clone(),
        overlap: record.timing.overlap,
        missed: record.timing.missed,
        paused: record.paused,
        next_run: record.next_due,
        owner: owner.map(|owner| owner.name.to_string()),
        warning: refusal.map(|why| format!("at the next run, {}", why.message)),
        created: record.created,
        updated: record.updated,
        active: state
            .active_runs(record)
            .iter()
            .map(|job| job.id())
            .collect(),
        runs: runs.collect(),
    }
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = list::Filter::from_request(request)?;
    let mut all: Vec<ScheduleView> = app
        .control
        .read(|s| {
            let is_listed = |id| {
                s.scheduled_spec(id)
                    .is_some_and(|spec| filter.matches(&spec.labels, &spec.namespace))
            };
            s.schedules()
                .filter(|it| filter.search.matches(it.name.as_str(), it.id.0) && is_listed(it.id))
                .map(|it| view(s, it, 1))
                .collect()
        })
        .await;
    let key = |it: &ScheduleView| format!("{}.{}", it.namespace, it.name);
    all.sort_by_cached_key(key);
    response::json(&list::paginate(request, all, "cron", key)?)
}

/// As for secrets, a name refers to the request's namespace.
async fn find(app: &App, request: &ApiRequest) -> ApiResult<ScheduleId> {
    let (text, mut visibility) = (request.param("name")?, request.visibility());
    if text.parse::<ScheduleId>().is_err() {
        visibility.within = Some(app.namespace(request).await?);
    }
    let find = |s: &State| s.find_schedule(text, &visibility).map(|it| it.id);
    Ok(app.control.read(find).await?)
}

async fn by_id(app: &App, id: ScheduleId) -> ApiResult<Response<Body>> {
    let found = app
        .control
        .read(|s| s.schedule(id).map(|it| view(s, it, usize::MAX)))
        .await;
    response::json(&found.ok_or_else(|| ApiError::not_found(format!("schedule {id} was removed")))?)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    by_id(app, find(app, request).await?).await
}

/// The stored reply to a repeated request.
async fn first_reply(app: &App, request: &ApiRequest) -> ApiResult<Option<Reply>> {
    let Some(key) = &request.key else {
        return Ok(None);
    };
    Ok(app
        .control
        .read(|s| prism_state::stored_reply(s, key, app.control.now()))
        .await?)
}

/// Serves pause, resume, run and remove.
pub(crate) async fn change(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    request.no_body()?;
    let change = match request.route.op {
        Op::ScheduleRemove => ScheduleChange::Remove,
        Op::ScheduleResume => ScheduleChange::Resume,
        Op::ScheduleRun => ScheduleChange::Run,
        _ => ScheduleChange::Pause,
    };
    let reply = match first_reply(app, request).await? {
        Some(reply) => reply,
        None => {
            let id = find(app, request).await?;
            app.propose(
                request,
                Command::Schedule(ScheduleCommand::Change { id, change }),
            )
            .await?
        }
    };
    match reply {
        Reply::JobCreated { id } => jobs::job_response(app, id).await,
        _ if change == ScheduleChange::Remove => Ok(response::no_content()),
        _ => get(app, request).await,
    }
}
