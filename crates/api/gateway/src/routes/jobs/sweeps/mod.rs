//! Handlers for `/sweeps`. A sweep and its beams (trials) are assembled from the underlying job,
//! tasks and results.

mod analysis;
pub(crate) mod cache;
mod column;
pub(crate) mod curve;
mod curves;
mod extend;
pub(crate) mod ranking;
mod streaming;
mod table;

use std::sync::Arc;

pub(crate) use analysis::analysis;
use axum::body::Body;
use axum::http::Response;
pub(crate) use cache::SweepCaches;
use prism_api::{BeamStatus, BestBeam, ObjectiveView, Op, SweepSummary, SweepView};
use prism_spec::Direction;
use prism_state::{Job, State};
use prism_types::{JobId, Reason, TaskState};
use serde::Serialize;
use serde_json::Value;
use streaming::BeamReader;
pub(crate) use table::beams;

use super::job_list::JobQuery;
use super::tasks::TaskRow;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{response, stream};
use crate::routes::jobs;

fn best(job: &Job) -> Option<BestBeam> {
    let best = job.best()?;
    let value = |index| job.sweep()?.beam(index)?.rungs.first().copied();
    let repeated = job.spec().sweep().filter(|work| work.seeds() > 1);
    Some(BestBeam {
        seeds: repeated.and_then(|work| work.repetitions(best.index).map(value).collect()),
        index: best.index,
        point: serde_json::from_str(&best.point).ok()?,
        runner: best.runner,
        result: serde_json::from_str(&best.result?).ok()?,
    })
}

fn summary(state: &State, job: &Job) -> SweepSummary {
    let (record, spec) = (job.record(), job.spec());
    SweepSummary {
        id: record.id,
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: state.owner(record.id.0).map(|owner| owner.display_name()),
        owner_token: state.owner(record.id.0).map(|owner| owner.token),
        task: spec.task.clone(),
        status: record.state,
        paused: record.paused,
        remote: super::remote::remote_view(job),
        counts: jobs::counts(job.counts()),
        objective: objective(job),
        best: best(job),
        labels: spec.labels.clone(),
        created: record.created,
        finished: record.finished,
    }
}

fn objective(job: &Job) -> Option<ObjectiveView> {
    let objective = job.spec().sweep()?.objective.as_ref();
    objective.map(|o| ObjectiveView {
        direction: match o.direction {
            Direction::Maximize => "maximize",
            Direction::Minimize => "minimize",
        }
        .to_owned(),
        metric: o.metric.clone(),
    })
}

/// Serialises the best beam, preserving the exact JSON of its point and result.
fn best_json(job: &Job) -> Option<String> {
    let best = job.best()?;
    let raw_fields = [("point", &*best.point), ("result", best.result.as_deref()?)];
    Some(with_raw_fields(&self::best(job)?, &raw_fields))
}

/// Serialises `view`, replacing the fields named in `raw_fields` with that raw JSON.
fn with_raw_fields(view: &impl Serialize, raw_fields: &[(&str, &str)]) -> String {
    let Ok(Value::Object(fields)) = serde_json::to_value(view) else {
        return "null".to_owned();
    };
    let fields = fields.iter().map(|(name, value)| {
        let text = raw_fields.iter().find(|(known, _)| known == name);
        let text = text.map_or_else(|| value.to_string(), |(_, text)| (*text).to_owned());
        format!("{}:{text}", Value::from(name.as_str()))
    });
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

/// Returns the sweep's view without beams, and the best beam as JSON.
fn frame(state: &State, job: &Job) -> Option<(SweepView, Option<String>)> {
    let (record, spec) = (job.record(), job.spec());
    let work = spec.sweep()?;
    let view = SweepView {
        id: record.id,
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: state.owner(record.id.0).map(|owner| owner.display_name()),
        owner_token: state.owner(record.id.0).map(|owner| owner.token),
        task: spec.task.clone(),
        status: record.state,
        paused: record.paused,
        remote: super::remote::remote_view(job),
        objective: objective(job),
        parameters: work.parameters(),
        repeat: Some(work.seeds()).filter(|seeds| *seeds > 1),
        runners: work.runners.iter().map(|r| r.name.clone()).collect(),
        completed: Vec::new(),
        pending: Vec::new(),
        best: best(job),
        results: None,
        aggregate: None,
        counts: jobs::counts(job.counts()),
        truncated: false,
        reason: record.cancel,
        message: jobs::non_empty(&record.message),
        message_beam: record.notes.task,
        after_jobs: jobs::after_jobs(state, job),
        labels: spec.labels.clone(),
        created: record.created,
        started: record.started,
        finished: record.finished,
    };
    Some((view, best_json(job)))
}

fn status_of(row: &TaskRow) -> Option<BeamStatus> {
    match row.task.state {
        TaskState::Completed if row.task.reason == Some(Reason::EarlyStopped) => {
            Some(BeamStatus::EarlyStopped)
        }
        TaskState::Completed => Some(BeamStatus::Done),
        TaskState::Failed => Some(BeamStatus::Failed),
        TaskState::Cancelled => Some(BeamStatus::Cancelled),
        TaskState::Queued | TaskState::Assigned | TaskState::Running | TaskState::Retrying => None,
    }
}

async fn id_of(app: &App, request: &ApiRequest) -> ApiResult<JobId> {
    let text = request.param("id")?;
    let found = |s: &State| {
        jobs::find(s, text, &request.visibility(), true).map(|job| (job.id(), job.spec().clone()))
    };
    let (id, spec) = app.control.read(found).await?;
    request.check_namespace(&id.to_string(), spec.namespace.as_str())?;
    Ok(id)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = id_of(app, request).await?;
    let _hold = app.control.hold(id);
    if let Some(limit) = request.query.duration("wait") {
        crate::handler::watch::job_end(app, request, id, limit).await?;
    }
    respond(app, id, request.query.flag("summary")).await
}

/// The response for one sweep.
pub async fn respond(app: &Arc<App>, id: JobId, omit_beams: bool) -> ApiResult<Response<Body>> {
    if !omit_beams {
        return by_id(app, id).await;
    }
    let found = app.control.read(|s| frame(s, s.job(id)?)).await;
    let (view, best) = found.ok_or_else(|| removed_error(id))?;
    let view = SweepView {
        truncated: true,
        ..view
    };
    let best = best.as_deref().unwrap_or("null");
    Ok(response::with_type(
        "application/json",
        with_raw_fields(&view, &[("best", best)]),
    ))
}

fn removed_error(id: JobId) -> ApiError {
    ApiError::not_found(format!("sweep {id} no longer exists"))
}

/// Streams a sweep with all its beams. Also used to respond after a submission or change.
pub(crate) async fn by_id(app: &Arc<App>, id: JobId) -> ApiResult<Response<Body>> {
    let found = app
        .control
        .read(|s| {
            let job = jobs::by_id_in(s, id)?;
            let frame = frame(s, job).ok_or_else(|| removed_error(id))?;
            Ok::<_, ApiError>((frame, BeamReader::new(app, job)))
        })
        .await;
    let (frame, beams) = found?;
    Ok(stream::response(app, "application/json", |sink| {
        streaming::write(beams, frame, sink)
    }))
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let query = JobQuery::of(request)?;
    let summary_json = |s: &State, job: &Job| {
        with_raw_fields(
            &summary(s, job),
            &[("best", best_json(job).as_deref().unwrap_or("null"))],
        )
    };
    let page = query.page(app, summary_json).await;
    response::json(&prism_api::CountedPage {
        items: response::verbatim(page.items.into_iter())?,
        next: page.next,
        counts: page.counts,
    })
}

pub(crate) async fn act(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let id = match request.route.op {
        Op::SweepExtend => extend::extend(app, &request).await?,
        _ => jobs::change(app, &request, true).await?,
    };
    by_id(app, id).await
}

/// `GET /sweeps/{id}/results`
pub(crate) async fn results(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = id_of(app, request).await?;
    let beams = app
        .control
        .read(|s| s.job(id).map(|job| BeamReader::new(app, job)));
    let beams = beams.await.ok_or_else(|| removed_error(id))?;
    if request.preferred_type(&["application/json", "text/csv"]) != "text/csv" {
        return Ok(stream::response(app, "application/json", |sink| {
            streaming::write_completed(beams, sink)
        }));
    }
    // Any beam, even the last, may add a column, so the beams are read twice.
    let columns = streaming::columns(beams.clone()).await?;
    Ok(stream::response(app, "text/csv; charset=utf-8", |sink| {
        streaming::write_rows(beams, columns, sink)
    }))
}
