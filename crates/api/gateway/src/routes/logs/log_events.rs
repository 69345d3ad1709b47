//! Serves the output from [`crate::routes::logs`] as server-sent events, split on character boundaries.
//! Event ids have the form `OWNER.OUTPUT.ATTEMPT.OFFSET`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response};
use futures::{StreamExt, TryStreamExt};
use prism_api::{Op, Stream};
use prism_types::{JobId, Reason};
use serde_json::json;

use crate::app::App;
use crate::handler::accept::{BYTES, EVENTS};
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::direct::events::handover;
use crate::handler::direct::{DirectProgress, StreamDelivery, X_STREAM};
use crate::handler::log_encoder::LogEncoder;
use crate::handler::response::{self, X_ATTEMPT, X_OFFSET};
use crate::handler::sse;
use crate::handler::stream::Sink;
use crate::routes::sandboxes::{self, execs};
use crate::routes::{agents, jobs, logs, workloads};

/// How long to delay the response headers so that an error can still be returned. A task may stay queued for days.
const HEADER_DELAY: Duration = Duration::from_secs(1);
/// Suffix of the last event ID of a finished output.
const END_SUFFIX: &str = ".end";

async fn raw(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    match request.route.op {
        Op::JobLogs => logs::job(app, request).await,
        Op::WorkloadLogs => workloads::logs::raw(app, request).await,
        Op::AgentLogs => agents::output::logs(app, request).await,
        _ => logs::sandbox(app, request).await,
    }
}

pub(crate) async fn serve(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let last = request.last_event_id();
    match (request.preferred_type(&[BYTES, EVENTS]), &last) {
        (BYTES, None)
            if request.route.op == Op::JobLogs
                && request
                    .headers
                    .contains_key(crate::middleware::heartbeat::X_HEAD_EARLY) =>
        {
            raw_with_early_headers(app.clone(), request).await
        }
        (BYTES, None) => raw(app, &request).await,
        (BYTES, _) => Err(sse::invalid_event_id()),
        _ => serve_events(app, request, last).await,
    }
}

async fn serve_events(
    app: &Arc<App>,
    mut request: ApiRequest,
    last: Option<String>,
) -> ApiResult<Response<Body>> {
    let delivery = StreamDelivery::for_events(app, &mut request).await;
    let all_attempts = request.query.text("attempt").is_none();
    let before = last.as_ref().map(|last| resume(&mut request, last));
    let before = before.transpose()?;
    let (owner, job) = pin(app, &mut request, before).await?;
    let owner = format!("{owner}.{}", output_key(&request));
    let mut follower = LogFollower {
        app: app.clone(),
        request,
        owner,
        job,
        all_attempts,
    };
    let is_superseded = follower.has_later_attempt().await;
    let (was_finished, before) = follower.end_status().await?;
    // Only a 204 stops an `EventSource` from reconnecting.
    if was_finished && !is_superseded && last.as_ref().is_some_and(|id| id.ends_with(END_SUFFIX)) {
        return Ok(response::no_content());
    }
    let first = match tokio::time::timeout(HEADER_DELAY, raw(app, &follower.request))
        .await
        .ok()
    {
        Some(Err(error))
            if is_superseded && is_gap(&error)
                || (was_finished && all_attempts || last.is_some())
                    && error.rejection.reason == Reason::WrongState =>
        {
            None
        }
        Some(Err(error))
            if last.is_some()
                && error.rejection.reason == Reason::NotFound
                && !error.rejection.retryable =>
        {
            return Err(sse::expired(&error.rejection.message));
        }
        first => first.transpose()?,
    };
    Ok(delivery.respond(app, EVENTS, |_, sink| async move {
        tokio::select! {
            () = sink.closed() => {}
            sent = follower.run(first, (was_finished, before), &sink) => if let Err(error) = sent {
                sink.abort(&error.rejection.message).await;
            },
        }
    }))
}

/// Whether a follower should skip an unreadable earlier attempt. It waits for a node that is
/// expected back, but not for an offline one.
fn is_gap(error: &ApiError) -> bool {
    !error.rejection.retryable || error.rejection.reason == Reason::NotFound
}

fn output_key(request: &ApiRequest) -> String {
    format!(
        "{}-{}",
        request.query.number("task").unwrap_or(0),
        request.query.text("stream").unwrap_or("stdout")
    )
}

/// Pins the request to one attempt, exec or instance, even if a newer one appears later.
async fn pin(
    app: &Arc<App>,
    request: &mut ApiRequest,
    previous_owner: Option<&str>,
) -> ApiResult<(String, Option<JobId>)> {
    if request.route.op == Op::JobLogs {
        let previous_owner = previous_owner
            .map(str::parse)
            .transpose()
            .map_err(|_| sse::invalid_event_id())?;
        let job = jobs::streamed_job(app, request, previous_owner).await?;
        request.params = vec![("id".to_owned(), job.to_string())];
        let task = app
            .control
            .read(|s| s.task(job, request.query.number("task").unwrap_or(0) as u32))
            .await;
        if let Some(task) = task.filter(|_| request.query.text("attempt").is_none()) {
            request
                .query
                .set("attempt", logs::default_attempt(request, &task));
        }
        return Ok((job.to_string(), Some(job)));
    }
    if request.route.op == Op::AgentLogs {
        return Ok((
            agents::output::pin(app, request, previous_owner).await?,
            None,
        ));
    }
    if request.route.op == Op::WorkloadLogs {
        let instance = workloads::logs::pin(app, request, previous_owner).await?;
        return Ok((instance.to_string(), None));
    }
    if let Some((sandbox, exec)) = previous_owner.and_then(|owner| owner.split_once('_')) {
        let current = sandboxes::find_with_files(app, request)
            .await
            .map_err(|error| sse::expired(&error.rejection.message))?;
        if current.id.to_string() != sandbox {
            return Err(sse::expired("the event id belongs to another sandbox"));
        }
        let exec = request.query.text("exec").unwrap_or(exec).to_owned();
        request.query.set("exec", exec);
    }
    let located = sandboxes::locate(app, request, true).await?;
    let exec = logs::resolve_exec(request, &located).await?;
    let owner = format!("{}_{exec}", located.id);
    request.params = vec![
        ("id".to_owned(), located.id.to_string()),
        ("exec".to_owned(), exec),
    ];
    previous_owner
        .is_none_or(|previous_owner| previous_owner == owner)
        .then_some((owner, None))
        .ok_or_else(sse::invalid_event_id)
}

/// Serves raw output, sending the headers before the task starts so that keepalives can follow.
async fn raw_with_early_headers(
    app: Arc<App>,
    mut request: ApiRequest,
) -> ApiResult<Response<Body>> {
    pin(&app, &mut request, None).await?;
    if let Ok(output) = tokio::time::timeout(app.config.keep_alive, raw(&app, &request)).await {
        return output;
    }
    // These headers are too early to tell a follower where its stream belongs.
    request.headers.remove(X_STREAM);
    let [attempt, offset] = ["attempt", "offset"]
        .map(|name| HeaderValue::from(request.query.number(name).unwrap_or(0)));
    let headers = [(X_ATTEMPT, attempt), (X_OFFSET, offset.clone())];
    let body = async move {
        let output = raw(&app, &request)
            .await
            .ok()
            .filter(|output| output.headers().get(X_OFFSET) == Some(&offset));
        output
            .map(|output| output.into_body().into_data_stream())
            .ok_or_else(|| {
                axum::Error::new("the output is no longer available at the announced offset")
            })
    };
    let mut response = response::with_type(
        BYTES,
        Body::from_stream(futures::stream::once(body).try_flatten()),
    );
    response.headers_mut().extend(headers);
    Ok(response)
}

struct LogFollower {
    app: Arc<App>,
    /// The request's `attempt` and `offset` parameters track the current position.
    request: ApiRequest,
    owner: String,
    job: Option<JobId>,
    all_attempts: bool,
}

/// Sends an event and ignores errors. The caller cancels the follower when the client disconnects.
async fn send(sink: &Sink, event: bytes::Bytes) {
    let _ = sink.send(event).await;
}

impl LogFollower {
    fn number(&self, name: &str) -> u64 {
        self.request.query.number(name).unwrap_or(0)
    }

    async fn task(&self) -> Option<prism_state::TaskView> {
        self.app
            .control
            .read(|s| s.task(self.job?, self.number("task") as u32))
            .await
    }

    fn id(&self) -> String {
        format!(
            "{}.{}.{}",
            self.owner,
            self.number("attempt"),
            self.number("offset")
        )
    }

    /// Returns whether the output's source has finished, and its status for the `end` event.
    async fn end_status(&self) -> ApiResult<(bool, serde_json::Value)> {
        if self.job.is_some() {
            let task = self.task().await;
            return Ok((
                task.is_some_and(|it| {
                    it.state.is_final()
                        || !self.all_attempts && u64::from(it.attempt) > self.number("attempt")
                }),
                json!({"status": task.map(|it| it.state), "attempt": task.map(|it| it.attempt)}),
            ));
        }
        if self.request.route.op == Op::AgentLogs {
            return agents::output::end_event(&self.app, &self.request).await;
        }
        if self.request.route.op == Op::WorkloadLogs {
            return workloads::logs::end_event(&self.app, &self.request).await;
        }
        self.exec(None).await
    }

    async fn exec(&self, wait: Option<Duration>) -> ApiResult<(bool, serde_json::Value)> {
        let exec = execs::fetch_view(&self.app, &self.request, wait).await?;
        Ok((exec.exit.is_some(), json!(exec)))
    }

    async fn has_later_attempt(&self) -> bool {
        let attempt = self
            .request
            .query
            .number("attempt")
            .filter(|_| self.all_attempts);
        self.task()
            .await
            .zip(attempt)
            .is_some_and(|(task, attempt)| {
                let is_pending = task.state == prism_types::TaskState::Queued
                    && self.request.query.flag("follow");
                u64::from(task.attempt) + u64::from(is_pending) > attempt
            })
    }

    async fn run(
        &mut self,
        mut first: Option<Response<Body>>,
        (was_finished, initial_status): (bool, serde_json::Value),
        sink: &Sink,
    ) -> ApiResult<()> {
        let mut id = self.id();
        send(sink, sse::position(&id)).await;
        let mut is_retry = false;
        loop {
            let output = match first.take() {
                Some(output) => Ok(output),
                None => raw(&self.app, &self.request).await,
            };
            let is_superseded = self.has_later_attempt().await;
            match output {
                Ok(output) => self.copy(output, is_retry, sink).await?,
                // The task has finished without such an attempt.
                Err(error)
                    if self.job.is_some() && error.rejection.reason == Reason::WrongState =>
                {
                    break;
                }
                Err(error) if is_superseded && is_gap(&error) => {
                    send(
                        sink,
                        sse::event("", "gap", &json!({"message": error.rejection.message})),
                    )
                    .await
                }
                Err(error) => return Err(error),
            }
            id = self.id();
            // Without `follow`, an attempt that was still running may have printed more since.
            if !self.all_attempts
                || self.job.is_none()
                || !is_superseded && !self.request.query.flag("follow")
            {
                break;
            }
            is_retry = true;
            self.request
                .query
                .set("attempt", self.number("attempt") + 1);
            self.request.query.set("offset", 0);
        }
        let follows = self.request.query.flag("follow");
        let is_exec = matches!(self.request.route.op, Op::SandboxLogs | Op::ExecOutput);
        while follows && is_exec && !self.exec(Some(20 * HEADER_DELAY)).await?.0 {
            if self.app.stop.is_cancelled() {
                return Err(ApiError::new(
                    Reason::NotLeader,
                    "the server is shutting down",
                ));
            }
        }
        id += if was_finished || follows {
            END_SUFFIX
        } else {
            ""
        };
        // Without `follow`, report the earlier status. A run that has finished since may have unsent output.
        let status = if follows {
            self.end_status().await?.1
        } else {
            initial_status
        };
        send(sink, sse::event(&id, "end", &status)).await;
        Ok(())
    }

    async fn copy(&mut self, output: Response<Body>, is_retry: bool, sink: &Sink) -> ApiResult<()> {
        let (head, body) = output.into_parts();
        let header = |name| head.headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
        let [attempt, offset] = [X_ATTEMPT, X_OFFSET].map(|name| header(name).unwrap_or(0));
        self.request.query.set("attempt", attempt);
        let id = |offset: u64| format!("{}.{attempt}.{offset}", self.owner);
        if is_retry {
            send(
                sink,
                sse::event(&id(0), "attempt", &json!({"attempt": attempt})),
            )
            .await;
        }
        if let bytes @ 1.. = offset.saturating_sub(self.number("offset")) {
            let message = match self.request.query.text("tail_bytes") {
                Some(_) => format!("{bytes} bytes of earlier output were skipped"),
                None => format!("{bytes} bytes were dropped because of the log size limit"),
            };
            let gap = json!({"message": message, "bytes": bytes});
            send(sink, sse::event(&id(offset), "gap", &gap)).await;
        }
        let stream = if self.request.query.text("stream") == Some("stderr") {
            Stream::Stderr
        } else {
            Stream::Stdout
        };
        let encoder = LogEncoder {
            id_prefix: format!("{}.{attempt}", self.owner),
            stream,
            offset,
            buffer: Vec::new(),
        };
        // A follower's ticket admits only one stream.
        self.request.headers.remove(X_STREAM);
        let end = send_output(body, encoder, head.extensions.get(), sink).await?;
        self.request.query.set("offset", end);
        Ok(())
    }
}

/// Sends raw output as events, and returns the offset of its end.
async fn send_output(
    body: Body,
    mut encoder: LogEncoder,
    direct: Option<&DirectProgress>,
    sink: &Sink,
) -> ApiResult<u64> {
    let mut chunks = body.into_data_stream();
    let mut handover_at = direct.map(|direct| encoder.offset + direct.prefix as u64);
    loop {
        if handover_at == Some(encoder.offset + encoder.buffer.len() as u64) {
            handover_at = None;
            send(sink, handover(&encoder)).await;
        }
        let chunk = chunks
            .next()
            .await
            .transpose()
            .map_err(|error| ApiError::new(Reason::Lost, error.to_string()))?;
        encoder.skip_delivered(direct.map_or(0, DirectProgress::take_delivered));
        encoder
            .buffer
            .extend_from_slice(chunk.as_deref().unwrap_or_default());
        while let Some(event) = encoder.next_event(chunk.is_none()) {
            send(sink, event).await;
        }
        if chunk.is_none() {
            return Ok(encoder.offset);
        }
    }
}

/// Positions the request after event ID `last`. Returns the owner part of that ID.
fn resume<'a>(request: &mut ApiRequest, last: &'a str) -> ApiResult<&'a str> {
    let [owner, output, attempt, offset] =
        Vec::from_iter(last.trim_end_matches(END_SUFFIX).split('.'))
            .try_into()
            .map_err(|_| sse::invalid_event_id())?;
    for (name, number) in [("attempt", attempt), ("offset", offset)] {
        request.query.set(
            name,
            number.parse::<u64>().map_err(|_| sse::invalid_event_id())?,
        );
    }
    if output != output_key(request) {
        return Err(sse::invalid_event_id());
    }
    Ok(owner)
}
