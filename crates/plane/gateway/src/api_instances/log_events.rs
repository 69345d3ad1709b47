//! Serves the output from [`crate::api_instances::logs`] as server-sent events, split on character boundaries.
//! Event ids have the form `OWNER.OUTPUT.ATTEMPT.OFFSET`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response};
use futures::{StreamExt, TryStreamExt};
use prism_api::{Op, Stream};
use prism_types::{JobId, Reason};
use serde_json::json;

use crate::api_instances::{agents, execs, logs, sandboxes, workloads};
use crate::api_jobs::jobs;
use crate::app::App;
use crate::handler::accept::{BYTES, EVENTS};
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::direct::X_STREAM;
use crate::handler::output_event;
use crate::handler::response::{self, X_ATTEMPT, X_OFFSET};
use crate::handler::sse;
use crate::handler::stream::{self, Sink};

/// So long the head waits for a refusal; a task may wait for days.
const HEAD: Duration = Duration::from_secs(1);
/// Ends the id of the last event of what is over.
const END: &str = ".end";

async fn raw(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    match request.route.op {
        Op::JobLogs => logs::job(app, request).await,
        Op::WorkloadLogs => workloads::logs::raw(app, request).await,
        Op::AgentLogs => agents::output::logs(app, request).await,
        _ => logs::sandbox(app, request).await,
    }
}

pub(crate) async fn serve(app: &Arc<App>, mut request: ApiRequest) -> ApiResult<Response<Body>> {
    if request.query.number("attempt") == Some(0) {
        return Err(ApiError::invalid(
            "query parameter attempt is 0; attempts are numbered from 1",
        )
        .detail("field", "attempt"));
    }
    let last = request.last_event_id();
    match (request.preferred_type(&[BYTES, EVENTS]), &last) {
        (BYTES, None)
            if request.route.op == Op::JobLogs
                && request
                    .headers
                    .contains_key(crate::middleware::heartbeat::X_HEAD_EARLY) =>
        {
            request.headers.remove(X_STREAM);
            head_first(app.clone(), request).await
        }
        (BYTES, None) => raw(app, &request).await,
        (BYTES, _) => Err(sse::foreign_id()),
        _ => serve_events(app, request, last).await,
    }
}

async fn serve_events(
    app: &Arc<App>,
    mut request: ApiRequest,
    last: Option<String>,
) -> ApiResult<Response<Body>> {
    // Events are encoded here, so the bytes cannot bypass this server.
    request.headers.remove(X_STREAM);
    let all_attempts = request.query.text("attempt").is_none();
    let before = last.as_ref().map(|last| resume(&mut request, last));
    let before = before.transpose()?;
    let (whose, job) = pin(app, &mut request, before).await?;
    let whose = format!("{whose}.{}", which_output(&request));
    let mut follower = LogFollower {
        app: app.clone(),
        request,
        whose,
        job,
        all_attempts,
    };
    let is_superseded = follower.has_later_attempt().await;
    let (was_over, before) = follower.end().await?;
    // This alone keeps an EventSource from asking again.
    if was_over && !is_superseded && last.as_ref().is_some_and(|id| id.ends_with(END)) {
        return Ok(response::no_content());
    }
    let first = match tokio::time::timeout(HEAD, raw(app, &follower.request))
        .await
        .ok()
    {
        Some(Err(why))
            if is_superseded && is_gap(&why)
                || (was_over && all_attempts || last.is_some())
                    && why.rejection.reason == Reason::WrongState =>
        {
            None
        }
        Some(Err(why))
            if last.is_some()
                && why.rejection.reason == Reason::NotFound
                && !why.rejection.retryable =>
        {
            return Err(sse::expired(&why.rejection.message));
        }
        first => first.transpose()?,
    };
    Ok(stream::response(app, EVENTS, |sink| async move {
        tokio::select! {
            () = sink.closed() => {}
            sent = follower.run(first, (was_over, before), &sink) => if let Err(why) = sent {
                sink.abort(&why.rejection.message).await;
            },
        }
    }))
}

/// Whether a follower goes on without an earlier attempt. It waits for a node that is expected back, and not for one that is offline.
fn is_gap(why: &ApiError) -> bool {
    !why.rejection.retryable || why.rejection.reason == Reason::NotFound
}

fn which_output(request: &ApiRequest) -> String {
    format!(
        "{}-{}",
        request.query.number("task").unwrap_or(0),
        request.query.text("stream").unwrap_or("stdout")
    )
}

/// Has the request mean one attempt, exec or instance from now on, whichever is the newest later.
async fn pin(
    app: &Arc<App>,
    request: &mut ApiRequest,
    before: Option<&str>,
) -> ApiResult<(String, Option<JobId>)> {
    if request.route.op == Op::JobLogs {
        let before = before
            .map(str::parse)
            .transpose()
            .map_err(|_| sse::foreign_id())?;
        let job = jobs::streamed_job(app, request, before).await?;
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
        return Ok((agents::output::pin(app, request, before).await?, None));
    }
    if request.route.op == Op::WorkloadLogs {
        let instance = workloads::logs::pin(app, request, before).await?;
        return Ok((instance.to_string(), None));
    }
    if let Some((sandbox, exec)) = before.and_then(|whose| whose.split_once('_')) {
        let now = sandboxes::with_files(app, request)
            .await
            .map_err(|why| sse::expired(&why.rejection.message))?;
        if now.id.to_string() != sandbox {
            return Err(sse::expired("the event id belongs to another sandbox"));
        }
        let exec = request.query.text("exec").unwrap_or(exec).to_owned();
        request.query.set("exec", exec);
    }
    let place = sandboxes::place(app, request, true).await?;
    let exec = logs::resolve_exec(request, &place).await?;
    let whose = format!("{}_{exec}", place.id);
    request.params = vec![
        ("id".to_owned(), place.id.to_string()),
        ("exec".to_owned(), exec),
    ];
    before
        .is_none_or(|before| before == whose)
        .then_some((whose, None))
        .ok_or_else(sse::foreign_id)
}

/// Raw output whose head does not wait for its task, so that signs of life can follow it.
async fn head_first(app: Arc<App>, mut request: ApiRequest) -> ApiResult<Response<Body>> {
    pin(&app, &mut request, None).await?;
    if let Ok(output) = tokio::time::timeout(app.config.keep_alive, raw(&app, &request)).await {
        return output;
    }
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
    let mut answer = response::with_type(
        BYTES,
        Body::from_stream(futures::stream::once(body).try_flatten()),
    );
    answer.headers_mut().extend(headers);
    Ok(answer)
}

struct LogFollower {
    app: Arc<App>,
    /// Its `attempt` and `offset` say where to go on.
    request: ApiRequest,
    whose: String,
    job: Option<JobId>,
    all_attempts: bool,
}

/// A reader that is gone ends the follower from outside.
async fn send(sink: &Sink, event: bytes::Bytes) {
    let _or_gone = sink.send(event).await;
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
            self.whose,
            self.number("attempt"),
            self.number("offset")
        )
    }

    /// Whether it is over, and how it stands.
    async fn end(&self) -> ApiResult<(bool, serde_json::Value)> {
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
        let exec = execs::look(&self.app, &self.request, wait).await?;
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
                let is_to_come = task.state == prism_types::TaskState::Queued
                    && self.request.query.flag("follow");
                u64::from(task.attempt) + u64::from(is_to_come) > attempt
            })
    }

    async fn run(
        &mut self,
        mut first: Option<Response<Body>>,
        (was_over, before): (bool, serde_json::Value),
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
                // The task is over, and has no such attempt.
                Err(why) if self.job.is_some() && why.rejection.reason == Reason::WrongState => {
                    break;
                }
                Err(why) if is_superseded && is_gap(&why) => {
                    send(
                        sink,
                        sse::event("", "gap", &json!({"message": why.rejection.message})),
                    )
                    .await
                }
                Err(why) => return Err(why),
            }
            id = self.id();
            // Without `follow` an attempt that still ran may have printed more since.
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
        while follows && is_exec && !self.exec(Some(20 * HEAD)).await?.0 {
            if self.app.stop.is_cancelled() {
                return Err(ApiError::new(
                    Reason::NotLeader,
                    "the server is shutting down",
                ));
            }
        }
        id += if was_over || follows { END } else { "" };
        // What has ended meanwhile may have printed more than was sent.
        let end = if follows { self.end().await?.1 } else { before };
        send(sink, sse::event(&id, "end", &end)).await;
        Ok(())
    }

    async fn copy(&mut self, output: Response<Body>, is_retry: bool, sink: &Sink) -> ApiResult<()> {
        let (head, body) = output.into_parts();
        let header = |name| head.headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
        let [attempt, mut offset] = [X_ATTEMPT, X_OFFSET].map(|name| header(name).unwrap_or(0));
        self.request.query.set("attempt", attempt);
        let id = |offset: u64| format!("{}.{attempt}.{offset}", self.whose);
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
        let (mut pieces, mut held) = (body.into_data_stream(), Vec::new());
        loop {
            let piece = pieces
                .next()
                .await
                .transpose()
                .map_err(|why| ApiError::new(Reason::Lost, why.to_string()))?;
            held.extend_from_slice(piece.as_deref().unwrap_or_default());
            while let whole @ 1.. = first_event(&held, piece.is_none()) {
                let line =
                    output_event::line(stream, offset, held.drain(..whole).as_slice(), false);
                offset += whole as u64;
                send(sink, sse::of_line(&id(offset), "", &line)).await;
            }
            if piece.is_none() {
                self.request.query.set("offset", offset);
                return Ok(());
            }
        }
    }
}

/// How many of these bytes go into one event.
fn first_event(bytes: &[u8], are_last: bool) -> usize {
    let part = &bytes[..bytes.len().min(output_event::CHUNK_BYTES)];
    match str::from_utf8(part) {
        Err(cut) if cut.error_len().is_none() && (!are_last || part.len() < bytes.len()) => {
            cut.valid_up_to()
        }
        _ => part.len(),
    }
}

/// Has a request go on after an event; answers whose output that was.
fn resume<'a>(request: &mut ApiRequest, last: &'a str) -> ApiResult<&'a str> {
    let [whose, output, attempt, offset] = Vec::from_iter(last.trim_end_matches(END).split('.'))
        .try_into()
        .map_err(|_| sse::foreign_id())?;
    for (name, number) in [("attempt", attempt), ("offset", offset)] {
        request
            .query
            .set(name, number.parse::<u64>().map_err(|_| sse::foreign_id())?);
    }
    if output != which_output(request) {
        return Err(sse::foreign_id());
    }
    Ok(whose)
}
