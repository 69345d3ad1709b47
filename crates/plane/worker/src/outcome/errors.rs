//! Derives notes from the standard error of a task that succeeded or was stopped on request.

use prism_diagnostics::error_summary::{find_ignored_error, summarize_error};
use prism_spec::TrailingObject;
use prism_types::{ExitStatus, MessageMarker, RunNote, RunNotes, RunReport, StopCause};

/// Fields by which a line of a log is told from a result.
const OF_LOGS: [&str; 5] = [
    "\"level",
    "\"severity\"",
    "\"msg\"",
    "\"message\"",
    "\"event\"",
];

/// That saving went wrong after it was told to end, that a step of it failed, or that its result went to the wrong stream.
pub(super) fn note(
    report: &RunReport,
    last_words: impl FnOnce() -> String,
) -> Option<(RunNotes, String)> {
    match (report.cause, report.exit) {
        _ if report.stderr_bytes == 0 => None,
        // Above that a shell tells of the signal.
        (StopCause::Requested, ExitStatus::Code(code @ 1..128)) => {
            let told: String = summarize_error(&last_words()).chars().take(300).collect();
            let why = format!("{} code {code}: {told}", MessageMarker::ExitCode);
            Some((RunNotes::NONE, why))
        }
        (StopCause::None, ExitStatus::Code(0)) => {
            let words = last_words();
            if report.stdout_bytes == 0 && has_result(&words) {
                let why = format!(
                    "{}: it printed its JSON object to standard error, but results are read only from standard output",
                    MessageMarker::NoResult
                );
                return Some((RunNote::NoResult.into(), why));
            }
            let error: String = find_ignored_error(&words)?.chars().take(200).collect();
            let why = format!("{}{error}", MessageMarker::IgnoredError);
            Some((RunNote::IgnoredError.into(), why))
        }
        _ => None,
    }
}

fn has_result(words: &str) -> bool {
    match prism_spec::last_object_for(words.as_bytes(), None) {
        TrailingObject::Object(found) => !OF_LOGS.iter().any(|field| found.text.contains(field)),
        TrailingObject::Broken(_) | TrailingObject::None => false,
    }
}
