//! Serves task, exec and instance output as raw bytes from an offset, optionally following it.

mod locate;

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response};
use locate::{LogHolder, ran};
pub(crate) use locate::{error_of, holder};
use prism_protocol::{Chunk, LogOf, NodeRpc, Stream};
use prism_state::State;
use prism_types::{NodeId, Reason, TaskRef, TaskState};

use crate::accept::{BYTES, EVENTS};
use crate::answer::{X_ATTEMPT, X_OFFSET};
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::log_source::LogSource;
use crate::sandboxes::{self, LocatedInstance};
use crate::stream::{self, Sink};
use crate::tasks;

/// Longest time that a node holds an empty answer back.
const WAIT: Duration = Duration::from_secs(20);

/// How soon a node is asked again that says that it has all of an attempt which is not over.
const LOOK: Duration = Duration::from_millis(100);

fn stream_of(request: &ApiRequest) -> Stream {
    match request.query.text("stream") {
        Some("stderr") => Stream::Stderr,
        _ => Stream::Stdout,
    }
}

/// An output, and whether it is followed.
struct Source {
    log_source: LogSource,
    follow: bool,
    tail_bytes: Option<u64>,
}

impl Source {
    /// Answers with the output; the first piece is read before the head goes out, so that errors have their status.
    async fn answer(mut self, app: &Arc<App>, offset: u64) -> ApiResult<Response<Body>> {
        let offset = match self.tail_bytes {
            Some(bytes) => self.log_source.tail_offset(offset, bytes).await?,
            None => offset,
        };
        let first = self
            .log_source
            .read(offset, app.streams.piece(), None)
            .await?;
        if first.end && first.data.is_empty() && offset == 0 && self.was_written(app).await {
            return Err(ApiError::not_found(
                "this output was removed to free disk space: the node reached its log storage limit, and this job had the most output in the largest namespace",
            ));
        }
        let started_at = first.offset;
        let held = app.clone();
        let job = match self.log_source.of {
            LogOf::Task(task) => Some(task.job),
            LogOf::Exec(..) | LogOf::Instance(_) | LogOf::Agent(_) => None,
        };
        let hold = job.map(|job| app.control.hold(job));
        let mut response =
            stream::answer(app, "application/octet-stream", move |sink| async move {
                self.copy(&held, first, &sink).await;
                // Output that is removed by hand only seems to be at its end.
                let gone = |s: &State| crate::jobs::by_id_in(s, job?).err();
                if let Some(why) = held.control.read(gone).await {
                    sink.break_off(&why.rejection.message).await;
                }
                drop(hold);
            });
        response
            .headers_mut()
            .insert(X_OFFSET, HeaderValue::from(started_at));
        Ok(response)
    }

    /// Whether a task that is over had written something.
    async fn was_written(&self, app: &App) -> bool {
        let LogOf::Task(task) = self.log_source.of else {
            return false;
        };
        let row = tasks::rows(app, task.job, task.index, 1).await.pop();
        let records = tasks::records(app, task.job, task.index, 0).await;
        let record = row.zip(records.ok()).and_then(|(row, mut records)| {
            tasks::record_of(&row, &mut records).filter(|record| record.attempt == task.attempt)
        });
        record.is_some_and(|record| match self.log_source.stream {
            Stream::Stdout => record.report.stdout_bytes > 0,
            Stream::Stderr => record.report.stderr_bytes > 0,
        })
    }

    /// A node has nothing more of an attempt. It may not have come there yet, or have been called back before it began, and then runs under
    /// the same number, anywhere. So this turns to the node that has it now, and answers whether its end is recorded: what is read after
    /// that is all.
    async fn find_again(
        &mut self,
        app: &App,
        task: TaskRef,
        has_begun: bool,
    ) -> Result<bool, String> {
        let placed = [TaskState::Assigned, TaskState::Running];
        let now = app.control.read(|s| s.task(task.job, task.index)).await;
        let is_to_come = now.is_some_and(|now| match now.attempt.cmp(&task.attempt) {
            Ordering::Less => !now.state.is_final(),
            Ordering::Equal => placed.contains(&now.state),
            Ordering::Greater => false,
        });
        if has_begun {
            return Ok(!is_to_come);
        }
        if let Some((id, name)) = ran(app, task).await {
            let away = || format!("node {name} is not connected");
            self.log_source.node = app.control.node(id).ok_or_else(away)?;
        } else if !is_to_come {
            let all = app
                .control
                .read(|s| s.nodes().map(|n| n.record().id).collect());
            let (nodes, _) = locate::earlier(app, all.await, task)
                .await
                .map_err(|why| why.rejection.message.clone())?;
            self.log_source.node = nodes
                .iter()
                .find_map(|id| app.control.node(*id))
                .ok_or("the task's node is not connected")?;
        }
        Ok(!is_to_come)
    }

    async fn copy(&mut self, app: &App, mut chunk: Chunk, sink: &Sink) {
        let (mut is_recorded, mut pause) = (false, Duration::from_micros(250));
        loop {
            let end = chunk.end;
            let empty = chunk.data.is_empty();
            let next = chunk.offset + chunk.data.len() as u64;
            if !empty && self.log_source.send(sink, chunk.data, next).await.is_err() {
                return self.log_source.leave(next).await;
            }
            match self.log_source.of {
                LogOf::Task(task) if end && self.follow && !is_recorded => {
                    match self.find_again(app, task, next > 0).await {
                        Ok(true) => is_recorded = true,
                        Ok(false) => {
                            let job = app.control.await_change(task.job.0);
                            let _either = tokio::time::timeout(pause, job.change()).await;
                            pause = (pause * 2).min(LOOK);
                        }
                        Err(why) => return sink.break_off(&why).await,
                    }
                }
                // The node may not have received the instance yet, or not have reported its exit.
                LogOf::Instance(id) if end && self.follow && !is_recorded => {
                    let is_over = |s: &State| s.instance(id).is_none_or(|i| i.state.is_final());
                    is_recorded = app.control.read(is_over).await;
                    if !is_recorded {
                        tokio::time::sleep(LOOK).await;
                    }
                }
                LogOf::Agent(id) if end && self.follow && !is_recorded => {
                    match crate::agents::output::await_run(app, id, &self.log_source.node).await {
                        Ok(ended) => is_recorded = ended,
                        Err(why) => return sink.break_off(why).await,
                    }
                }
                _ if end || empty && !self.follow => return,
                _ => {}
            }
            let wait = self.follow.then_some(WAIT);
            let read = tokio::select! {
                () = sink.gone() => return self.log_source.leave(next).await,
                () = app.stop.cancelled() => return sink.break_off("the server is shutting down").await,
                read = self.log_source.read(next, sink.piece(), wait) => read,
            };
            chunk = match read {
                // Whoever asks again from there on is told how much is missing.
                Ok(chunk) if chunk.offset > next => {
                    return sink
                        .break_off("output was dropped before it was read")
                        .await;
                }
                Ok(chunk) => chunk,
                Err(e) => return sink.break_off(&e.message).await,
            };
        }
    }
}

/// `GET /sandboxes/{id}/logs` and `GET …/execs/{exec}/output`
pub(crate) async fn sandbox(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let place = sandboxes::place(app, request, true).await?;
    let exec = which_exec(request, &place).await?;
    from_node(app, request, place.node, LogOf::Exec(place.id, exec)).await
}

/// The one that is named, or else the last.
pub(crate) async fn which_exec(request: &ApiRequest, place: &LocatedInstance) -> ApiResult<String> {
    Ok(
        match request.param("exec").ok().or(request.query.text("exec")) {
            Some(exec) => exec.to_owned(),
            None => match place.node.execs(place.id).await?.pop() {
                Some(last) => last.id,
                None => {
                    return Err(ApiError::not_found(
                        "no command has run in this sandbox yet, so there is no output",
                    ));
                }
            },
        },
    )
}

/// Serves an output whose node is known.
pub(crate) async fn from_node(
    app: &Arc<App>,
    request: &ApiRequest,
    node: Arc<dyn NodeRpc>,
    of: LogOf,
) -> ApiResult<Response<Body>> {
    let source = Source {
        log_source: LogSource {
            node,
            of,
            stream: stream_of(request),
        },
        follow: request.query.flag("follow"),
        tail_bytes: request.query.number("tail_bytes"),
    };
    source
        .answer(app, request.query.number("offset").unwrap_or(0))
        .await
}

/// `GET /jobs/{id}/logs`
pub(crate) async fn job(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let follow = request.query.flag("follow");
    let (task, nodes) = attempt(app, request, follow).await?;
    let offset = request.query.number("offset").unwrap_or(0);
    let of = locate::output_of(task);
    let ran = ran(app, task).await;
    if let Some((id, name)) = &ran {
        app.await_node(*id).await;
        if app.control.node(*id).is_none() {
            return Err(locate::not_connected(task, "is", name));
        }
    }
    let on = app.control.read(|s| {
        s.job(task.job)?
            .cell(task.index)
            .filter(|cell| cell.attempt == task.attempt)?
            .node()
    });
    let is_last = on.await.is_some();
    let mut missing = ApiError::not_found(match is_last && ran.is_none() {
        true => format!("{of} is on a node that was removed from the cluster"),
        false => {
            format!("no connected node has {of}; it may have been removed to free disk space")
        }
    });
    let nodes = match ran {
        Some(_) => nodes,
        None => nodes_to_ask(app, request, nodes, task, is_last).await?,
    };
    for id in nodes {
        let Some(node) = app.control.node(id) else {
            continue;
        };
        let source = Source {
            log_source: LogSource {
                node,
                of: LogOf::Task(task),
                stream: stream_of(request),
            },
            follow,
            tail_bytes: request.query.number("tail_bytes"),
        };
        match source.answer(app, offset).await {
            Ok(mut response) => {
                let attempt = HeaderValue::from(task.attempt);
                response.headers_mut().insert(X_ATTEMPT, attempt);
                return Ok(response);
            }
            Err(refusal) if refusal.rejection.reason == Reason::NotFound => {}
            // Nobody else has it, so nobody else is asked.
            Err(refusal) if ran.as_ref().is_some_and(|(at, _)| *at == id) => return Err(refusal),
            Err(refusal) => missing = refusal,
        }
    }
    Err(missing)
}

/// The nodes to ask for an attempt whose own is not known; refuses where finding nothing need not mean that nothing was printed.
/// How much the last one has printed is recorded.
async fn nodes_to_ask(
    app: &App,
    request: &ApiRequest,
    nodes: Vec<NodeId>,
    task: TaskRef,
    is_last: bool,
) -> ApiResult<Vec<NodeId>> {
    let (nodes, holder) = locate::earlier(app, nodes, task).await?;
    let missing = |which| {
        ApiError::not_found(format!(
            "no connected node has {}: the attempt ran on a node that {which}, or printed nothing; see prismctl node ls",
            locate::output_of(task)
        ))
    };
    match holder {
        // Events tell it as a gap. Released followers of bytes go on to the next attempt at an end, and give up at a refusal.
        _ if request.query.flag("follow") && request.prefers(&[BYTES, EVENTS]) == BYTES => {
            Ok(nodes)
        }
        LogHolder::MaybeOffline => Err(missing("is offline").retryable()),
        LogHolder::NoMember if !is_last && locate::was_node_removed(app, task).await? => {
            Err(missing("was removed"))
        }
        _ => Ok(nodes),
    }
}

/// The last; but who comes to follow a task that is queued wants the attempt to come.
pub(crate) fn usual_attempt(request: &ApiRequest, task: &prism_state::TaskView) -> u32 {
    let is_next = request.query.flag("follow")
        && task.state == TaskState::Queued
        && request.query.number("offset").unwrap_or(0) == 0;
    task.attempt + u32::from(is_next)
}

/// Which attempt is meant, and the nodes that may have its output, the likeliest first. Waits for a task that was not
/// placed yet if it is to be followed.
async fn attempt(
    app: &App,
    request: &ApiRequest,
    follow: bool,
) -> ApiResult<(TaskRef, Vec<NodeId>)> {
    let text = request.param("id")?;
    // Another job may get the name while this one is waited for.
    let asked = app.control.read(|s| {
        s.find_job(text, &request.visibility())
            .map(prism_state::Job::id)
    });
    let id = asked.await?;
    let number = |name| {
        let n = request.query.number(name)?;
        u32::try_from(n).ok()
    };
    let index = number("task").unwrap_or(0);
    let wanted = number("attempt");
    let mut changed = app.control.changed();
    loop {
        changed.mark_unchanged();
        let found = app.control.read(|s| {
            let job = s.find_job(&id.to_string(), &request.visibility())?;
            let task = s.task(job.id(), index).ok_or_else(|| {
                let last = job.record().tasks.saturating_sub(1);
                ApiError::not_found(format!(
                    "job {text} has no task {index}; valid indexes are 0 to {last}"
                ))
            })?;
            let mut nodes: Vec<NodeId> = s.nodes().map(|n| n.record().id).collect();
            nodes.sort_by_key(|id| Some(*id) != task.node);
            Ok::<_, ApiError>((job.id(), job.record().state.is_final(), task, nodes))
        });
        let (job, over, task, nodes) = found.await?;
        let attempt = wanted.unwrap_or(usual_attempt(request, &task));
        if attempt > task.attempt || attempt == 0 {
            if follow && !over && !task.state.is_final() {
                tokio::select! {
                    changed = changed.changed() => if changed.is_ok() { continue },
                    () = app.stop.cancelled() => {}
                }
                // Whoever follows would take the refusal below for the end of the task.
                let why = "the server is shutting down, and the task has not finished";
                return Err(ApiError::new(Reason::NotLeader, why).retryable());
            }
            if task.attempt == 0 && task.state.is_final() {
                let why = format!(
                    "task {index} of job {text} is {} and never ran; see why: prismctl explain {text}",
                    task.state
                );
                return Err(ApiError::new(Reason::WrongState, why));
            }
            let why = format!(
                "task {index} of job {text} has had {} attempts, so there is no such output",
                task.attempt
            );
            return Err(match task.state.is_final() {
                true => ApiError::new(Reason::WrongState, why),
                false => ApiError::new(
                    Reason::WrongState,
                    why + " yet; follow the logs to wait for it",
                )
                .retryable(),
            });
        }
        return Ok((
            TaskRef {
                job,
                index,
                attempt,
            },
            nodes,
        ));
    }
}
