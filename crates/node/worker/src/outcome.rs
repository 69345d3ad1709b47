//! Builds a task's outcome from its run report and saved output.

mod beam;
pub(crate) mod digests;
mod errors;
mod model_usage;

use std::cell::Cell;
use std::path::Path;

use parking_lot::Mutex;
use prism_diagnostics::error_summary::{
    error_in_output, find_error_line, is_allocation_error, split_tail,
};
use prism_protocol::{Stream, TaskOutcome};
use prism_spec::TrailingObject;
use prism_types::{MessageMarker, RunNote, RunNotes, RunReport, StopCause, TaskRef};

use crate::logs;
use crate::metrics::ExpectedMetrics;

pub(crate) use digests::add_digests;
pub use model_usage::add_model_usage;

/// Maximum size of a result, in bytes.
const RESULT_MAX: usize = 64 << 10;
/// Successively larger tails of the output that are searched for a result, in bytes.
const TAIL_SIZES: [usize; 3] = [68 << 10, 1 << 20, usize::MAX];
/// Held during large reads, so that only one is in memory at a time.
static LARGE_READ_LOCK: Mutex<()> = Mutex::new(());
/// Maximum size of the output tail reported for a failed task, in bytes.
pub const TAIL_MAX: usize = 2 << 10;
/// Bytes at the end of the output that are searched for the error line. A compiler's first error
/// may be far from the end.
const ERROR_SCAN_BYTES: usize = 64 << 10;

/// Collects the outcome of a task whose output is in `dir`. A beam's last metric counts even if
/// other JSON objects follow it. Blocking.
pub fn collect(
    task: TaskRef,
    mut report: RunReport,
    dir: &Path,
    expected: &ExpectedMetrics,
) -> TaskOutcome {
    let read_error = Cell::new(None);
    let read = |stream, max| {
        retry_on_exhaustion(|| logs::tail(dir, stream, max)).unwrap_or_else(|e| {
            tracing::warn!(?task, error = %e, "could not read a task's output");
            read_error.set(Some(e));
            Vec::new()
        })
    };
    let metric = expected.objective.as_deref();
    let inline_object = Cell::new(None);
    let mut last = find_last_object(report.stdout_bytes, metric, |max| {
        let output = read(Stream::Stdout, max);
        inline_object.set(prism_spec::embedded_object_line(&output));
        output
    });
    let output = |max| read(Stream::Stdout, max);
    if report.failure().is_none()
        && let Some(why) = beam::early_stop_problem(expected, &report, &last, output)
    {
        let note = format!("it {}: {why}", MessageMarker::NoEarlyStop);
        report.add_note(RunNote::NoEarlyStop, &note);
    }
    let captured = beam::captured_objective(expected, report.stdout_bytes, output);
    if let Some((metric, captured)) = captured {
        last = last.with_captured(metric, &captured);
    } else if let (TrailingObject::Object(found), Some(metric)) = (&mut last, metric) {
        beam::add_metric(&mut found.text, metric, report.stdout_bytes, output);
        let stderr = match report.stderr_bytes {
            0 => Vec::new(),
            _ => read(Stream::Stderr, TAIL_SIZES[0]),
        };
        if let Some((note, why)) =
            beam::ignored_metric_note(&found.text, metric, &output(TAIL_SIZES[0]), &stderr)
        {
            report.add_note(note, &why);
        }
    }
    if let Some(why) =
        metric.and_then(|metric| beam::dropped_metric_note(metric, &report, &last, dir))
    {
        report.add_note(RunNote::MaybeMissing, &why);
    }
    if metric.is_none() {
        // For a beam, the metric checks above cover this.
        note_ignored_result(&mut report, &last, inline_object.take());
    }
    if let Some((notes, why)) = errors::note(&report, || {
        strip_ansi(&String::from_utf8_lossy(&read(
            Stream::Stderr,
            ERROR_SCAN_BYTES,
        )))
    }) {
        report.add_note(notes, &why);
    }
    let result = result_of(last, metric, &mut report);
    let tail = error_tail(&mut report, |stream| {
        output_tail(&read(stream, ERROR_SCAN_BYTES))
    });
    if let Some(e) = read_error.take() {
        let (result, missing) = (MessageMarker::ResultProblem, MessageMarker::MaybeMissing);
        let note = format!("{result} {missing}: its output could not be read: {e}");
        report.add_note(RunNote::OutputUnreadable, &note);
        report.notes.insert(RunNote::MaybeMissing);
    }
    TaskOutcome {
        task,
        report,
        result,
        tail,
        digests: None,
    }
}

/// The end of the output of a failed task; empty for other tasks.
fn error_tail(report: &mut RunReport, tail_of: impl Fn(Stream) -> String) -> String {
    let failed = report.failure().is_some() && report.cause != StopCause::Requested;
    match (failed, report.stderr_bytes, report.stdout_bytes) {
        (true, 1.., 0) => tail_of(Stream::Stderr),
        (true, 1.., 1..) => append_stdout_error(tail_of(Stream::Stderr), &mut report.notes, || {
            tail_of(Stream::Stdout)
        }),
        (true, 0, 1..) => tail_of(Stream::Stdout),
        _ => String::new(),
    }
}

/// Detects a failed allocation from the task's output. Without cgroups, the kernel does not
/// OOM-kill a task at its limit.
pub(crate) fn detect_allocation_failure(outcome: &mut TaskOutcome) {
    let report = &mut outcome.report;
    let error_line = find_error_line(split_tail(&outcome.tail, report.notes).0);
    let has_failed_itself = report.cause == StopCause::None && report.late_failure().is_none();
    if has_failed_itself && is_allocation_error(error_line) {
        report.cause = StopCause::OutOfMemory;
        let error_line = &error_line[..error_line.floor_char_boundary(200)];
        report.add_detail(&format!(
            "raise `resources.memory`, which on this node limits reserved memory even if it is unused: {error_line}"
        ));
    }
}

/// Adds a note if the output ends with something that looks like a result but was ignored.
fn note_ignored_result(
    report: &mut RunReport,
    last: &TrailingObject,
    inline_object: Option<String>,
) {
    let (note, marker, ignored) = match last {
        TrailingObject::Object(found) => (
            RunNote::EarlierResult,
            MessageMarker::EarlierResult,
            found.skip_reason.clone(),
        ),
        TrailingObject::Invalid(_) | TrailingObject::None => {
            (RunNote::NoResult, MessageMarker::NoResult, None)
        }
    };
    let inline_object = inline_object.filter(|_| report.failure().is_none());
    let inline_object = inline_object
        .map(|line| format!("a JSON object must be on a line of its own, but found: {line}"));
    if let Some(why) = inline_object.or(ignored) {
        report.add_note(note, &format!("{marker}: {why}"));
    }
}

/// Returns the result to store. Adds a note to `report` if it is too large or invalid.
fn result_of(last: TrailingObject, metric: Option<&str>, report: &mut RunReport) -> Option<String> {
    match last {
        TrailingObject::Object(found) if found.text.len() <= RESULT_MAX => Some(found.text),
        TrailingObject::Object(found) => {
            let bytes = found.text.len();
            let why = format!(
                "{its_result} is {bytes} bytes long, but at most {RESULT_MAX} {are_kept}",
                its_result = MessageMarker::ResultProblem,
                are_kept = MessageMarker::ResultTooLarge
            );
            report.add_note(RunNote::ResultTooLarge, &why);
            // Keep the small fields, so that a beam can still be ranked.
            metric.and_then(|_| beam::small_fields(&found.text))
        }
        TrailingObject::Invalid(why) => {
            report.add_note(
                RunNote::NoResult,
                &format!(
                    "{no_result}: the last line that looks like a JSON object is invalid: {why}",
                    no_result = MessageMarker::NoResult
                ),
            );
            None
        }
        TrailingObject::None => None,
    }
}

/// Retries for up to ten minutes while descriptors or memory are exhausted, because a result is recorded only once.
fn retry_on_exhaustion<T>(mut step: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
    use rustix::io::Errno;
    for _ in 0..3_000 {
        match step() {
            Err(e)
                if matches!(
                    Errno::from_io_error(&e),
                    Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
                ) =>
            {
                std::thread::sleep(std::time::Duration::from_millis(200))
            }
            result => return result,
        }
    }
    step()
}

/// Finds the last JSON object in an output of `bytes` bytes. A short tail usually suffices, but a
/// long log may follow the object.
fn find_last_object(
    bytes: u64,
    metric: Option<&str>,
    read: impl Fn(usize) -> Vec<u8>,
) -> TrailingObject {
    let mut found = TrailingObject::None;
    let mut scanned = 0;
    for max in TAIL_SIZES {
        if scanned as u64 >= bytes {
            break;
        }
        let _guard = (max > TAIL_SIZES[0]).then(|| LARGE_READ_LOCK.lock());
        let output = read(max);
        found = prism_spec::last_object_for(&output, metric);
        let is_complete =
            matches!(&found, TrailingObject::Object(found) if found.is_json && found.is_complete);
        if is_complete || output.len() < max {
            break;
        }
        scanned = max;
    }
    found
}

/// Applies `find` to successively larger tails of an output of `bytes` bytes.
fn search_tails<T>(
    bytes: u64,
    read: impl Fn(usize) -> Vec<u8>,
    find: impl Fn(&[u8]) -> Option<T>,
) -> Option<T> {
    let mut scanned = 0;
    TAIL_SIZES.into_iter().find_map(|max| {
        if scanned as u64 >= bytes {
            return None;
        }
        scanned = max;
        let _guard = (max > TAIL_SIZES[0]).then(|| LARGE_READ_LOCK.lock());
        find(&read(max))
    })
}

/// Returns the tail of an output, preceded by the error line if that came earlier. `bytes` may
/// start in the middle of a character.
pub fn output_tail(bytes: &[u8]) -> String {
    let text = strip_ansi(&String::from_utf8_lossy(bytes));
    let tail = last_bytes(&text, TAIL_MAX);
    let error_line = find_error_line(&text);
    if find_error_line(tail) == error_line {
        return tail.to_owned();
    }
    let error_line = &error_line[..error_line.floor_char_boundary(TAIL_MAX / 2)];
    let rest = self::last_bytes(&text, TAIL_MAX - error_line.len() - 1);
    // Drop the partial first line, which could be misread.
    let rest = rest
        .split_once('\n')
        .map_or("", |(_, full_lines)| full_lines);
    let combined = format!("{error_line}\n{rest}");
    // Clients search the tail for the error line again, and must find the same one.
    match find_error_line(&combined) == error_line {
        true => combined,
        false => error_line.to_owned(),
    }
}

/// Returns the stderr tail. If it contains no error, appends the error found in stdout.
fn append_stdout_error(
    stderr: String,
    notes: &mut RunNotes,
    output: impl FnOnce() -> String,
) -> String {
    let Some((added, error_line)) = error_in_output(&stderr, output) else {
        return stderr;
    };
    notes.insert(added);
    let error_line = &error_line[..error_line.floor_char_boundary(TAIL_MAX / 2)];
    let rest = last_bytes(stderr.trim_end(), TAIL_MAX - error_line.len() - 2);
    // Drop a partial first line, which could be mistaken for the error.
    let is_cut = rest.len() < stderr.trim_end().len();
    let rest = match rest.split_once('\n') {
        Some((_, full_lines)) if is_cut => full_lines,
        _ => rest,
    };
    format!("{rest}\n{error_line}\n")
}

/// Strips ANSI escape sequences (`ESC [ … letter`), which would be parsed as text.
fn strip_ansi(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit() || ";:?<=>".contains(c));
        let mut rest = rest.chars();
        rest.next();
        plain.push_str(rest.as_str());
    }
    plain
}

/// Returns at most the last `max` bytes of `text`.
fn last_bytes(text: &str, max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(max))..]
}
