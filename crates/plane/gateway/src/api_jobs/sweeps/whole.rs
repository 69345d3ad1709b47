//! Streams a sweep with all its beams, since there can be a million results of up to 64 KiB each.
//! Points and results are sent verbatim to preserve numbers exactly.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prism_api::{AggregateView, BeamStatus, BeamView, PendingBeam, RunnerOutput, SweepView};
use prism_spec::{BeamRow, Columns, JobSpec};
use prism_state::{BLOCK, Job, ResultRecord};
use prism_types::{JobId, Reason};
use serde_json::{Map, Value};

use super::{removed_error, status_of, with_raw_fields};
use crate::api_jobs::tasks::{self, TaskRow};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::stream::{ReaderGone, Sink, StreamAbort};

/// Bytes that are sent in one piece.
const PIECE: usize = 64 << 10;
/// About what the results take that are in memory at once, bytes.
const BATCH: usize = 1 << 20;

/// Reads the tasks of a sweep from the first to the last.
#[derive(Clone)]
pub(super) struct BeamReader {
    app: Arc<App>,
    pub(super) id: JobId,
    _held: prism_control::JobHold,
    pub(super) spec: Arc<JobSpec>,
    tasks: u32,
    pub(super) withdrawn: Arc<BTreeSet<u32>>,
    next: u32,
    read: VecDeque<BeamEntry>,
}

/// One of them as it is now.
#[derive(Clone)]
pub(super) struct BeamEntry {
    pub(super) row: TaskRow,
    pub(super) record: Option<ResultRecord>,
    /// JSON.
    pub(super) result: Option<Arc<str>>,
}

impl BeamReader {
    pub(super) fn of(app: &Arc<App>, job: &Job) -> Self {
        Self {
            app: Arc::clone(app),
            id: job.id(),
            _held: app.control.hold(job.id()),
            spec: Arc::clone(job.spec()),
            tasks: job.record().tasks,
            withdrawn: Arc::new(job.withdrawn()),
            next: 0,
            read: VecDeque::new(),
        }
    }

    /// A reader for only these tasks.
    pub(super) fn range(&self, tasks: std::ops::Range<u32>) -> Self {
        Self {
            next: tasks.start,
            tasks: tasks.end,
            read: VecDeque::new(),
            ..self.clone()
        }
    }

    pub(super) async fn next(&mut self) -> ApiResult<Option<BeamEntry>> {
        while self.read.is_empty() && self.next < self.tasks {
            self.read_more().await?;
        }
        Ok(self.read.pop_front())
    }

    /// Reads on, to the end of a block of tasks at most.
    async fn read_more(&mut self) -> ApiResult<()> {
        let end = ((self.next / BLOCK + 1) * BLOCK).min(self.tasks);
        let most = usize::try_from(end - self.next).unwrap_or(0);
        let rows = tasks::rows(&self.app, self.id, self.next, most).await;
        if rows.is_empty() {
            return Err(removed_error(self.id));
        }
        let mut records = match rows.iter().any(|row| row.task.state.is_final()) {
            true => tasks::records(&self.app, self.id, self.next, BATCH).await?,
            false => tasks::Records::empty(end),
        };
        let until = records.until.min(end);
        for row in rows.into_iter().take_while(|row| row.task.index < until) {
            let record = tasks::record_of(&row, &mut records);
            let recorded = record.as_ref().and_then(|record| record.result.clone());
            let was_stopped = row.task.reason == Some(Reason::EarlyStopped);
            let result = recorded.or_else(|| row.line.clone().filter(|_| was_stopped));
            self.read.push_back(BeamEntry {
                // A node may send anything.
                result: result.filter(|text| prism_spec::is_json(text)),
                record,
                row,
            });
        }
        self.next = until.max(self.next + 1);
        Ok(())
    }

    fn status(&self, found: &BeamEntry) -> Option<BeamStatus> {
        match self.withdrawn.contains(&found.row.task.index) {
            true => Some(BeamStatus::Withdrawn),
            false => status_of(&found.row),
        }
    }

    /// A beam that is over, as clients see it.
    fn completed(&self, found: &BeamEntry) -> Option<String> {
        let BeamRow {
            index,
            point,
            runner,
            ..
        } = found.row.beam(&self.spec)?;
        let report = found.record.as_ref().map(|record| &record.report);
        let view = BeamView {
            index,
            point: Map::new(),
            runner,
            parent: found.row.chosen.as_ref().and_then(|chosen| chosen.parent),
            status: self.status(found)?,
            result: None,
            reason: found.row.task.reason,
            message: found.record.as_ref().and_then(tasks::message),
            notes: found.record.as_ref().and_then(tasks::notes),
            attempt: found.row.task.attempt,
            node: found.row.node.clone(),
            started: report.map(|r| r.started),
            wall_ms: report.map(|r| r.wall.0),
            cpu_us: report.map(|r| r.cpu_us),
            memory_peak: report.map(|r| r.memory_peak),
        };
        let result = found.result.as_deref().unwrap_or("null");
        Some(with_raw_fields(
            &view,
            &[("point", &point), ("result", result)],
        ))
    }

    fn pending(&self, row: &TaskRow) -> Option<String> {
        let BeamRow {
            index,
            point,
            runner,
            ..
        } = row.beam(&self.spec)?;
        let view = PendingBeam {
            index,
            point: Map::new(),
            runner,
            status: word(row),
            metrics: row
                .line
                .as_ref()
                .and_then(|line| serde_json::from_str(line).ok()),
        };
        Some(with_raw_fields(&view, &[("point", &point)]))
    }

    /// One beam as runner, output and status.
    fn output(&self, found: &BeamEntry) -> Option<String> {
        let runner = found.row.beam(&self.spec)?.runner;
        let status = status_of(&found.row).map(|status| status.to_string());
        let output = found.result.as_deref().filter(|_| status.is_some());
        let view = RunnerOutput {
            runner,
            output: None,
            status: status.unwrap_or_else(|| word(&found.row)),
        };
        Some(with_raw_fields(
            &view,
            &[("output", output.unwrap_or("null"))],
        ))
    }

    fn row(&self, found: &BeamEntry) -> Option<BeamRow> {
        Some(BeamRow {
            status: self.status(found)?.to_string(),
            reason: found.row.task.reason.map(|reason| reason.to_string()),
            result: found.result.clone(),
            ..found.row.beam(&self.spec)?
        })
    }
}

/// The state of a task that is not over.
pub(super) fn word(row: &TaskRow) -> String {
    row.task.state.as_str().to_ascii_lowercase()
}

fn aggregate(found: &BeamEntry) -> String {
    let view = AggregateView {
        status: status_of(&found.row).map_or_else(|| word(&found.row), |s| s.to_string()),
        result: None,
        reason: found.row.task.reason,
        message: found.record.as_ref().and_then(tasks::message),
        notes: found.record.as_ref().and_then(tasks::notes),
    };
    let result = found.result.as_deref().unwrap_or("null");
    with_raw_fields(&view, &[("result", result)])
}

/// Text on its way, sent in pieces.
struct Writer<'a> {
    sink: &'a Sink,
    text: String,
}

impl<'a> Writer<'a> {
    fn new(sink: &'a Sink) -> Self {
        let text = String::new();
        Self { sink, text }
    }

    async fn add(&mut self, text: &str) -> Result<(), ReaderGone> {
        self.text.push_str(text);
        match self.text.len() >= PIECE.min(self.sink.chunk_size()) {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    async fn flush(&mut self) -> Result<(), ReaderGone> {
        let piece = std::mem::take(&mut self.text);
        match piece.is_empty() {
            true => Ok(()),
            false => self.sink.send(Bytes::from(piece)).await,
        }
    }

    /// An item of a list that has so many before it.
    async fn item(&mut self, before: &mut usize, text: Option<String>) -> Result<(), ReaderGone> {
        let Some(text) = text else { return Ok(()) };
        if *before > 0 {
            self.add(",").await?;
        }
        *before += 1;
        self.add(&text).await
    }
}

/// What ends as it should is whole; a reader of anything else sees that it is not.
async fn end(done: Result<(), StreamAbort>, sink: &Sink) {
    if let Err(StreamAbort::Failed(refusal)) = done {
        sink.abort(&refusal.rejection.message).await;
    }
}

/// `GET /sweeps/{id}`
pub(super) async fn write(beams: BeamReader, frame: (SweepView, Option<String>), sink: Sink) {
    end(write_whole(beams, frame, &sink).await, &sink).await;
}

async fn write_whole(
    mut beams: BeamReader,
    (frame, best): (SweepView, Option<String>),
    sink: &Sink,
) -> Result<(), StreamAbort> {
    let mut to = Writer::new(sink);
    let from_start = beams.clone();
    // Whoever was not over when its turn came is told as such, whatever has become of it since.
    let mut waiting: Vec<TaskRow> = Vec::new();
    let mut last = None;
    let runners = frame.runners.len();
    let Ok(Value::Object(fields)) = serde_json::to_value(&frame) else {
        return Ok(());
    };
    for (n, (name, value)) in fields.iter().enumerate() {
        to.add(if n == 0 { "{" } else { "," }).await?;
        to.add(&format!("{}:", Value::from(name.as_str()))).await?;
        let mut count = 0;
        match name.as_str() {
            "completed" => {
                to.add("[").await?;
                while let Some(found) = beams.next().await? {
                    let index = found.row.task.index;
                    if beams.spec.sweep().is_some_and(|s| s.is_aggregate(index)) {
                        last = Some(aggregate(&found));
                    } else if status_of(&found.row).is_none() {
                        waiting.push(found.row);
                    } else {
                        to.item(&mut count, beams.completed(&found)).await?;
                    }
                }
                to.add("]").await?;
            }
            "pending" => {
                to.add("[").await?;
                for row in &waiting {
                    to.item(&mut count, beams.pending(row)).await?;
                }
                to.add("]").await?;
            }
            "results" if runners > 1 => {
                let mut again = from_start.clone();
                to.add("[").await?;
                while let Some(found) = again.next().await? {
                    to.item(&mut count, again.output(&found)).await?;
                }
                to.add("]").await?;
            }
            "best" => to.add(best.as_deref().unwrap_or("null")).await?,
            "aggregate" => to.add(last.as_deref().unwrap_or("null")).await?,
            _ => to.add(&value.to_string()).await?,
        }
    }
    to.add("}").await?;
    Ok(to.flush().await?)
}

/// The beams that are over, as a list.
pub(super) async fn write_completed(mut beams: BeamReader, sink: Sink) {
    let done = async {
        let (mut to, mut count) = (Writer::new(&sink), 0);
        to.add("[").await?;
        while let Some(found) = beams.next().await? {
            to.item(&mut count, beams.completed(&found)).await?;
        }
        to.add("]").await?;
        Ok(to.flush().await?)
    };
    end(done.await, &sink).await;
}

/// The columns that they have as a table.
pub(super) async fn columns(mut beams: BeamReader) -> ApiResult<Columns> {
    let spec = Arc::clone(&beams.spec);
    let sweep = spec.sweep();
    let parameters = sweep.iter().flat_map(|sweep| sweep.parameters());
    let objective = sweep.and_then(|sweep| sweep.objective.as_ref());
    let mut columns = Columns::new(parameters, objective.map(|o| o.metric.as_str()));
    while let Some(found) = beams.next().await? {
        if let Some(row) = beams.row(&found) {
            let seen = columns.scan_row(&row);
            seen.map_err(|why| ApiError::new(Reason::Unsupported, why.to_string()))?;
        }
    }
    Ok(columns)
}

/// That table as CSV.
pub(super) async fn write_rows(mut beams: BeamReader, columns: Columns, sink: Sink) {
    let done = async {
        let mut to = Writer::new(&sink);
        to.add(&columns.header()).await?;
        while let Some(found) = beams.next().await? {
            if let Some(row) = beams.row(&found) {
                to.add(&columns.row(&row)).await?;
            }
        }
        Ok(to.flush().await?)
    };
    end(done.await, &sink).await;
}
