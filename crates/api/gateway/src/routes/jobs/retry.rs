//! Handler for `POST /jobs/{id}/retry`, optionally with new limits.

use std::fmt::Display;
use std::sync::Arc;

use prism_spec::NewLimits;
use prism_state::{Command, JobCommand, JobUpdate};
use prism_types::{JobId, parse_duration};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::model_limits;

pub(crate) async fn command(
    app: &App,
    request: &ApiRequest,
    id: JobId,
    tasks: Option<Vec<u32>>,
) -> ApiResult<Command> {
    let label = |text: &str| {
        text.split_once('=')
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .ok_or("expected KEY=VALUE")
    };
    let scheduling = scheduling_limits(request)?;
    let mut limits = NewLimits {
        cpu: parameter(request, "cpu", str::parse)?,
        memory: parameter(request, "memory", str::parse)?,
        disk: parameter(request, "disk", str::parse)?,
        timeout: scheduling.timeout,
        concurrency: scheduling.concurrency,
        retries: parameter(request, "retries", str::parse)?,
        priority: scheduling.priority,
        model_budget: None,
        labels: request
            .query
            .values("label")
            .map(label)
            .collect::<Result<_, _>>()
            .map_err(|why| wrong("label", why))?,
    };
    let model_fields =
        ["model_usd", "model_tokens", "model_rate"].map(|name| (name, request.query.text(name)));
    let changes_budget = model_fields.iter().any(|(_, text)| text.is_some());
    if limits == NewLimits::default() && !changes_budget {
        return Ok(
            tasks.map_or(Command::Job(JobCommand::Retry { id }), |tasks| {
                Command::Job(JobCommand::RetryTasks { id, tasks })
            }),
        );
    }
    let old = app
        .control
        .read(|s| s.job(id).map(|job| job.spec().clone()))
        .await;
    let old = old.ok_or_else(|| ApiError::not_found(format!("job {id} no longer exists")))?;
    if old.sweep().is_some() {
        let why = "to change a sweep's limits, edit its file and run: prismctl run FILE";
        return Err(ApiError::invalid(why));
    }
    if changes_budget {
        let budget = model_limits::updated(old.attached.model_budget, model_fields)?;
        limits.model_budget = Some(budget);
    }
    let spec = Arc::new(old.with_limits(limits).map_err(ApiError::invalid)?);
    Ok(Command::Job(JobCommand::RetryWith { id, spec, tasks }))
}

/// Reads the limits that can also change while a job is active.
pub(super) fn scheduling_limits(request: &ApiRequest) -> ApiResult<JobUpdate> {
    Ok(JobUpdate {
        timeout: parameter(request, "timeout", |text| {
            (text != "none").then(|| parse_duration(text)).transpose()
        })?,
        concurrency: parameter(request, "concurrency", |text| {
            (text != "none").then(|| text.parse()).transpose()
        })?,
        priority: parameter(request, "priority", str::parse)?,
    })
}

fn parameter<T, E: Display>(
    request: &ApiRequest,
    name: &str,
    read: impl Fn(&str) -> Result<T, E>,
) -> ApiResult<Option<T>> {
    request
        .query
        .text(name)
        .map(read)
        .transpose()
        .map_err(|why| wrong(name, why))
}

fn wrong(name: &str, why: impl Display) -> ApiError {
    ApiError::invalid(format!("query parameter {name}: {why}")).detail("field", name)
}
