//! Output as server-sent events: the raw answers of [`crate::logs`] in whole characters, each piece with the id `WHOSE.ATTEMPT.OFFSET`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use futures::StreamExt;
use prism_api::{Op, Stream};
use prism_types::{JobId, Reason};
use serde_json::json;

use crate::accept::{BYTES, EVENTS};
use crate::answer::{self, X_ATTEMPT, X_OFFSET};
use crate::app::App;
use crate::ask::Ask;
use crate::refuse::{Answered, Refusal};
use crate::stream::{self, Sink};
use crate::{execs, jobs, logs, sandboxes, sse};

/// So long the head waits for a refusal; a task may wait for days.
const HEAD: Duration = Duration::from_secs(1);
/// The id of the last event.
const END: &str = "end";

async fn raw(app: &Arc<App>, ask: &Ask) -> Answered<Response<Body>> {
    match ask.route.op {
        Op::JobLogs => logs::job(app, ask).await,
        _ => logs::sandbox(app, ask).await,
    }
}

pub(crate) async fn serve(app: &Arc<App>, mut ask: Ask) -> Answered<Response<Body>> {
    let last = ask.last_event_id();
    match (ask.prefers(&[BYTES, EVENTS]), last.as_deref()) {
        (BYTES, None) => return raw(app, &ask).await,
        (BYTES, _) => return Err(sse::foreign_id()),
        (_, Some(END)) => return Ok(answer::nothing()),
        _ => {}
    }
    let all_attempts = ask.query.flag("follow") && ask.query.text("attempt").is_none();
    let mut before = None;
    if let Some(last) = &last {
        let [whose, attempt, offset] = Vec::from_iter(last.split('.'))
            .try_into()
            .map_err(|_| sse::foreign_id())?;
        for (name, number) in [("attempt", attempt), ("offset", offset)] {
            ask.query
                .set(name, number.parse::<u64>().map_err(|_| sse::foreign_id())?);
        }
        before = Some(whose);
    }
    let (whose, job) = pin(app, &mut ask, before).await?;
    let mut follower = Follower {
        app: app.clone(),
        ask,
        whose,
        job,
        all_attempts,
    };
    let is_superseded = follower.has_later_attempt().await;
    let first = match tokio::time::timeout(HEAD, raw(app, &follower.ask))
        .await
        .ok()
    {
        Some(Err(_)) if is_superseded => None,
        Some(Err(why)) if last.is_some() && why.rejection.reason == Reason::NotFound => {
            return Err(sse::expired(&why.rejection.message));
        }
        first => first.transpose()?,
    };
    Ok(stream::answer(app, EVENTS, |sink| async move {
        tokio::select! {
            () = sink.gone() => {}
            sent = follower.run(first, &sink) => if let Err(why) = sent {
                sink.break_off(&why.rejection.message).await;
            },
        }
    }))
}

/// Has the request mean one job or exec from now on, whichever is the newest later.
async fn pin(app: &App, ask: &mut Ask, before: Option<&str>) -> Answered<(String, Option<JobId>)> {
    if ask.route.op == Op::JobLogs {
        let before = before
            .map(str::parse)
            .transpose()
            .map_err(|_| sse::foreign_id())?;
        let job = jobs::followed(app, ask, before).await?;
        ask.params = vec![("id".to_owned(), job.to_string())];
        return Ok((job.to_string(), Some(job)));
    }
    if let Some(exec) = before.filter(|_| ask.query.text("exec").is_none()) {
        ask.query.set("exec", exec);
    }
    let exec = logs::which_exec(ask, &sandboxes::place(app, ask, true).await?).await?;
    ask.query.set("exec", &exec);
    before
        .is_none_or(|before| before == exec)
        .then_some((exec, None))
        .ok_or_else(sse::foreign_id)
}

struct Follower {
    app: Arc<App>,
    /// Its `attempt` and `offset` say where to go on.
    ask: Ask,
    whose: String,
    job: Option<JobId>,
    all_attempts: bool,
}

/// A reader that is gone ends the follower from outside.
async fn send(sink: &Sink, event: bytes::Bytes) {
    let _or_gone = sink.send(event).await;
}

impl Follower {
    fn number(&self, name: &str) -> u64 {
        self.ask.query.number(name).unwrap_or(0)
    }

    async fn task(&self) -> Option<prism_state::TaskView> {
        self.app
            .control
            .read(|s| s.task(self.job?, self.number("task") as u32))
            .await
    }

    async fn has_later_attempt(&self) -> bool {
        let attempt = self
            .ask
            .query
            .number("attempt")
            .filter(|_| self.all_attempts);
        self.task()
            .await
            .zip(attempt)
            .is_some_and(|(task, attempt)| u64::from(task.attempt) > attempt)
    }

    async fn run(&mut self, mut first: Option<Response<Body>>, sink: &Sink) -> Answered<()> {
        send(sink, ": output follows\n\n".into()).await;
        let mut is_retry = false;
        loop {
            let output = match first.take() {
                Some(output) => Ok(output),
                None => raw(&self.app, &self.ask).await,
            };
            let is_superseded = self.has_later_attempt().await;
            match output {
                Ok(output) => self.copy(output, is_retry, sink).await?,
                // The task is over, and has no such attempt.
                Err(why) if self.job.is_some() && why.rejection.reason == Reason::WrongState => {
                    break;
                }
                Err(why) if is_superseded => {
                    send(
                        sink,
                        sse::event("", "gap", &json!({"message": why.rejection.message})),
                    )
                    .await
                }
                Err(why) => return Err(why),
            }
            if !self.all_attempts || self.job.is_none() {
                break;
            }
            is_retry = true;
            self.ask.query.set("attempt", self.number("attempt") + 1);
            self.ask.query.set("offset", 0);
        }
        let end = match self.task().await {
            Some(task) => json!({"status": task.state, "attempt": task.attempt}),
            None => json!({"exec": self.whose}),
        };
        send(sink, sse::event(END, "end", &end)).await;
        Ok(())
    }

    async fn copy(&mut self, output: Response<Body>, is_retry: bool, sink: &Sink) -> Answered<()> {
        let (head, body) = output.into_parts();
        let header = |name| head.headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
        let [attempt, mut offset] = [X_ATTEMPT, X_OFFSET].map(|name| header(name).unwrap_or(0));
        self.ask.query.set("attempt", attempt);
        let id = |offset: u64| format!("{}.{attempt}.{offset}", self.whose);
        if is_retry {
            send(
                sink,
                sse::event(&id(0), "attempt", &json!({"attempt": attempt})),
            )
            .await;
        }
        if let bytes @ 1.. = offset.saturating_sub(self.number("offset")) {
            let gap = json!({"message": format!("{bytes} bytes were dropped: the log has a limit"), "bytes": bytes});
            send(sink, sse::event(&id(offset), "gap", &gap)).await;
        }
        let stream = if self.ask.query.text("stream") == Some("stderr") {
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
                .map_err(|why| Refusal::new(Reason::Lost, why.to_string()))?;
            held.extend_from_slice(piece.as_deref().unwrap_or_default());
            let whole = match str::from_utf8(&held) {
                Err(cut) if cut.error_len().is_none() && piece.is_some() => cut.valid_up_to(),
                _ => held.len(),
            };
            if whole > 0 {
                let line = execs::line(stream, offset, held.drain(..whole).as_slice(), false);
                offset += whole as u64;
                send(sink, sse::of_line(&id(offset), "", &line)).await;
            }
            if piece.is_none() {
                return Ok(());
            }
        }
    }
}
