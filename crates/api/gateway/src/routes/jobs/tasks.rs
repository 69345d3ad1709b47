//! Reads a job's tasks and their stored results, one block at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{Page, TaskView};
use prism_diagnostics::error_summary::summarize_failure;
use prism_spec::{BeamRow, ChosenPoint, JobSpec, Work};
use prism_state::{AttemptRecord, BLOCK, ResultRecord, decode_results_of, results_prefix};
use prism_store::{Key, KeyRange};
use prism_types::{ExitStatus, JobId, MessageMarker, RunNote, RunNotes, TaskState, signal_text};
use serde_json::Value;

use super::attempts;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::{cursor, limit, page};
use crate::handler::response;
use crate::routes::jobs;

/// Number of values per store read.
const RANGE_ITEMS: usize = 64;
/// Approximate limit on the results in one response, in bytes.
pub(crate) const PAGE_BYTES: usize = 12 << 20;
/// Estimated memory use of one parsed JSON value, in bytes.
const VALUE_BYTES: usize = 64;

pub(crate) fn name(spec: &JobSpec, index: u32) -> Option<String> {
    match &spec.work {
        Work::List { tasks } => {
            let task = tasks.get(usize::try_from(index).ok()?)?;
            task.name.as_ref().map(ToString::to_string)
        }
        Work::Sweep(sweep) => sweep.is_aggregate(index).then(|| "aggregate".to_owned()),
        Work::Array { .. } | Work::Map { .. } => None,
    }
}

pub(crate) fn item(spec: &JobSpec, index: u32) -> Option<String> {
    let Work::Map { lines, .. } = &spec.work else {
        return None;
    };
    lines.get(usize::try_from(index).ok()?).map(str::to_owned)
}

fn columns(spec: &JobSpec, index: u32) -> Option<serde_json::Map<String, Value>> {
    let row = spec.row_of(index)?.into_iter();
    Some(
        row.map(|(name, value)| (name.to_owned(), Value::String(value)))
            .collect(),
    )
}

/// A task and its node's name, copied out of the state.
#[derive(Clone, Debug)]
pub(crate) struct TaskRow {
    pub(crate) task: prism_state::TaskView,
    pub(crate) node: Option<String>,
    /// For a beam, the point chosen by an adaptive search.
    pub(crate) chosen: Option<ChosenPoint>,
    /// For a beam, the last output line with its metric, unless the beam has failed since.
    pub(crate) line: Option<Arc<str>>,
    pub(crate) earlier_attempts: Vec<AttemptRecord>,
}

impl TaskRow {
    /// The task's point and runner, if it is a beam.
    pub(crate) fn beam(&self, spec: &JobSpec) -> Option<BeamRow> {
        spec.sweep()?.row(self.task.index, self.chosen.as_ref())
    }
}

/// Returns up to `take` tasks of a job, starting at index `from`.
pub(crate) async fn rows(app: &App, job: JobId, from: u32, take: usize) -> Vec<TaskRow> {
    app.control
        .read(|s| {
            let known = s.job(job);
            let sweep = known.and_then(|job| job.sweep());
            let beam = |index| sweep?.beam(index);
            s.tasks(job, from)
                .take(take)
                .map(|task| TaskRow {
                    node: task
                        .node
                        .and_then(|id| Some(s.node(id)?.record().name.to_string())),
                    chosen: beam(task.index).and_then(|beam| beam.chosen.clone()),
                    line: beam(task.index)
                        .filter(|b| !b.line.is_empty())
                        .map(|b| b.line.clone()),
                    earlier_attempts: known
                        .map(|job| attempts::earlier(job, &task))
                        .unwrap_or_default(),
                    task,
                })
                .collect()
        })
        .await
}

/// Builds the API view of a task, including its result record if there is one.
pub(crate) fn view(
    (job, spec): (JobId, &JobSpec),
    row: &TaskRow,
    record: Option<ResultRecord>,
) -> TaskView {
    let (point, runner) = row.beam(spec).map(|beam| (beam.point, beam.runner)).unzip();
    let point = point.and_then(|text| serde_json::from_str(&text).ok());
    let mut view = TaskView {
        index: row.task.index,
        name: name(spec, row.task.index),
        item: item(spec, row.task.index),
        columns: columns(spec, row.task.index),
        status: row.task.state,
        attempt: row.task.attempt,
        fence: (spec.single_instance && row.task.attempt > 0)
            .then(|| prism_types::fence_of(job, row.task.attempt)),
        node: row.node.clone(),
        point,
        runner,
        result: None,
        reason: row.task.reason,
        message: None,
        notes: None,
        exit_code: None,
        signal: None,
        started: None,
        retry_at: row.task.due,
        wall_ms: None,
        cpu_us: None,
        memory_peak: None,
        earlier_attempts: None,
    };
    if let Some(record) = record {
        view.result = parsed_result(&record);
        view.message = message(&record);
        view.notes = notes(&record);
        match record.report.exit {
            ExitStatus::Code(code) => view.exit_code = Some(code),
            ExitStatus::Signal(signal) => view.signal = Some(signal),
            ExitStatus::Unknown => {}
        }
        view.started = Some(record.report.started);
        view.wall_ms = Some(record.report.wall.0);
        view.cpu_us = Some(record.report.cpu_us);
        view.memory_peak = Some(record.report.memory_peak);
    }
    view
}

/// Serialises a view as one JSON line, with the point exactly as written. A result with numbers
/// that do not fit in 64 bits, such as a seed, is included exactly as the task printed it.
pub(crate) fn line(
    mut view: TaskView,
    result: Option<Arc<str>>,
    point: Option<String>,
) -> serde_json::Result<Vec<u8>> {
    const PLACEHOLDER: &str = "\u{1}result";
    let exact = result.filter(|text| view.result.is_some() && has_long_number(text));
    if exact.is_some() {
        view.result = Some(Value::String(PLACEHOLDER.to_owned()));
    }
    if let Some(fields) = &mut view.point {
        fields.clear();
    }
    let mut line = serde_json::to_string(&view)?;
    if let Some(point) = point {
        line = line.replacen("\"point\":{}", &format!("\"point\":{point}"), 1);
    }
    if let Some(text) = exact {
        let placeholder = serde_json::to_string(PLACEHOLDER)?;
        line = line.replacen(&placeholder, &text, 1);
    }
    Ok(response::one_line(line).into_bytes())
}

/// Whether `text` may contain a number that would lose precision in 64 bits.
fn has_long_number(text: &str) -> bool {
    const SAFE_DIGITS: usize = 15;
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa
            .replace(['.', '-'], "")
            .trim_matches('0')
            .to_owned()
    };
    let loses_precision = |number: &str| match number.contains(['.', 'e', 'E']) {
        true => number
            .parse::<f64>()
            .is_ok_and(|float| digits(&format!("{float:e}")) != digits(number)),
        false => number.parse::<i64>().is_err(),
    };
    text.split(|c: char| !c.is_ascii_digit() && !".eE+-".contains(c))
        .filter(|number| number.len() > SAFE_DIGITS || number.contains(['e', 'E']))
        .any(loses_precision)
}

/// The result as JSON.
pub(crate) fn parsed_result(record: &ResultRecord) -> Option<Value> {
    serde_json::from_str(record.result.as_deref()?).ok()
}

/// Explains a task's outcome: the runtime's detail, then the tail of stderr. Returns `None` for a
/// task that completed normally.
pub(crate) fn message(record: &ResultRecord) -> Option<String> {
    if record.state == TaskState::Completed && record.reason.is_none() {
        return jobs::non_empty(&record.report.detail);
    }
    let parts = [record.report.detail.as_str(), record.stderr_tail.trim_end()];
    let parts: Vec<&str> = parts.into_iter().filter(|p| !p.is_empty()).collect();
    if parts.is_empty() {
        return Some(fallback_message(record));
    }
    jobs::non_empty(&parts.join("\n"))
}

/// The notes of [`message`]. They accompany every message, so that clients need not infer them.
pub(crate) fn notes(record: &ResultRecord) -> Option<RunNotes> {
    let report = &record.report;
    if record.state == TaskState::Completed && record.reason.is_none() {
        return (!report.detail.is_empty()).then_some(report.notes);
    }
    let has_no_text = report.detail.is_empty() && record.stderr_tail.trim_end().is_empty();
    Some(match report.exit {
        ExitStatus::Code(_) if has_no_text => RunNote::ExitCodeOnly.into(),
        _ => report.notes,
    })
}

/// Describes how a task ended when it has neither a detail nor stderr output.
fn fallback_message(record: &ResultRecord) -> String {
    let report = &record.report;
    let is_silent = report.stdout_bytes + report.stderr_bytes == 0;
    let if_silent = |suffix| if is_silent { suffix } else { "" };
    // The reason is displayed separately.
    match report.exit {
        ExitStatus::Code(code) => {
            format!(
                "{ended_with} code {code}{}",
                if_silent(" and printed nothing"),
                ended_with = MessageMarker::ExitCode
            )
        }
        ExitStatus::Signal(signal) => {
            let signal = signal_text(signal);
            format!(
                "it was killed by {signal}{}",
                if_silent(" and printed nothing")
            )
        }
        ExitStatus::Unknown => record
            .reason
            .map_or("ended", prism_types::Reason::as_str)
            .replace('_', " "),
    }
}

/// The latest result record of each task in one block.
#[derive(Debug)]
pub(crate) struct Records {
    by_index: BTreeMap<u32, ResultRecord>,
    /// The store revision of each record, by task index.
    pub(crate) revisions: BTreeMap<u32, u64>,
    bytes: usize,
    /// The first task index that was not loaded.
    pub(crate) until: u32,
}

impl Records {
    pub(crate) fn empty(until: u32) -> Self {
        Self {
            by_index: BTreeMap::new(),
            revisions: BTreeMap::new(),
            bytes: 0,
            until,
        }
    }

    /// Returns the completed tasks that have a note from their node, such as throttling by a limit.
    pub(crate) fn with_notes(&self) -> impl Iterator<Item = &ResultRecord> {
        let completed = self
            .by_index
            .values()
            .filter(|r| r.state == TaskState::Completed);
        completed.filter(|r| r.reason.is_none() && !r.report.detail.is_empty())
    }

    /// Removes and returns the latest record of a task.
    pub(crate) fn take(&mut self, index: u32) -> Option<ResultRecord> {
        self.by_index.remove(&index)
    }

    /// Adds a record. While the total exceeds `max_bytes`, drops the records with the highest
    /// indexes, to be loaded later.
    fn add(&mut self, record: ResultRecord, max_bytes: usize) {
        self.bytes += size(&record);
        if let Some(before) = self.by_index.insert(record.index, record) {
            self.bytes -= size(&before);
        }
        while self.bytes > max_bytes && self.by_index.len() > 1 {
            if let Some((index, last)) = self.by_index.pop_last() {
                self.bytes -= size(&last);
                self.until = index;
            }
        }
    }
}

/// Estimates the memory use of a record with its result parsed as JSON, in bytes.
pub(crate) fn size(record: &ResultRecord) -> usize {
    let result = record.result.as_deref().unwrap_or_default();
    let values = result.bytes().filter(|b| *b == b',').count();
    result.len() + values * VALUE_BYTES + record.stderr_tail.len()
}

/// Loads result records from task `from` to the end of its block: as many as fit in `max_bytes`, but at least one.
pub(crate) async fn records(
    app: &App,
    job: JobId,
    from: u32,
    max_bytes: usize,
) -> ApiResult<Records> {
    let block = from / BLOCK;
    let mut found = Records::empty((block + 1) * BLOCK);
    let mut range = KeyRange::prefix(Key::from(results_prefix(job, block)));
    loop {
        let page = app
            .control
            .store()
            .range(range.clone(), None, RANGE_ITEMS)
            .await?;
        for item in &page.items {
            for record in decode_results_of(&item.key, &item.value, from..found.until)? {
                if (from..found.until).contains(&record.index) {
                    found.revisions.insert(record.index, item.revision.0);
                    found.add(record, max_bytes);
                }
            }
        }
        match page.items.last() {
            Some(last) if page.more => range = range.after(&last.key),
            _ => break,
        }
    }
    // A job that was removed meanwhile would otherwise appear to have no results.
    app.control
        .read(|s| jobs::by_id_in(s, job).map(drop))
        .await?;
    Ok(found)
}

/// Takes the record of a finished task's final attempt.
pub(crate) fn record_of(row: &TaskRow, records: &mut Records) -> Option<ResultRecord> {
    let mut record = records.take(row.task.index)?;
    if row.task.state == TaskState::Cancelled && record.state == TaskState::Failed {
        // The task was cancelled while it waited for a retry.
        let why = summarize_failure(
            record.reason,
            None,
            &message(&record).unwrap_or_default(),
            record.report.notes,
        );
        record.report.detail = format!("attempt {} had failed: {why}", record.attempt);
    }
    (row.task.state.is_final() && record.attempt == row.task.attempt).then_some(record)
}

/// The `state` and `node` parameters of a task list.
struct TaskFilter {
    states: Vec<TaskState>,
    node: Option<prism_types::NodeId>,
}

impl TaskFilter {
    fn from_request(state: &prism_state::State, request: &ApiRequest) -> ApiResult<Self> {
        let mut states = TaskState::ALL.to_vec();
        states.retain(|state| request.query.matches_state(state.as_str()));
        let node = request.query.text("node").map(|name| state.find_node(name));
        Ok(Self {
            states,
            node: node.transpose()?.map(|node| node.record().id),
        })
    }

    fn matches(&self, task: &prism_state::TaskView) -> bool {
        self.states.contains(&task.state) && self.node.is_none_or(|id| task.node == Some(id))
    }
}

/// `GET /jobs/{id}/tasks`
pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let text = request.param("id")?;
    let (id, spec, total) = app
        .control
        .read(|s| {
            let job = s.find_job(text, &request.visibility())?;
            Ok::<_, ApiError>((job.id(), job.spec().clone(), job.record().tasks))
        })
        .await?;
    let limit = limit(request)?;
    let after: Option<u32> = cursor(request, "t")?;
    let filter = app
        .control
        .read(|s| TaskFilter::from_request(s, request))
        .await?;
    let first = request.query.number("from").unwrap_or(0) as u32;
    let mut from = after.map_or(first, |index| index.saturating_add(1));
    let mut views: Vec<(u32, String)> = Vec::new();
    let mut bytes_left = PAGE_BYTES;
    while from < total && views.len() <= limit && bytes_left > 0 {
        let end = ((from / BLOCK + 1) * BLOCK).min(total);
        let length = (end - from) as usize;
        let has_match = |s: &prism_state::State| {
            s.tasks(id, from)
                .take(length)
                .any(|task| filter.matches(&task))
        };
        if !app.control.read(has_match).await {
            from = end;
            continue;
        }
        let rows = rows(app, id, from, length).await;
        let picked: Vec<_> = rows
            .into_iter()
            .filter(|row| filter.matches(&row.task))
            .take(limit + 1 - views.len())
            .collect();
        let mut records = if picked.iter().any(|row| row.task.state.is_final()) {
            records(app, id, from, bytes_left).await?
        } else {
            Records::empty(end)
        };
        from = end;
        for row in picked {
            if row.task.index >= records.until {
                bytes_left = 0;
                break;
            }
            let record = record_of(&row, &mut records);
            bytes_left = bytes_left.saturating_sub(record.as_ref().map_or(0, size));
            let result = record.as_ref().and_then(|record| record.result.clone());
            let mut task = view((id, &spec), &row, record);
            task.earlier_attempts = attempts::views(&row.earlier_attempts);
            let line = line(task, result, row.beam(&spec).map(|beam| beam.point));
            views.push((
                row.task.index,
                String::from_utf8_lossy(&line.unwrap_or_default()).into_owned(),
            ));
        }
    }
    let Page { items, next } = page(views, limit, "t", |(index, _)| index.to_string());
    // A page that reached the size limit may have a successor.
    let next = next.or(items
        .last()
        .filter(|_| bytes_left == 0)
        .map(|(index, _)| format!("t.{index}")));
    response::page_of_texts(items.into_iter().map(|(_, json)| json), next)
}
