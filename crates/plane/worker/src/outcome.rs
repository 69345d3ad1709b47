//! Builds a task's outcome from its run report and saved output.

mod beam;
pub(crate) mod digests;
mod errors;

use std::cell::Cell;
use std::path::Path;

use parking_lot::Mutex;
use prism_diagnostics::error_summary::{NO_MEMORY, error_in_output, find_error_line, split_tail};
use prism_protocol::{Stream, TaskOutcome};
use prism_spec::TrailingObject;
use prism_types::{MessageMarker, RunNote, RunNotes, RunReport, StopCause, TaskRef};

use crate::logs;
use crate::metrics::ExpectedMetrics;

pub(crate) use digests::add_digests;

/// Longest result.
const RESULT_MAX: usize = 64 << 10;
/// So much of the end of an output is looked at for a result; if there is none, so much, and then all that is kept.
const LOOKS: [usize; 3] = [68 << 10, 1 << 20, usize::MAX];
/// Held while much of an output is in memory.
static MUCH: Mutex<()> = Mutex::new(());
/// Bytes of a failed task's last words that are told.
pub const TAIL_MAX: usize = 2 << 10;
/// So much of the end is read for the line that says why: a compiler's first error may be far before its last words.
const WORDS_MAX: usize = 64 << 10;

/// Collects the outcome of a task whose output is in `dir`. A beam may have printed other objects after the last one with the metric of its
/// sweep, which then counts all the same. Blocking.
pub fn collect(
    task: TaskRef,
    mut report: RunReport,
    dir: &Path,
    wanted: &ExpectedMetrics,
) -> TaskOutcome {
    let unread = Cell::new(None);
    let read = |stream, max| {
        patiently(|| logs::tail(dir, stream, max)).unwrap_or_else(|e| {
            tracing::warn!(?task, error = %e, "could not read a task's output");
            unread.set(Some(e));
            Vec::new()
        })
    };
    let metric = wanted.objective.as_deref();
    let beside_text = Cell::new(None);
    let mut last = last(report.stdout_bytes, metric, |max| {
        let output = read(Stream::Stdout, max);
        beside_text.set(prism_spec::object_beside_text(&output));
        output
    });
    if report.failure().is_none()
        && let Some(why) =
            beam::never_compared(wanted, &report, &last, |max| read(Stream::Stdout, max))
    {
        let note = format!("it {}: {why}", MessageMarker::NoEarlyStop);
        report.add_note(RunNote::NoEarlyStop, &note);
    }
    if let (TrailingObject::Object(found), Some(metric)) = (&mut last, metric) {
        let output = |max| read(Stream::Stdout, max);
        beam::add_metric(&mut found.text, metric, report.stdout_bytes, output);
        let errors = match report.stderr_bytes {
            0 => Vec::new(),
            _ => read(Stream::Stderr, LOOKS[0]),
        };
        if let Some((note, why)) =
            beam::passed_over(&found.text, metric, &output(LOOKS[0]), &errors)
        {
            report.add_note(note, &why);
        }
    }
    if let Some(why) = metric.and_then(|metric| beam::value_lost(metric, &report, &last, dir)) {
        report.add_note(RunNote::MaybeMissing, &why);
    }
    if metric.is_none() {
        // Of a beam that is told above, by its metric.
        note_passed_over(&mut report, &last, beside_text.take());
    }
    if let Some((notes, why)) = errors::note(&report, || {
        without_colours(&String::from_utf8_lossy(&read(Stream::Stderr, WORDS_MAX)))
    }) {
        report.add_note(notes, &why);
    }
    let result = result_of(last, metric, &mut report);
    let tail = error_tail(&mut report, |stream| last_words(&read(stream, WORDS_MAX)));
    if let Some(e) = unread.take() {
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
fn error_tail(report: &mut RunReport, end_of: impl Fn(Stream) -> String) -> String {
    let failed = report.failure().is_some() && report.cause != StopCause::Requested;
    match (failed, report.stderr_bytes, report.stdout_bytes) {
        (true, 1.., 0) => end_of(Stream::Stderr),
        (true, 1.., 1..) => with_error(end_of(Stream::Stderr), &mut report.notes, || {
            end_of(Stream::Stdout)
        }),
        (true, 0, 1..) => end_of(Stream::Stdout),
        _ => String::new(),
    }
}

/// Without control groups the kernel kills nothing at a task's limit: only its last words tell.
pub(crate) fn name_refused_memory(outcome: &mut TaskOutcome) {
    let report = &mut outcome.report;
    let told = find_error_line(split_tail(&outcome.tail, report.notes).0);
    if report.cause == StopCause::None && NO_MEMORY.iter().any(|words| told.contains(words)) {
        report.cause = StopCause::OutOfMemory;
        let told = &told[..told.floor_char_boundary(200)];
        report.add_detail(&format!(
            "raise `resources.memory`, which on this node limits reserved memory even if it is unused: {told}"
        ));
    }
}

/// Says so where the end of an output looks like a result and is none.
fn note_passed_over(report: &mut RunReport, last: &TrailingObject, beside_text: Option<String>) {
    let (note, what, passed_over) = match last {
        TrailingObject::Object(found) => (
            RunNote::EarlierResult,
            MessageMarker::EarlierResult,
            found.passed_over.clone(),
        ),
        TrailingObject::Broken(_) | TrailingObject::None => {
            (RunNote::NoResult, MessageMarker::NoResult, None)
        }
    };
    let beside_text = beside_text.filter(|_| report.failure().is_none());
    let beside_text = beside_text
        .map(|line| format!("a JSON object must be on a line of its own, but found: {line}"));
    if let Some(why) = beside_text.or(passed_over) {
        report.add_note(note, &format!("{what}: {why}"));
    }
}

/// What is kept as the result; `report` gets why that is not all of it.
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
            // A beam is ranked all the same.
            metric.and_then(|_| beam::small_fields(&found.text))
        }
        TrailingObject::Broken(why) => {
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

/// Tries again what fails for want of a file or of memory, for ten minutes: a result is recorded once.
fn patiently<T>(mut step: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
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
            done => return done,
        }
    }
    step()
}

/// The last object of an output of so many bytes. Of most the end does, and a long log may come after it.
fn last(bytes: u64, metric: Option<&str>, read: impl Fn(usize) -> Vec<u8>) -> TrailingObject {
    let mut found = TrailingObject::None;
    let mut before = 0;
    for max in LOOKS {
        if before as u64 >= bytes {
            break;
        }
        let _one_at_a_time = (max > LOOKS[0]).then(|| MUCH.lock());
        let output = read(max);
        found = prism_spec::last_object_for(&output, metric);
        let is_sure =
            matches!(&found, TrailingObject::Object(found) if found.is_json && found.is_whole);
        if is_sure || output.len() < max {
            break;
        }
        before = max;
    }
    found
}

/// What is found in the end of an output of so many bytes, in more of it if it is not there.
fn in_ends<T>(
    bytes: u64,
    read: impl Fn(usize) -> Vec<u8>,
    find: impl Fn(&[u8]) -> Option<T>,
) -> Option<T> {
    let mut before = 0;
    LOOKS.into_iter().find_map(|max| {
        if before as u64 >= bytes {
            return None;
        }
        before = max;
        let _one_at_a_time = (max > LOOKS[0]).then(|| MUCH.lock());
        find(&read(max))
    })
}

/// The end of an output, which may be cut in the middle of a character. It begins with the line that says why, if that was before it.
pub fn last_words(bytes: &[u8]) -> String {
    let text = without_colours(&String::from_utf8_lossy(bytes));
    let end = end(&text, TAIL_MAX);
    let told = find_error_line(&text);
    if find_error_line(end) == told {
        return end.to_owned();
    }
    let told = &told[..told.floor_char_boundary(TAIL_MAX / 2)];
    let rest = self::end(&text, TAIL_MAX - told.len() - 1);
    // Half a line could be taken for something else.
    let rest = rest.split_once('\n').map_or("", |(_, whole)| whole);
    let with = format!("{told}\n{rest}");
    // Whoever reads it looks for that line again, and is to find the same.
    match find_error_line(&with) == told {
        true => with,
        false => told.to_owned(),
    }
}

/// The last words of standard error; where these name no error, with the error that standard output names.
fn with_error(errors: String, notes: &mut RunNotes, output: impl FnOnce() -> String) -> String {
    let Some((added, told)) = error_in_output(&errors, output) else {
        return errors;
    };
    notes.insert(added);
    let told = &told[..told.floor_char_boundary(TAIL_MAX / 2)];
    let rest = end(errors.trim_end(), TAIL_MAX - told.len() - 2);
    // Half a line could be taken for the error.
    let is_cut = rest.len() < errors.trim_end().len();
    let rest = match rest.split_once('\n') {
        Some((_, whole)) if is_cut => whole,
        _ => rest,
    };
    format!("{rest}\n{told}\n")
}

/// A text without what colours it on a terminal (`ESC [ … letter`), which would be taken for words.
fn without_colours(text: &str) -> String {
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

/// At most so many bytes of the end.
fn end(text: &str, max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(max))..]
}
