//! Handlers for `/jobs`: list, read and modify jobs.

pub(crate) mod attempts;
pub(crate) mod handlers;
pub(crate) mod history;
pub(crate) mod job_list;
pub(crate) mod job_progress;
pub(crate) mod log_location;
pub(crate) mod output;
pub(crate) mod outputs;
pub(crate) mod pool_admission;
pub(crate) mod remote;
pub(crate) mod resubmit;
pub(crate) mod results;
pub(crate) mod retry;
pub(crate) mod schedules;
pub(crate) mod stage_cache;
pub(crate) mod submit;
pub(crate) mod sweeps;
pub(crate) mod tasks;
mod update;

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{JobInputView, JobKind, JobView, Op, SelectedJobView, TaskCounts};
use prism_spec::{JobSpec, MicroVmSpec, TaskSpec, Work};
use prism_state::{Command, Counts, Job, JobCommand, State, Visibility, infeasible_reason};
use prism_types::{JobId, JobState, TaskState};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{response, watch};
use crate::routes::jobs::handlers::JobRoutes;
use crate::routes::jobs::job_list::JobQuery;

pub(crate) fn no_tasks() -> TaskCounts {
    counts(Counts::default())
}

/// Converts a job's counts to their API view.
pub fn counts(counts: Counts) -> TaskCounts {
    let of = |state| u64::from(counts.of(state));
    TaskCounts {
        total: u64::from(counts.total()),
        queued: of(TaskState::Queued),
        assigned: of(TaskState::Assigned),
        running: of(TaskState::Running),
        completed: of(TaskState::Completed),
        failed: of(TaskState::Failed),
        retrying: of(TaskState::Retrying),
        cancelled: of(TaskState::Cancelled),
    }
}

pub(crate) fn add(a: &TaskCounts, b: &TaskCounts) -> TaskCounts {
    TaskCounts {
        total: a.total + b.total,
        queued: a.queued + b.queued,
        assigned: a.assigned + b.assigned,
        running: a.running + b.running,
        completed: a.completed + b.completed,
        failed: a.failed + b.failed,
        retrying: a.retrying + b.retrying,
        cancelled: a.cancelled + b.cancelled,
    }
}

/// Returns `None` for an empty string.
pub fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// The dependencies to which the job names in the spec's `after` field resolved, if any.
pub(crate) fn after_jobs(state: &State, job: &Job) -> Option<Vec<SelectedJobView>> {
    let names = &job.record().resolved.names;
    let views = names.iter().map(|selected| SelectedJobView {
        name: selected.name.to_string(),
        id: selected.id,
        owner: state.owner(selected.id.0).map(|by| by.display_name()),
        other_active: selected.other_active,
    });
    (!names.is_empty()).then(|| views.collect())
}

/// The jobs that `inputs` selected, if there are any.
fn inputs(state: &State, job: &Job) -> Option<Vec<JobInputView>> {
    let written = job.spec().attached.job_inputs.iter();
    let pairs = written.zip(&job.record().resolved.inputs);
    let views = pairs.map(|(input, resolved)| JobInputView {
        name: (state.job(resolved.job))
            .map_or_else(|| input.source.clone(), |it| it.spec().name.to_string()),
        id: resolved.job,
        trial: resolved.trial(),
        at: input.at.clone(),
    });
    Some(Vec::from_iter(views)).filter(|views| !views.is_empty())
}

/// A job's view. Lists omit the fields that `detailed` adds.
pub fn view(state: &State, job: &Job, detailed: bool) -> JobView {
    let (record, spec) = (job.record(), job.spec());
    let note = record
        .notes
        .ignored_error
        .then_some(prism_types::RunNote::IgnoredError);
    JobView {
        id: record.id,
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: state.owner(record.id.0).map(|by| by.display_name()),
        owner_token: state.owner(record.id.0).map(|by| by.token),
        kind: match spec.work {
            Work::Array { .. } => JobKind::Array,
            Work::List { .. } => JobKind::List,
            Work::Map { .. } => JobKind::Map,
            Work::Sweep(_) => JobKind::Sweep,
        },
        task: spec.task.clone(),
        status: record.state,
        paused: record.paused,
        remote: remote::remote_view(job),
        counts: counts(job.counts()),
        priority: spec.priority,
        group: spec.group.as_ref().map(ToString::to_string),
        after: spec.after.clone(),
        after_jobs: after_jobs(state, job),
        inputs: inputs(state, job),
        labels: spec.labels.clone(),
        reason: record.cancel,
        message: non_empty(&record.message),
        notes: (!record.message.is_empty()).then(|| note.into_iter().collect()),
        created: record.created,
        started: record.started,
        finished: record.finished,
        emulating_nodes: detailed.then(|| emulating_nodes(state, spec)).flatten(),
        spec: detailed.then(|| shown_spec(job)).flatten(),
    }
}

/// The spec as JSON, truncated to its first 100 listed tasks or input lines.
fn shown_spec(job: &Job) -> Option<serde_json::Value> {
    let shown = job.spec().truncated(100);
    let mut json = serde_json::to_value(&shown).ok()?;
    if shown.task_count() < job.spec().task_count() {
        json["shortened"] = true.into();
    }
    Some(json)
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let query = JobQuery::of(request)?;
    response::json(&query.page(app, |s, job| view(s, job, false)).await)
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let visibility = request.visibility();
    let mut found = app
        .control
        .read(|s| s.find_job(text, &visibility).map(|job| view(s, job, true)))
        .await?;
    if let Some(limit) = request.query.duration("wait")
        && !found.status.is_final()
    {
        let _retention_hold = app.control.hold(found.id);
        watch::job_end(app, request, found.id, limit).await?;
        // Look up by ID, because the name may refer to a newer job by now.
        let id = found.id.to_string();
        let reload = |s: &State| s.find_job(&id, &visibility).map(|job| view(s, job, true));
        found = app.control.read(reload).await?;
    }
    if let Some(seconds) = request.query.number("hold") {
        app.control
            .hold_for(found.id, std::time::Duration::from_secs(seconds));
    }
    response::json(&with_cause(app, found).await?)
}

/// The last view of a job that was recently removed from a namespace with webhooks.
pub fn removed_view(app: &App, id: prism_types::Id) -> Option<JobView> {
    app.state::<JobRoutes>().removed.get(id)
}

/// Appends the cause of the job's failure to its message.
pub async fn with_cause(app: &App, mut found: JobView) -> ApiResult<JobView> {
    if found.status != JobState::Completed
        && let Some(why) = history::failure(app, found.id).await?
    {
        found.message = Some(match found.message {
            Some(message) => format!("{message}; {why}"),
            None => why,
        });
    }
    Ok(found)
}

/// Resolves the job of a stream. A resumed stream stays with its original job, even if the name now
/// refers to a newer one.
pub(crate) async fn streamed_job(
    app: &App,
    request: &ApiRequest,
    resumed: Option<JobId>,
) -> ApiResult<JobId> {
    let (text, visibility) = (request.param("id")?, request.visibility());
    let find = |s: &State| {
        let Some(id) = resumed else {
            return Ok(s.find_job(text, &visibility)?.id());
        };
        let job = s
            .find_job(&id.to_string(), &visibility)
            .map_err(|why| crate::handler::sse::expired(&why.message))?;
        let matches = job.spec().name.as_str() == text || s.find_job(text, &visibility)?.id() == id;
        matches
            .then_some(id)
            .ok_or_else(crate::handler::sse::invalid_event_id)
    };
    app.control.read(find).await
}

/// Finds a job by ID or name. If `sweep` is true, the job must be a sweep.
pub fn find<'a>(
    state: &'a State,
    text: &str,
    visibility: &Visibility,
    sweep: bool,
) -> ApiResult<&'a Job> {
    let job = state.find_job(text, visibility)?;
    if sweep && job.spec().sweep().is_none() {
        return Err(ApiError::not_found(format!(
            "{text} is a job, not a sweep; see GET /api/v1/jobs/{text}"
        )));
    }
    Ok(job)
}

/// Proposes the route's action and returns the job's ID.
pub async fn change(app: &Arc<App>, request: &ApiRequest, sweep: bool) -> ApiResult<JobId> {
    let text = request.param("id")?;
    let visibility = request.visibility();
    let found =
        |s: &State| find(s, text, &visibility, sweep).map(|job| (job.id(), job.spec().clone()));
    let (id, spec) = app.control.read(found).await?;
    request.check_namespace(&id.to_string(), spec.namespace.as_str())?;
    let tasks = request
        .query
        .text("tasks")
        .map(|text| parse_task_list(text, Some(&spec)));
    let indexes = request
        .query
        .text("indexes")
        .map(|text| parse_task_list(text, None));
    let tasks = tasks
        .into_iter()
        .chain(indexes)
        .reduce(|a, b| Ok([a?, b?].concat()))
        .transpose()?;
    let command = match (request.route.op, tasks) {
        (Op::JobRetry, tasks) => retry::command(app, request, id, tasks).await?,
        (Op::JobCancel, Some(tasks)) => Command::Job(JobCommand::CancelTasks { id, tasks }),
        (Op::JobUpdate | Op::SweepUpdate, _) => update::command(app, request, id).await?,
        (Op::SweepFinish, _) => Command::Job(JobCommand::FinishSweep { id }),
        (Op::JobPause | Op::SweepPause, _) => Command::Job(JobCommand::Pause { id }),
        (Op::JobResume | Op::SweepResume, _) => Command::Job(JobCommand::Resume { id }),
        _ => Command::Job(JobCommand::Cancel { id }),
    };
    app.propose(request, command).await?;
    Ok(id)
}

/// Maximum number of tasks listed in one request.
const LISTED_TASKS_MAX: usize = 100_000;

/// Resolves `text` to a task index: first as a task name, which may be numeric, and then as an index.
pub(crate) fn task_of(spec: &JobSpec, text: &str) -> Option<u32> {
    let named = match &spec.work {
        Work::List { tasks } => {
            let has_name = |task: &TaskSpec| task.name.as_ref().is_some_and(|n| n.as_str() == text);
            tasks.iter().position(has_name)
        }
        Work::Sweep(sweep) if text == "aggregate" => return sweep.aggregate_index(),
        _ => None,
    };
    let number = || text.parse().ok();
    named.map_or_else(number, |index| u32::try_from(index).ok())
}

/// Parses a list of tasks: numbers and ranges such as `2,5,7-9`, or names.
fn parse_task_list(text: &str, spec: Option<&JobSpec>) -> ApiResult<Vec<u32>> {
    let (field, names) = if spec.is_some() {
        ("tasks", "names, ")
    } else {
        ("indexes", "")
    };
    let invalid = |part: &str| {
        ApiError::invalid(format!(
            "{field}: expected {names}numbers and ranges such as 2,5,7-9, found {part:?}"
        ))
        .detail("field", field)
    };
    let listed = match spec.map(|spec| &spec.work) {
        Some(Work::List { tasks }) => &tasks[..],
        _ => &[],
    };
    let names = listed.iter().zip(0..);
    let names: HashMap<&str, u32> = names
        .filter_map(|(task, index)| Some((task.name.as_ref()?.as_str(), index)))
        .collect();
    // A range expands to its numbers, each of which may be a task name.
    let index_of = |number: u32| names.get(&*number.to_string()).copied().unwrap_or(number);
    let mut all = Vec::new();
    for part in text.split(',').map(str::trim) {
        if let Some(index) = spec.and_then(|spec| task_of(spec, part)) {
            all.push(index);
            continue;
        }
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let number = |text: &str| text.trim().parse::<u32>().map_err(|_| invalid(part));
        let (first, last) = (number(first)?, number(last)?);
        if last < first {
            return Err(invalid(part));
        }
        all.extend((first..=last).take(LISTED_TASKS_MAX + 1).map(index_of));
        if all.len() > LISTED_TASKS_MAX {
            return Err(ApiError::invalid(format!(
                "{field}: more than {LISTED_TASKS_MAX} are listed; list fewer, or omit the list to select all"
            )));
        }
    }
    Ok(all)
}

pub(crate) async fn handle_change(
    app: &Arc<App>,
    request: ApiRequest,
) -> ApiResult<Response<Body>> {
    let id = change(app, &request, false).await?;
    job_response(app, id).await
}

/// Builds the response for a job that was just changed.
pub async fn job_response(app: &Arc<App>, id: JobId) -> ApiResult<Response<Body>> {
    let found = |s: &State| by_id_in(s, id).map(|job| view(s, job, false));
    response::json(&app.control.read(found).await?)
}

/// Looks up a job that the caller has already been allowed to see. The error explains its removal.
pub fn by_id_in(state: &State, id: JobId) -> ApiResult<&Job> {
    match state.job(id) {
        Some(job) => Ok(job),
        None => Ok(state.find_job(&id.to_string(), &Visibility::everything())?),
    }
}

/// `DELETE /jobs/{id}` and `DELETE /sweeps/{id}`: returns the job as it was, without the text
/// fields, which may be too large for the replay cache.
pub(crate) async fn remove(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (text, visibility) = (request.param("id")?, request.visibility());
    let is_sweep = request.route.op == Op::SweepRemove;
    // A retry with the same key must not remove the next job of that name.
    let once = async {
        let found = |s: &State| find(s, text, &visibility, is_sweep).map(|job| view(s, job, false));
        let job = app.control.read(found).await?;
        request.check_namespace(&job.id.to_string(), &job.namespace)?;
        let is_repeated = |s: &State| request.key.as_ref().is_some_and(|key| s.has_key(&key.key));
        if app.control.read(is_repeated).await {
            let mut error =
                ApiError::not_found("a job was already removed with this idempotency key");
            error.rejection.outcome = prism_types::Outcome::Applied;
            return Err(error);
        }
        if app
            .control
            .read(|s| {
                s.webhooks()
                    .any(|hook| hook.namespace.as_str() == job.namespace)
            })
            .await
        {
            app.state::<JobRoutes>()
                .removed
                .keep(job.id.0, with_cause(app, job.clone()).await?);
        }
        app.propose(request, Command::Job(JobCommand::Remove { id: job.id }))
            .await?;
        let (after, labels) = Default::default();
        Ok(response::line(&JobView {
            after,
            after_jobs: None,
            labels,
            message: None,
            task: String::new(),
            ..job
        }))
    };
    let json = app.replays.once(request.key.as_ref(), once).await?;
    Ok(response::with_type("application/json", json))
}

const NAMED_NODES_MAX: usize = 10;

/// The nodes that would run the job's tasks on an emulated CPU.
pub(crate) fn emulating_nodes(state: &State, spec: &JobSpec) -> Option<Vec<String>> {
    if !spec.isolation.is_guest() {
        return None;
    }
    let emulating = state.nodes().map(|node| node.record()).filter(|node| {
        let driver = node.offers.drivers.get(MicroVmSpec::KIND);
        driver.is_some_and(|driver| driver.emulated) && infeasible_reason(node, spec).is_none()
    });
    let names = Vec::from_iter(
        emulating
            .take(NAMED_NODES_MAX)
            .map(|node| node.name.to_string()),
    );
    (!names.is_empty()).then_some(names)
}
