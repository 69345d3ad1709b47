//! Handler for `/explain/{id}`: explains the state of a job, task, sandbox, workload, agent or node,
//! with a scheduling verdict for each node.

mod agent;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ExplainView, RECENT_TROUBLE};
use prism_diagnostics::error_summary::summarize_failure;
use prism_scheduler::Explanation;
use prism_state::{AllowanceCheck, Job, JobFilter, RemovedRecord, State, Visibility};
use prism_types::{
    ExitStatus, JobId, JobState, MessageMarker, Millis, NodeId, NodeState, Reason, Rejection,
    TaskState, WorkloadId, exit_text,
};
use serde_json::{Value, json};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{response, workload_lookup};
use crate::listener::leader_router::now;
use crate::routes::jobs::{self, attempts, history, tasks};
use crate::routes::workloads;
use crate::routes::workloads::explain::candidates;

const HOUR: Millis = Millis(3_600_000);
/// The number of recent jobs scanned for a node's task failures.
const JOBS_SCANNED: usize = 1_000;

/// The object that the request's ID or name resolves to.
enum Subject {
    Job(JobId),
    Task(JobId, u32),
    Sandbox(prism_types::InstanceId),
    Workload(WorkloadId),
    Agent(prism_types::AgentId),
    Instance(prism_types::InstanceId),
    Node,
}

type NamedSubject = (Subject, String, Option<Reason>);

fn resolve(state: &State, text: &str, visibility: &Visibility) -> Result<NamedSubject, Rejection> {
    let task = text.rsplit_once('.').and_then(|(job, task)| {
        let job = state.lookup_job(job, visibility).ok()??;
        Some((job, jobs::task_of(job.spec(), task)?))
    });
    if let Some((job, index)) = task
        && let Some(view) = state.task(job.id(), index)
    {
        let status = view.state.to_string();
        return Ok((Subject::Task(job.id(), index), status, view.reason));
    }
    if let Some(job) = state.lookup_job(text, visibility)? {
        let record = job.record();
        return Ok((
            Subject::Job(job.id()),
            record.state.to_string(),
            record.cancel,
        ));
    }
    let sandbox = state.find_sandbox(text, visibility).ok();
    if let Some(sandbox) = sandbox.or_else(|| state.last_sandbox(text, visibility)) {
        return Ok((
            Subject::Sandbox(sandbox.id),
            sandbox.state.to_string(),
            sandbox.reason,
        ));
    }
    if let Some(instance) = text.parse().ok().and_then(|id| state.instance(id))
        && state
            .workload_of(instance)
            .is_some_and(|workload| visibility.can_access(&workload.namespace))
    {
        return Ok((Subject::Instance(instance.id), String::new(), None));
    }
    match state.find_node(text) {
        Ok(node) => Ok((Subject::Node, node.record().state.to_string(), None)),
        Err(_) => {
            if let Some(id) = workload_lookup::search(state, text, visibility)? {
                return Ok((Subject::Workload(id), String::new(), None));
            }
            if let Some(agent) = state.search_agent(text, visibility)? {
                return Ok((Subject::Agent(agent.id), String::new(), None));
            }
            let head = text.split('.').next().unwrap_or(text);
            state.lookup_job(head, visibility)?;
            let mut kinds = ["job", "sandbox", "snapshot"].into_iter();
            let removed = kinds.find_map(|kind| state.find_removed(kind, head, visibility));
            let why = format!("there is no job, task (JOB.INDEX), sandbox or node {text:?}");
            Err(removed.map_or(
                Rejection::new(Reason::NotFound, why),
                RemovedRecord::rejection,
            ))
        }
    }
}

/// Resolves the subject of an explanation, and returns it if it is a task.
pub fn find_task(
    state: &State,
    text: &str,
    visibility: &Visibility,
) -> Result<Option<(JobId, u32)>, Rejection> {
    Ok(match resolve(state, text, visibility)?.0 {
        Subject::Task(job, index) => Some((job, index)),
        _ => None,
    })
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let visibility = request.visibility();
    let resolved = app.control.read(|s| resolve(s, text, &visibility)).await;
    let (subject, status, reason) = resolved?;
    let empty_view = |kind: &str| ExplainView {
        subject: text.to_owned(),
        kind: kind.to_owned(),
        status: status.clone(),
        summary: String::new(),
        advice: String::new(),
        candidates: Vec::new(),
        pools: None,
        cluster: None,
        details: json!({}),
    };
    let mut view = match subject {
        Subject::Job(id) => {
            let found = app.control.explain(&id.to_string()).await?;
            job(app, id, with_explanation(empty_view("job"), found)).await?
        }
        Subject::Sandbox(id) => {
            let found = app.control.explain(&id.to_string()).await?;
            let mut view = with_explanation(empty_view("sandbox"), found);
            let limit = |s: &State| AllowanceCheck::new(s).instance_reason(s.sandbox(id)?);
            if let Some(why) = app.control.read(limit).await {
                view.details["allowance"] = Value::String(why);
            }
            view
        }
        Subject::Workload(id) => return response::json(&workloads::explanation(app, id).await?),
        Subject::Instance(id) => {
            return response::json(&workloads::instance_explanation(app, id).await?);
        }
        Subject::Task(job, index) => task(app, job, index, empty_view("task")).await?,
        Subject::Agent(id) => agent::explain(app, request, id, empty_view("agent")).await?,
        Subject::Node => node(app, text, empty_view("node")).await?,
    };
    // The error code leads to the documentation page for the reason.
    view.details["code"] = reason.map_or(Value::Null, |r| r.as_code().into());
    response::json(&view)
}

fn with_explanation(mut view: ExplainView, found: Explanation) -> ExplainView {
    view.summary.clone_from(&found.sentence);
    view.candidates = candidates(found);
    view
}

/// Adds why and where the job's tasks fail, and a note from one of the first completed tasks.
async fn job(app: &App, id: JobId, mut view: ExplainView) -> ApiResult<ExplainView> {
    let (completed, failing_nodes, details, cause) = app
        .control
        .read(|s| {
            let record = s.job(id).map(prism_state::Job::record);
            let completed = record.is_some_and(|r| r.state == JobState::Completed);
            let finished = record.and_then(|r| r.finished);
            let cause = s.root_failed_dependency(id);
            let cause = cause.map(|job| (job.id(), job.spec().name.clone()));
            let failed = s.job(id).map(|job| job.counts().of(TaskState::Failed));
            let details = json!({ "owner": s.owner(id.0).map(|by| &*by.name), "finished": finished, "failed": failed });
            (completed, history::bad_nodes(s, id), details, cause)
        })
        .await;
    let last_failure = match cause {
        _ if completed => None,
        Some((first, name)) => {
            let failure = history::failure(app, first).await?;
            failure.map(|failure| format!("{name}: {failure}"))
        }
        None => history::failure(app, id).await?,
    };
    let first = tasks::records(app, id, 0, tasks::PAGE_BYTES).await?;
    let note = first.with_notes().next();
    let note = note.map(|r| format!("task {} completed: {}", r.index, r.report.detail));
    for detail in failing_nodes.into_iter().chain(note).chain(last_failure) {
        view.summary = format!("{}; {detail}", view.summary);
    }
    view.details = details;
    app.control.read(|s| add_offload(s, id, &mut view)).await;
    Ok(view)
}

/// Adds the explanations for running the job on autoscaling pools or a remote cluster.
fn add_offload(state: &State, id: JobId, view: &mut ExplainView) {
    let Some(job) = state.job(id) else {
        return;
    };
    view.pools = crate::routes::nodes::pools::candidates(state, job, now());
    view.cluster = crate::routes::jobs::remote::explain_job(state, job, now());
    // This cluster's scheduler and nodes are irrelevant to a job that runs on a remote cluster.
    let (record, counts) = (job.record(), job.counts());
    let is_held_here = record.paused || !record.waiting_for.is_empty();
    if job.remote().is_some() && !record.state.is_final() && !is_held_here {
        let (finished, total) = (counts.finished(), counts.total());
        view.summary = format!(
            "{finished} of {total} tasks have finished, and {} are on nodes",
            counts.placed()
        );
        if !record.message.is_empty() {
            view.summary += &format!("; {}", record.message);
        }
        view.candidates.clear();
    }
}

/// Describes a task's earlier attempts, as far as they are known.
async fn earlier_attempts(app: &App, job: JobId, row: &tasks::TaskRow) -> ApiResult<String> {
    let task = &row.task;
    let mut parts = Vec::from_iter(attempts::last_interruption(task, &row.earlier_attempts));
    // The second condition covers `job retry`, which resets the failure count.
    if task.failures > 0 || task.attempt > 1 + task.losses {
        parts.extend(history::last_failure(app, job, task).await?);
    }
    let parts = parts.into_iter().map(|part| format!("; {part}"));
    Ok(parts.collect())
}

async fn task(app: &App, job: JobId, index: u32, mut view: ExplainView) -> ApiResult<ExplainView> {
    let not_found = || ApiError::not_found(format!("task {index} of job {job} no longer exists"));
    let row = tasks::rows(app, job, index, 1)
        .await
        .pop()
        .ok_or_else(not_found)?;
    let mut records = tasks::records(app, job, index, 0).await?;
    let record = tasks::record_of(&row, &mut records);
    let message = message(app, job, record.as_ref()).await;
    let notes = record.as_ref().and_then(tasks::notes).unwrap_or_default();
    let signal = record.as_ref().and_then(|r| match r.report.exit {
        ExitStatus::Signal(signal) => Some(signal),
        _ => None,
    });
    let node_name = row.node.as_deref().unwrap_or("no node");
    let code = record.as_ref().and_then(|r| match r.report.exit {
        ExitStatus::Code(code) => Some(format!(" {}", exit_text(code))),
        _ => None,
    });
    let why = row.task.reason.map_or_else(String::new, |reason| {
        let code = code.filter(|_| reason == Reason::ExitCode);
        format!(" ({reason}{})", code.unwrap_or_default())
    });
    let earlier = match row.task.state {
        // The summary already reports the last failure.
        TaskState::Failed => String::new(),
        _ => earlier_attempts(app, job, &row).await?,
    };
    let attempt = row.task.attempt;
    let text = match row.task.state {
        TaskState::Queued => {
            let found = app.control.explain(&job.to_string()).await?;
            view = with_explanation(view, found);
            format!("waiting to be scheduled: {}{earlier}", view.summary)
        }
        TaskState::Retrying if row.task.reason == Some(Reason::Cancelled) => format!(
            "this single-instance task starts {} after the retry, to ensure that the cancelled attempt has stopped",
            prism_types::LEASE_WAIT
        ),
        TaskState::Retrying => format!("waiting to be retried{why}{earlier}"),
        TaskState::Assigned => format!("assigned to {node_name} and waiting to start{earlier}"),
        TaskState::Running => format!("attempt {attempt} is running on {node_name}{earlier}"),
        TaskState::Cancelled if row.node.is_none() => {
            format!("CANCELLED while waiting to run{why}{earlier}")
        }
        TaskState::Completed | TaskState::Failed | TaskState::Cancelled => {
            format!(
                "{} on {node_name} at attempt {}{why}{earlier}",
                row.task.state, row.task.attempt
            )
        }
    };
    view.summary = match message {
        Some(message) => {
            let summary = summarize_failure(row.task.reason, signal, &message, notes);
            format!("{text}: {summary}")
        }
        None => text,
    };
    view.details = json!({
        "attempt": row.task.attempt,
        "failures": row.task.failures,
        "losses": row.task.losses,
        "earlier_attempts": attempts::views(&row.earlier_attempts),
        "retry_at": row.task.due,
        "node": row.node,
        "tail": record.as_ref().map(|r| last_lines(&r.stderr_tail)),
    });
    Ok(view)
}

/// Returns a record's message. For a task that completed without a result, explains why there is none.
async fn message(
    app: &App,
    job: JobId,
    record: Option<&prism_state::ResultRecord>,
) -> Option<String> {
    let record = record?;
    let text = tasks::message(record);
    if text.is_some() || record.result.is_some() {
        return text;
    }
    let printed = if record.report.stdout_bytes == 0 {
        "nothing"
    } else {
        "no JSON object"
    };
    let task = prism_types::TaskRef {
        job,
        index: record.index,
        attempt: record.attempt,
    };
    let error = match record.report.stderr_bytes {
        0 => None,
        _ => crate::routes::jobs::log_location::attempt_error(app, task).await,
    };
    let error = error.map_or(String::new(), |text| format!("; on standard error: {text}"));
    Some(format!(
        "{no_result} because it printed {printed} on standard output{error}",
        no_result = MessageMarker::NoResult
    ))
}

/// The last lines of the output that is stored with a task's result.
fn last_lines(text: &str) -> Vec<&str> {
    const LINES: usize = 5;
    let lines = text.lines().rev().map(|line| {
        // Hide text that a progress bar overwrote.
        let line = line.trim_end();
        line.rsplit('\r').next().unwrap_or_default()
    });
    let mut last: Vec<&str> = lines.filter(|line| !line.is_empty()).take(LINES).collect();
    last.reverse();
    last
}

/// Describes a node's outages and task failures in the last hour.
async fn recent_problems(app: &App, id: NodeId) -> ApiResult<Vec<String>> {
    let since = now().0.saturating_sub(HOUR.0);
    let outages = |event: &prism_state::EventRecord| {
        let is_outage = &*event.kind == "node.offline" && event.at.0 >= since;
        is_outage && event.subject == prism_state::Subject::Node(id)
    };
    let outages = history::newest(app, 100, outages).await?.len();
    let outcomes = app
        .control
        .read(|s| {
            let all = JobFilter::default();
            let newest = s.matching_jobs(&all, ..).rev().take(JOBS_SCANNED);
            let recent = newest.filter(|job| job.finished.is_none_or(|at| at.0 >= since));
            let recent = Vec::from_iter(recent.filter_map(|job| s.job(job.id)));
            let jobs = || recent.iter().copied();
            let mut outcomes = history::outcomes_by_node(s, jobs().map(Job::id))
                .remove(&id)
                .unwrap_or_default();
            let counted_failures = s.node(id).map(|node| {
                jobs()
                    .map(|job| job.stats().failures_on(node.record().no))
                    .fold(0, u32::saturating_add)
            });
            outcomes.failed = outcomes.failed.max(counted_failures.unwrap_or(0));
            outcomes
        })
        .await;
    let mut problems = Vec::new();
    if outages > 0 {
        problems.push(format!(
            "the node went offline {outages} times in the last hour"
        ));
    }
    if outcomes.failed > 0 {
        let (failed, completed) = (outcomes.failed, outcomes.completed);
        problems.push(format!(
            "in the last hour, {failed} attempts failed on this node and {completed} completed"
        ));
    }
    Ok(problems)
}

async fn node(app: &App, text: &str, mut view: ExplainView) -> ApiResult<ExplainView> {
    let health = app
        .control
        .read(|s| {
            s.find_node(text)
                .map(|n| crate::routes::nodes::health_view(&app.control, s, n))
        })
        .await?;
    view.summary = if health.ready {
        "the node is accepting work".to_owned()
    } else {
        health.reasons.join("; ")
    };
    let id = health.id;
    let is_failing = |s: &State| s.node(id).is_some_and(prism_state::Node::is_failing);
    if app.control.read(is_failing).await {
        view.summary += &format!("; {}", crate::routes::nodes::FAILING_MESSAGE);
    }
    let problems = recent_problems(app, id).await?;
    view.summary
        .extend(problems.iter().map(|part| format!("; {part}")));
    if health.state == NodeState::Offline {
        view.advice = "restart prismd on the node".to_owned();
    }
    view.details = serde_json::to_value(&health).unwrap_or(Value::Null);
    view.details[RECENT_TROUBLE] = json!(problems);
    Ok(view)
}
