//! Summarises why a program failed from the end of its output.

mod formats;
mod keywords;
mod noise;
mod python;
mod wrong_results;

use prism_types::{MessageMarker, Reason, RunNote, RunNotes, signal_text};

use crate::pattern::{Patterns, matches};
pub(crate) use keywords::ALLOCATION_ERRORS;
pub use keywords::is_allocation_error;
use keywords::{TRAILING_LINES_MAX, has_error_marker, has_program_prefix, suggests_error};
use noise::{has_words, is_indented, is_noise, is_usage};
pub use wrong_results::{find_ignored_error, reports_saving};

/// Notes that Prism puts on the line before a program's own output.
const PREFIX_NOTES: [RunNote; 5] = [
    RunNote::ProcessLimit,
    RunNote::NetworkBlocked,
    RunNote::ModelCallRefused,
    RunNote::ImageSettings,
    RunNote::OutputFiles,
];

/// Lowercase words that mark an error on standard output, where most lines are results.
const STDOUT_ERRORS: Patterns = &["error", "fatal", "fail", "cannot", "not found", "missing"];

/// Returns the line of an output tail that names the error, or an empty string if there is none.
pub fn find_error_line(text: &str) -> &str {
    let lines = clean_lines(text);
    let all = || lines.iter().copied();
    formats::locate_error(&lines)
        .or_else(|| all().find(|line| is_usage(line)))
        // Select the warning itself rather than the source line that Python prints below it.
        .or_else(|| all().rfind(|line| line.contains("Warning: ")))
        .or_else(|| all().rfind(|line| has_words(line)))
        .or(lines.last().copied())
        .unwrap_or_default()
        .trim_start()
}

/// Splits the error tail of a task into the program's errors and the line, if any, that quotes the
/// end of its standard output.
pub fn split_tail(tail: &str, notes: RunNotes) -> (&str, Option<&str>) {
    match tail.trim_end().rsplit_once('\n') {
        Some((errors, quote)) if notes.has(RunNote::StdoutQuoted) => (errors, Some(quote)),
        _ => (tail, None),
    }
}

/// Like [`summarize_error`], for the error tail of a task whose report has `notes`.
pub fn summarize_tail(tail: &str, notes: RunNotes) -> String {
    match split_tail(tail, notes) {
        (errors, Some(quote)) => format!("{}; {quote}", summarize_error(errors)),
        (errors, None) => summarize_error(errors),
    }
}

/// The error line with the context that it needs: the next line if it ends with a colon, and the
/// last line printed after it, because the program may have logged the error and continued.
pub fn summarize_error(text: &str) -> String {
    let (error_line, lines) = (find_error_line(text), clean_lines(text));
    let Some(at) = lines
        .iter()
        .rposition(|line| line.trim_start() == error_line)
    else {
        return error_line.to_owned();
    };
    let after = python::without_ignored(&lines[at + 1..]);
    let (before, mut after) = (&lines[..at], &after[..]);
    let mut summary = error_line.to_owned();
    let has_traceback = python::ends_traceback(before);
    if let Some((next, rest)) = after.split_first()
        && summary.ends_with(':')
        && (has_traceback || is_indented(next))
    {
        (summary, after) = (format!("{summary} {}", next.trim_start()), rest);
    }
    if !has_traceback && formats::known_error(&python::without_ignored(&lines)).is_some() {
        // Python's subprocess error names the command that may have printed the error line.
        return match after.last() {
            Some(last) if python::is_subprocess_report(last) => format!("{summary}; then: {last}"),
            _ => summary,
        };
    }
    // What follows a rank's error is `torchrun`'s summary.
    if after.iter().any(|line| line.contains("ChildFailedError")) {
        return summary;
    }
    if let Some(last) = after.iter().rfind(|line| is_relevant(line)) {
        return format!("{summary}; then: {last}");
    }
    match cause_before(before, error_line, has_traceback) {
        Some(cause) if suggests_error(error_line) => format!("{summary}; before: {cause}"),
        Some(cause) => format!("{cause}; then: {summary}"),
        None => summary,
    }
}

fn is_relevant(line: &str) -> bool {
    !is_noise(line) && !python::is_subprocess_report(line)
}

/// Finds the failed step's own message when the error line comes from a wrapper script, such as
/// `failed at line 3` or `see the log`.
fn cause_before<'a>(before: &[&'a str], error_line: &str, has_traceback: bool) -> Option<&'a str> {
    let before = python::without_ignored(before).into_iter().rev();
    let mut candidates = before.filter(|line| is_relevant(line) && *line != error_line);
    if has_traceback {
        let is_report = python::is_subprocess_report(error_line);
        candidates.next().filter(|_| is_report)
    } else if !suggests_error(error_line) {
        let mut near = candidates.take(TRAILING_LINES_MAX);
        near.find(|line| suggests_error(line))
    } else if has_program_prefix(error_line) && !error_line.contains("fail") {
        None
    } else {
        let mut near = candidates.take(2);
        near.find(|line| suggests_error(line) || has_program_prefix(line))
    }
}

/// Searches standard output if standard error does not name the error. Returns an error line, or
/// else a quote of how the output ended. The caller appends the line to the error tail and adds the
/// notes to the report.
pub fn error_in_output(
    errors: &str,
    output: impl FnOnce() -> String,
) -> Option<(RunNotes, String)> {
    let lines = clean_lines(errors);
    let stderr_line = formats::locate_error(&lines);
    let stderr_names_error = formats::known_error(&python::without_ignored(&lines)).is_some()
        || stderr_line.is_some_and(suggests_error)
        || lines.iter().any(|line| is_usage(line));
    if stderr_names_error {
        return None;
    }
    let output = output();
    let error_line = find_error_line(&output);
    let has_keyword = matches(STDOUT_ERRORS, &error_line.to_lowercase());
    // Only a definite error overrides a meaningful line on standard error.
    let is_error = has_error_marker(error_line) || stderr_line.is_none() && has_keyword;
    let has_only_warned =
        stderr_line.is_none() && errors.contains("Warning") && has_words(error_line);
    if is_error || has_only_warned {
        return Some((RunNotes::NONE, error_line.to_owned()));
    }
    let is_result = error_line.starts_with('{') && !has_keyword;
    let quote = format!("{}{error_line}", MessageMarker::StdoutQuoted);
    (has_words(error_line) && !is_result).then_some((RunNote::StdoutQuoted.into(), quote))
}

fn clean_lines(text: &str) -> Vec<&str> {
    text.lines()
        // Drop text that a progress bar has overwritten.
        .map(|line| line.trim_end().rsplit('\r').next().unwrap_or_default())
        .map(python::without_rank)
        .filter(|line| !line.trim().is_empty())
        .collect()
}

/// Summarises a task's failure, including any fatal signal: `signal 11 (segmentation fault): reading a.csv`.
pub fn summarize_failure(
    reason: Option<Reason>,
    signal: Option<i32>,
    message: &str,
    notes: RunNotes,
) -> String {
    let summary = match reason {
        Some(Reason::ExitCode | Reason::Signal) => match message.split_once('\n') {
            Some((limit, tail)) if notes.has_any(&PREFIX_NOTES) => {
                format!("{}: {limit}", summarize_tail(tail, notes))
            }
            _ => summarize_tail(message, notes),
        },
        _ => message.lines().next().unwrap_or_default().to_owned(),
    };
    let signal = signal.filter(|_| reason == Some(Reason::Signal));
    match signal.map(signal_text) {
        Some(signal) if !summary.contains(&signal) => format!("{signal}: {summary}"),
        _ => summary,
    }
}
