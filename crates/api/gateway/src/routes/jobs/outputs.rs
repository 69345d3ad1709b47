//! Handlers for `/jobs/{id}/files`. Output files come from the node that ran the task, or from the
//! bucket through another node.

use axum::body::Body;
use axum::http::Response;
use axum::http::{HeaderValue, StatusCode, header};
use prism_api::{OutputFile, Page, TaskFiles};
use prism_control::{DataNode, OutputsError};
use prism_protocol::StreamRequest;
use prism_spec::{ContentRange, Manifest};
use prism_state::State;
use prism_types::{JobId, Reason, TaskRef, TaskState};

use super::tasks::{self, TaskRow};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::direct::StreamDelivery;
use crate::handler::{list, response};
use crate::routes::jobs;

/// A page ends after the task that reaches this many files.
const PAGE_FILES_MAX: usize = 5_000;

/// The job, and its number of tasks.
async fn job(app: &App, request: &ApiRequest) -> ApiResult<(JobId, u32)> {
    let text = request.param("id")?;
    let (id, spec) = app
        .control
        .read(|s| {
            jobs::find(s, text, &request.visibility(), false)
                .map(|job| (job.id(), job.spec().clone()))
        })
        .await?;
    match request.query.number("task") {
        _ if !spec.has_outputs() => Err(ApiError::invalid(format!(
            "{} has no `outputs`, so its tasks' files are not saved",
            spec.name
        ))),
        Some(task) if task >= spec.task_count().into() => Err(ApiError::not_found(format!(
            "{} has no task {task}",
            spec.name
        ))),
        _ => Ok((id, spec.task_count())),
    }
}

/// Returns a task's output manifest and the node that serves it, or `None` if no files were meant to be saved.
async fn find(app: &App, job: JobId, row: &TaskRow) -> ApiResult<Option<(Manifest, DataNode)>> {
    // A borrowed node's files are on the servers.
    let task_node = app
        .control
        .read(|s| row.task.node.filter(|node| s.pool_of(*node).is_none()))
        .await;
    if !row.task.state.is_final() || row.task.attempt == 0 {
        return Ok(None);
    }
    // The node saved these files because the run succeeded, but the task has failed.
    let keeps_failed = |s: &State| {
        s.job(job)
            .is_some_and(|job| job.spec().project.outputs.on_failure)
    };
    if row.task.reason == Some(Reason::VerificationFailed)
        && row.task.state == TaskState::Failed
        && !app.control.read(keeps_failed).await
    {
        return Ok(None);
    }
    if let Some(task_node) = task_node {
        app.await_node(task_node).await;
    }
    let task = TaskRef {
        job,
        index: row.task.index,
        attempt: row.task.attempt,
    };
    match app.control.task_outputs(task).await {
        Ok(saved) => Ok(saved.map(|saved| (saved.manifest, saved.node))),
        Err(OutputsError::Unreachable(why)) => Err(ApiError::new(Reason::Lost, why).retryable()),
        Err(OutputsError::Missing(why)) => Err(ApiError::new(Reason::Lost, why)),
    }
}

/// Returns the requested file's SHA-256, its size and the node that serves it.
async fn find_file(
    app: &App,
    request: &ApiRequest,
    job: JobId,
) -> ApiResult<(String, u64, DataNode)> {
    let (task, requested) = (
        request.query.number("task").unwrap_or(0) as u32,
        request.query.text("path").unwrap_or_default(),
    );
    let path = std::path::Path::new(prism_spec::TASK_DIR).join(requested);
    let not_found = |why: &str| {
        ApiError::not_found(format!("task {task} has no output file {requested:?}{why}"))
    };
    let row = tasks::rows(app, job, task, 1)
        .await
        .pop()
        .ok_or_else(|| not_found(""))?;
    let state = row.task.state;
    let (manifest, node) = find(app, job, &row).await?.ok_or_else(|| {
        match state.is_final() {
            true => not_found(&format!(
                ": it is {state}, and files from failed attempts are saved only with outputs.on_failure"
            )),
            false => not_found(&format!(
                " yet: it is {state}, and outputs are saved when it finishes"
            ))
            .retryable(),
        }
        .detail("status", state.as_str())
    })?;
    let found = manifest
        .files()
        .find(|(_, file)| path.strip_prefix(prism_spec::TASK_DIR) == Ok(file.path.as_ref()));
    let (sha256, file) = found.ok_or_else(|| {
        let problems: String = manifest
            .refused
            .iter()
            .map(|why| format!("; {why}"))
            .collect();
        not_found(&problems).nearest(prism_types::nearest(
            requested,
            manifest
                .files()
                .take(PAGE_FILES_MAX)
                .map(|(_, file)| &*file.path),
        ))
    })?;
    Ok((sha256.to_owned(), file.size, node))
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (id, count) = job(app, request).await?;
    let only = request.query.number("task").map(|task| task as u32);
    let mut next = only.or(list::cursor(request, "f")?).unwrap_or(0);
    let (mut items, mut listed) = (Vec::new(), 0);
    for row in tasks::rows(app, id, next, only.map_or(list::limit(request)?, |_| 1)).await {
        next = row.task.index + 1;
        let found = find(app, id, &row).await;
        let retryable = found.as_ref().err().map(|why| why.rejection.retryable);
        let manifest = match found {
            Ok(None) => continue,
            Ok(Some((manifest, _))) => manifest,
            Err(why) => Manifest {
                refused: vec![why.rejection.message],
                ..Manifest::default()
            },
        };
        let files = manifest
            .files()
            .map(|(sha256, file)| OutputFile {
                path: file.path.clone(),
                size: file.size,
                sha256: sha256.to_owned(),
                executable: file.executable,
            })
            .collect();
        items.push(TaskFiles {
            task: row.task.index,
            files,
            missing: manifest.missing,
            retryable,
            problem: jobs::non_empty(&manifest.refused.join("; ")),
        });
        listed += manifest.entries.len();
        if listed >= PAGE_FILES_MAX {
            break;
        }
    }
    response::json(&Page {
        items,
        next: (only.is_none() && next < count).then(|| format!("f.{next}")),
    })
}

/// Parses a single-part `Range` header. The range is empty if it lies outside the file. Other forms
/// are ignored, as HTTP allows.
fn parse_range(range: &str, size: u64) -> Option<std::ops::Range<u64>> {
    Some(
        match range.strip_prefix("bytes=")?.trim().split_once('-')? {
            ("", last) => size.saturating_sub(last.parse().ok()?)..size,
            (first, "") => first.parse().ok()?..size,
            (first, last) => {
                first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size)
            }
        },
    )
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (id, _) = job(app, request).await?;
    let (sha256, size, node) = find_file(app, request, id).await?;
    let etag = format!("\"{sha256}\"");
    if let Some(unchanged) = crate::middleware::conditions::check(request, Some(&etag))? {
        return Ok(unchanged);
    }
    let requested = request
        .header("range")
        .filter(|_| {
            request
                .header("if-range")
                .is_none_or(|validator| validator == etag)
        })
        .and_then(|range| parse_range(&range, size));
    if requested.as_ref().is_some_and(std::ops::Range::is_empty) {
        let why = format!("the range is outside the file's {size} bytes");
        return Err(ApiError::invalid(why).with_status(416).detail("size", size));
    }
    let std::ops::Range { start, end } = requested.clone().unwrap_or(0..size);
    let range = ContentRange {
        length: end - start,
        ..ContentRange::rest(&sha256, size, start)
    };
    let file = StreamRequest::JobFile(id, range, 4 * app.streams.chunk_size() as u64);
    let mut delivery = StreamDelivery::new(app, request).await;
    delivery.splice.length = Some(end - start);
    let mut response = delivery.download(app, node.service, file);
    let mut headers = vec![
        (header::ETAG, etag),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
    ];
    if requested.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        headers.push((
            header::CONTENT_RANGE,
            format!("bytes {start}-{}/{size}", end - 1),
        ));
    }
    response.headers_mut().extend(
        headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, HeaderValue::try_from(value).ok()?))),
    );
    Ok(response)
}
