//! Handler for `GET /jobs/{id}/results`: streams one line per finished task, with at most one block
//! in memory.

mod position;
mod told;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Response;
use position::Position;
use prism_api::JobView;
use prism_spec::JobSpec;
use prism_state::{BLOCK, ResultRecord, State};
use prism_types::TaskState;
use told::ReportedTasks;

use crate::accept::{EVENTS, JSON, LINES};
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::stream::{self, Sink, StreamAbort};
use crate::{answer, jobs, sse, tasks};

/// Shortest time between two looks at a job that is followed.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// An attempt that is not the last has no record: its error is looked for in events and on nodes, for so long in one answer.
const LOOK_UP_MAX: Duration = Duration::from_secs(3);
/// Bytes of lines that are sent in one piece.
const PIECE: usize = 64 << 10;

pub(crate) async fn stream(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let follow = request.query.flag("follow");
    // Released programs read lines, whatever their session accepts. A generated client cannot, and who names both types has chosen.
    let says = |header, word| {
        request
            .header(header)
            .is_some_and(|text| text.contains(word))
    };
    let kind = request.prefers(if !follow && says("user-agent", "OpenAPI-Generator") {
        &[JSON, LINES, EVENTS]
    } else if follow || !says("accept", LINES) {
        &[LINES, EVENTS]
    } else {
        &[LINES, JSON, EVENTS]
    });
    if follow && kind == JSON {
        return Err(ApiError::invalid("follow does not work with a JSON array: use format=ndjson or sse, or wait with GET /api/v1/jobs/ID?wait=60s").detail("field", "format"));
    }
    let resumed = request
        .last_event_id()
        .map(|id| {
            Position::parse(&id)
                .filter(|_| kind == EVENTS)
                .ok_or_else(sse::foreign_id)
        })
        .transpose()?;
    let id = jobs::followed(app, request, resumed.map(|at| at.job)).await?;
    let held = app.control.hold(id);
    let (now, spec, job) = look(app, id).await?;
    match resumed {
        Some(at) if at.restored != now.restored || at.until > now.until => {
            return Err(sse::expired("the cluster has been restored from a backup"));
        }
        // This alone keeps an EventSource from asking again.
        Some(at) if at.next == Position::END && at.finished == now.finished && now.finished > 0 => {
            return Ok(answer::nothing());
        }
        _ => {}
    }
    let is_named = |state: &TaskState| {
        request
            .query
            .words("state")
            .any(|word| word == state.as_str())
    };
    let reader = Reader {
        app: app.clone(),
        at: resumed.unwrap_or(now),
        _held: held,
        job,
        spec,
        from: request.query.number("from").unwrap_or(0) as u32,
        wanted: TaskState::ALL.iter().copied().filter(is_named).collect(),
        told: ReportedTasks::default(),
        has_begun: false,
        goes_on: follow || resumed.is_some(),
        follow,
        kind,
    };
    Ok(stream::answer(app, kind, |sink| reader.run(sink)))
}

/// The beginning of a pass over all that is recorded now. No commit is under way while the state is read.
async fn look(app: &App, id: prism_types::JobId) -> ApiResult<(Position, Arc<JobSpec>, JobView)> {
    let look = |s: &State| {
        let job = jobs::by_id_in(s, id)?;
        let ended = job.record().finished.map_or(1, |at| at.0.max(1));
        let at = Position {
            job: id,
            restored: s.retention().map_or(0, |record| record.restored.0),
            told: 0,
            until: app.control.store().status().revision.0,
            next: 0,
            finished: if job.record().state.is_final() {
                ended
            } else {
                0
            },
        };
        Ok((at, job.spec().clone(), jobs::view(s, job, false)))
    };
    app.control.read(look).await
}

struct Reader {
    app: Arc<App>,
    at: Position,
    _held: prism_control::JobHold,
    spec: Arc<JobSpec>,
    /// As it was before the pass: what it counts as over is told.
    job: JobView,
    from: u32,
    /// Empty: all that are over.
    wanted: Vec<TaskState>,
    told: ReportedTasks,
    has_begun: bool,
    follow: bool,
    /// Whether another pass may come after this one.
    goes_on: bool,
    kind: &'static str,
}

impl Reader {
    async fn run(mut self, sink: Sink) {
        if let Err(StreamAbort::Refused(refusal)) = self.all(&sink).await {
            sink.break_off(&refusal.rejection.message).await;
        }
    }

    async fn all(&mut self, sink: &Sink) -> Result<(), StreamAbort> {
        match self.kind {
            JSON => sink.send("[".into()).await?,
            EVENTS => sink.send(sse::position(&self.at.to_string())).await?,
            _ => {}
        }
        let mut changed = self.app.control.changed();
        changed.mark_changed();
        loop {
            let began = Instant::now();
            self.pass(sink).await?;
            // It may have been retried during the pass.
            if !self.goes_on
                || self.at.finished > 0
                    && self.at.finished == look(&self.app, self.at.job).await?.0.finished
            {
                return self.end(sink).await;
            }
            // Blocks with failures are read at each pass, and there may be many.
            let pause = (began.elapsed() * 4).clamp(LOOK_EVERY, LOOK_EVERY * 10);
            let next = async {
                let _closed = changed.changed().await;
                tokio::time::sleep(pause).await;
            };
            tokio::select! {
                () = sink.gone() => return Ok(()),
                () = self.app.stop.cancelled() => return Err(ApiError::new(prism_types::Reason::NotLeader, "the server is shutting down").into()),
                () = next => {}
            }
            changed.mark_unchanged();
            self.goes_on = self.follow;
            let (now, spec, job) = look(&self.app, self.at.job).await?;
            self.job = job;
            (self.at, self.spec) = (
                Position {
                    told: self.at.until,
                    ..now
                },
                spec,
            );
        }
    }

    async fn end(&self, sink: &Sink) -> Result<(), StreamAbort> {
        match self.kind {
            JSON => sink.send("]\n".into()).await?,
            EVENTS => {
                let at = Position {
                    next: Position::END,
                    ..self.at
                };
                sink.send(sse::event(&at.to_string(), "end", &self.job))
                    .await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// The blocks that may have something to tell: following costs what has begun, not what there is.
    async fn blocks(&self) -> ApiResult<Vec<u32>> {
        let all = self.from.max(self.at.next) / BLOCK..self.spec.task_count().div_ceil(BLOCK);
        let blocks = |state: &State| {
            let touched = jobs::by_id_in(state, self.at.job)?.touched_blocks();
            Ok(match self.wanted.contains(&TaskState::Queued) {
                true => all.collect(),
                false => touched.filter(|block| all.contains(block)).collect(),
            })
        };
        self.app.control.read(blocks).await
    }

    /// Sends every task that is over and was not told yet.
    async fn pass(&mut self, sink: &Sink) -> Result<(), StreamAbort> {
        for block in self.blocks().await? {
            if self.told.is_whole(block) {
                continue;
            }
            let count = (self.spec.task_count() - block * BLOCK).min(BLOCK);
            let rows = tasks::rows(&self.app, self.at.job, block * BLOCK, count as usize).await;
            if rows.is_empty() {
                // It was removed; this says by whom.
                self.blocks().await?;
            }
            self.block(sink, &rows).await?;
            // A sweep that is extended fills its last block, and runs its aggregate again.
            let is_aggregate = |index| {
                self.spec
                    .sweep()
                    .is_some_and(|sweep| sweep.is_aggregate(index))
            };
            let is_done = |row: &tasks::TaskRow| {
                row.task.state == TaskState::Completed
                    && self.told.has(&row.task)
                    && !is_aggregate(row.task.index)
            };
            if !self.goes_on || count == BLOCK && rows.iter().all(is_done) {
                self.told.close(block);
            }
        }
        Ok(())
    }

    async fn block(&mut self, sink: &Sink, rows: &[tasks::TaskRow]) -> Result<(), StreamAbort> {
        let (mut records, mut piece) = (tasks::Records::none(0), Vec::new());
        for row in rows {
            let (index, state) = (row.task.index, row.task.state);
            // Those that are not over are told when they are asked for.
            let is_named = self.wanted.contains(&state);
            if index < self.from.max(self.at.next)
                || !state.is_final() && !is_named
                || self.told.has(&row.task)
            {
                continue;
            }
            if !is_named && !self.wanted.is_empty() {
                self.told.add(&row.task);
                continue;
            }
            if index >= records.until {
                records = tasks::records(&self.app, self.at.job, index, sink.piece()).await?;
            }
            let record = tasks::record_of(row, &mut records);
            // One without a record of its end has no revision, and is told again after a break.
            let has_revision =
                self.kind == EVENTS && record.as_ref().is_some_and(|record| record.state == state);
            let revision = records
                .revisions
                .get(&index)
                .copied()
                .filter(|_| has_revision);
            if revision > Some(self.at.until)
                || !self.told.add(&row.task)
                || revision.is_some_and(|revision| revision <= self.at.told)
            {
                continue;
            }
            piece.extend(self.item(row, record).await?);
            if piece.len() >= PIECE.min(sink.piece()) {
                sink.send(std::mem::take(&mut piece).into()).await?;
            }
        }
        if !piece.is_empty() {
            sink.send(piece.into()).await?;
        }
        Ok(())
    }

    /// A task in the form of the answer.
    async fn item(
        &mut self,
        row: &tasks::TaskRow,
        record: Option<ResultRecord>,
    ) -> ApiResult<Vec<u8>> {
        let result = record.as_ref().and_then(|record| record.result.clone());
        let mut view = tasks::view((self.at.job, &self.spec), row, record);
        if row.task.state == TaskState::Retrying
            && row.task.failures > 0
            && self.told.looked_up < LOOK_UP_MAX
        {
            let began = Instant::now();
            view.message = crate::history::last_failure(&self.app, self.at.job, &row.task).await?;
            self.told.looked_up += began.elapsed();
        }
        let line = tasks::line(view, result, row.beam(&self.spec).map(|beam| beam.point));
        let line =
            line.map_err(|why| ApiError::new(prism_types::Reason::Internal, why.to_string()))?;
        Ok(
            match (self.kind, std::mem::replace(&mut self.has_begun, true)) {
                (JSON, true) => [b",", &line[..]].concat(),
                (EVENTS, _) => sse::of_line(
                    &Position {
                        next: row.task.index + 1,
                        ..self.at
                    }
                    .to_string(),
                    "",
                    &line,
                )
                .into(),
                _ => line,
            },
        )
    }
}
