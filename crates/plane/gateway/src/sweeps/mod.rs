//! Handlers for `/sweeps`. A sweep and its beams (trials) are assembled from the underlying job,
//! tasks and results.

mod analysis;
pub(crate) mod cache;
mod column;
pub(crate) mod curve;
mod curves;
mod extend;
pub(crate) mod ranking;
mod table;
mod whole;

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
pub(crate) use table::beams;
use whole::BeamReader;

use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::job_list::JobQuery;
use crate::tasks::TaskRow;
use crate::{answer, jobs, stream};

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
        owner: state.owner(record.id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(record.id.0).map(|by| by.token),
        task: spec.task.clone(),
        status: record.state,
        paused: record.paused,
        remote: crate::clusters::remote_view(job),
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

/// The best beam as JSON that has lost nothing.
fn best_text(job: &Job) -> Option<String> {
    let best = job.best()?;
    let texts = [("point", &*best.point), ("result", best.result.as_deref()?)];
    Some(with_texts(&self::best(job)?, &texts))
}

/// What is to be sent, with some of its fields as the JSON that these texts are.
fn with_texts(view: &impl Serialize, texts: &[(&str, &str)]) -> String {
    let Ok(Value::Object(fields)) = serde_json::to_value(view) else {
        return "null".to_owned();
    };
    let fields = fields.iter().map(|(name, value)| {
        let text = texts.iter().find(|(known, _)| known == name);
        let text = text.map_or_else(|| value.to_string(), |(_, text)| (*text).to_owned());
        format!("{}:{text}", Value::from(name.as_str()))
    });
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

/// The sweep without its beams, and the best one as JSON.
fn frame(state: &State, job: &Job) -> Option<(SweepView, Option<String>)> {
    let (record, spec) = (job.record(), job.spec());
    let work = spec.sweep()?;
    let view = SweepView {
        id: record.id,
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: state.owner(record.id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(record.id.0).map(|by| by.token),
        task: spec.task.clone(),
        status: record.state,
        paused: record.paused,
        remote: crate::clusters::remote_view(job),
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
        message: jobs::some(&record.message),
        message_beam: record.notes.task,
        after_jobs: jobs::after_jobs(state, job),
        labels: spec.labels.clone(),
        created: record.created,
        started: record.started,
        finished: record.finished,
    };
    Some((view, best_text(job)))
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
    request.means(&id.to_string(), spec.namespace.as_str())?;
    Ok(id)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = id_of(app, request).await?;
    let _kept_until_read = app.control.hold(id);
    if let Some(limit) = request.query.duration("wait") {
        crate::watch::job_end(app, request, id, limit).await?;
    }
    respond(app, id, request.query.flag("summary")).await
}

/// The response for one sweep.
pub(crate) async fn respond(
    app: &Arc<App>,
    id: JobId,
    omit_beams: bool,
) -> ApiResult<Response<Body>> {
    if !omit_beams {
        return by_id(app, id).await;
    }
    let found = app.control.read(|s| frame(s, s.job(id)?)).await;
    let (view, best) = found.ok_or_else(|| gone(id))?;
    let view = SweepView {
        truncated: true,
        ..view
    };
    let best = best.as_deref().unwrap_or("null");
    Ok(answer::of(
        "application/json",
        with_texts(&view, &[("best", best)]),
    ))
}

fn gone(id: JobId) -> ApiError {
    ApiError::not_found(format!("sweep {id} no longer exists"))
}

/// A sweep with all its beams; also the answer about one that was just submitted or changed.
pub(crate) async fn by_id(app: &Arc<App>, id: JobId) -> ApiResult<Response<Body>> {
    let found = app
        .control
        .read(|s| {
            let job = jobs::by_id_in(s, id)?;
            let frame = frame(s, job).ok_or_else(|| gone(id))?;
            Ok::<_, ApiError>((frame, BeamReader::of(app, job)))
        })
        .await;
    let (frame, beams) = found?;
    Ok(stream::answer(app, "application/json", |sink| {
        whole::write(beams, frame, sink)
    }))
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let query = JobQuery::of(request)?;
    let exact = |s: &State, job: &Job| {
        with_texts(
            &summary(s, job),
            &[("best", best_text(job).as_deref().unwrap_or("null"))],
        )
    };
    let page = app
        .control
        .read(|s| query.page(s, |job| exact(s, job)))
        .await;
    answer::json(&prism_api::CountedPage {
        items: answer::verbatim(page.items.into_iter())?,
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
        .read(|s| s.job(id).map(|job| BeamReader::of(app, job)));
    let beams = beams.await.ok_or_else(|| gone(id))?;
    if request.prefers(&["application/json", "text/csv"]) != "text/csv" {
        return Ok(stream::answer(app, "application/json", |sink| {
            whole::write_completed(beams, sink)
        }));
    }
    // The last beam may have a column of its own, so they are read twice.
    let columns = whole::columns(beams.clone()).await?;
    Ok(stream::answer(app, "text/csv; charset=utf-8", |sink| {
        whole::write_rows(beams, columns, sink)
    }))
}
