//! Summarises why a program failed from the end of its output.

mod error_keywords;
mod noise_lines;
mod tool_formats;

use prism_types::{MessageMarker, Reason, RunNote, RunNotes, signal_text};

/// Notes that Prism puts on the line before a program's own output.
const PREFIX_NOTES: [RunNote; 4] = [
    RunNote::ProcessLimit,
    RunNote::NetworkBlocked,
    RunNote::ImageSettings,
    RunNote::OutputFiles,
];

/// Returns the line of an output tail that names the error, or an empty string if there is none.
pub fn find_error_line(text: &str) -> &str {
    let lines = clean_lines(text);
    // Fallbacks if no line names an error: the usage line, or the last line that contains a word.
    let usage = || {
        lines
            .iter()
            .copied()
            .find(|line| noise_lines::is_usage(line))
    };
    let last_text = || lines.iter().copied().rfind(|line| has_words(line));
    // Select the warning itself rather than the source line that Python prints below it.
    let warning = || {
        lines
            .iter()
            .copied()
            .rfind(|line| line.contains("Warning: "))
    };
    tool_formats::locate_error(&lines)
        .or_else(usage)
        .or_else(|| {
            lines
                .iter()
                .copied()
                .rfind(|line| noise_lines::is_bare_stop(line))
        })
        .or_else(warning)
        .or_else(last_text)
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

/// Messages that programs print when an allocation fails.
pub const ALLOCATION_ERRORS: &[&str] = &[
    "MemoryError",
    "Cannot allocate memory",
    "couldn't allocate memory",
    "cannot allocate memory",
    "memory exhausted",
    "bad_alloc",
    "cannot allocate vector",
    "Unable to allocate",
    // Java prints the first on standard error and the second on standard output.
    "error='Not enough space'",
    "insufficient memory for the Java Runtime",
];

/// Finds an error in the output of a program that exited successfully, as a pipeline or script can after a step fails.
pub fn find_ignored_error(text: &str) -> Option<&str> {
    let lines = tool_formats::without_ignored(&clean_lines(text));
    let is_error =
        |line: &&str| !noise_lines::is_noise(line) && error_keywords::is_definite_error(line);
    let traced = tool_formats::known_tool_error(&lines)
        .filter(|_| text.contains("Traceback ") || lines.contains(&"Execution halted"));
    let traced = traced.filter(|line| !noise_lines::is_noise(line));
    let make_error = || {
        lines
            .iter()
            .copied()
            .find(|line| line.starts_with("make") && line.contains(": *** "))
    };
    traced
        .or_else(|| lines.iter().copied().find(is_error))
        .or_else(make_error)
        .or_else(|| {
            text.lines()
                .map(str::trim)
                .find(|line| error_keywords::reports_lost_results(line))
        })
}

/// Drops a traceback from which the program recovered before it failed for another reason.
pub fn skip_recovered_traceback(text: &str, notes: RunNotes) -> &str {
    let (errors, _) = split_tail(text, notes);
    let (error_line, lines) = (find_error_line(errors), clean_lines(errors));
    let at = errors
        .rfind(error_line)
        .filter(|_| tool_formats::after_python(&lines) == Some(error_line));
    &text[at.unwrap_or(0)..]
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
    let after = tool_formats::without_ignored(&lines[at + 1..]);
    let (before, mut after) = (&lines[..at], &after[..]);
    let mut summary = error_line.to_owned();
    let has_traceback = tool_formats::ends_traceback(before);
    let is_r_error = error_line.starts_with("Error") && after.contains(&"Execution halted");
    let is_continuation = |next: &str| {
        has_traceback
            || tool_formats::is_indented(next)
            || is_r_error && !noise_lines::is_noise(next)
    };
    // R prints the full call before the colon. Shorten it, because the message matters more.
    let call = error_line
        .split_once('(')
        .filter(|_| error_line.starts_with("Error in "));
    for joined in 0..if is_r_error { 3 } else { 1 } {
        let next = after
            .split_first()
            .filter(|(next, _)| summary.ends_with(':') && is_continuation(next));
        let Some((next, rest)) = next else { break };
        if let Some((call, _)) = call.filter(|_| joined == 0) {
            summary = format!("{call}(…):");
        }
        (summary, after) = (format!("{summary} {}", next.trim_start()), rest);
    }
    if let Some(cause) = after
        .iter()
        .rev()
        .find_map(|line| line.trim_start().strip_prefix("[cause]: "))
    {
        return format!("{summary}: {cause}");
    }
    // The tidyverse prints the details on the next line.
    if let Some(detail) = after
        .first()
        .filter(|next| error_line.starts_with("! ") && next.starts_with("✖ "))
    {
        return format!("{summary} {detail}");
    }
    if !has_traceback
        && tool_formats::known_tool_error(&tool_formats::without_ignored(&lines)).is_some()
    {
        // Python's subprocess error names the command that may have printed the error line.
        return match after
            .last()
            .filter(|last| tool_formats::is_subprocess_report(last))
        {
            Some(last) => format!("{summary}; then: {last}"),
            None => summary,
        };
    }
    let is_relevant =
        |line: &&&str| !noise_lines::is_noise(line) && !tool_formats::is_subprocess_report(line);
    // What follows a rank's error is `torchrun`'s summary.
    if after.iter().any(|line| line.contains("ChildFailedError")) {
        return summary;
    }
    match after.iter().rfind(is_relevant) {
        Some(last) => format!("{summary}; then: {last}"),
        None => match cause_before(before, error_line, has_traceback) {
            Some(cause) if error_keywords::suggests_error(error_line) => {
                format!("{summary}; before: {cause}")
            }
            Some(cause) => format!("{cause}; then: {summary}"),
            None => summary,
        },
    }
}

/// Finds the failed step's own message when the error line comes from a wrapper script, such as
/// `failed at line 3` or `see the log`.
fn cause_before<'a>(before: &[&'a str], error_line: &str, has_traceback: bool) -> Option<&'a str> {
    let before = tool_formats::without_ignored(before);
    let is_relevant =
        |line: &&str| !noise_lines::is_noise(line) && !tool_formats::is_subprocess_report(line);
    let mut candidates = before.into_iter().rev().filter(is_relevant);
    let found = match (has_traceback, error_keywords::suggests_error(error_line)) {
        (true, _) => candidates
            .next()
            .filter(|_| tool_formats::is_subprocess_report(error_line)),
        (false, true)
            if error_keywords::has_program_prefix(error_line) && !error_line.contains("fail") =>
        {
            None
        }
        (false, true) => {
            let mut candidates = candidates.filter(|line| *line != error_line);
            let near = candidates.by_ref().take(2).find(|line| {
                error_keywords::suggests_error(line) || error_keywords::has_program_prefix(line)
            });
            // In a pipeline, each program's error is caused by the program before it.
            let run = candidates
                .take(error_keywords::TRAILING_LINES_MAX)
                .take_while(|line| error_keywords::suggests_error(line));
            near.map(|near| {
                run.filter(|line| error_keywords::has_error_marker(line))
                    .last()
                    .filter(|_| error_keywords::is_input_error(near))
                    .unwrap_or(near)
            })
        }
        (false, false) => candidates
            .take(error_keywords::TRAILING_LINES_MAX)
            .find(|line| error_keywords::suggests_error(line)),
    };
    found.filter(|line| *line != error_line)
}

/// Searches standard output if standard error does not name the error. Returns an error line, or
/// else a quote of how the output ended. The caller appends the line to the error tail and adds the
/// notes to the report.
pub fn error_in_output(
    errors: &str,
    output: impl FnOnce() -> String,
) -> Option<(RunNotes, String)> {
    let lines = clean_lines(errors);
    let stderr_line = tool_formats::locate_error(&lines);
    let stderr_names_error = tool_formats::known_tool_error(&tool_formats::without_ignored(&lines))
        .is_some()
        || stderr_line.is_some_and(error_keywords::suggests_error)
        || lines.iter().any(|line| noise_lines::is_usage(line));
    if stderr_names_error {
        return None;
    }
    let output = output();
    let error_line = find_error_line(&output);
    let lowercase = error_line.to_lowercase();
    let keywords = ["error", "fatal", "fail", "cannot", "not found", "missing"];
    // Only a definite error overrides a meaningful line on standard error.
    let is_error = error_keywords::has_error_marker(error_line)
        || stderr_line.is_none() && keywords.iter().any(|word| lowercase.contains(word));
    let has_only_warned =
        stderr_line.is_none() && errors.contains("Warning") && has_words(error_line);
    match is_error || has_only_warned {
        true => Some((RunNotes::NONE, error_line.to_owned())),
        false => {
            let is_result = error_line.starts_with('{')
                && !keywords.iter().any(|word| lowercase.contains(word));
            let quote = format!("{}{error_line}", MessageMarker::StdoutQuoted);
            (has_words(error_line) && !is_result).then_some((RunNote::StdoutQuoted.into(), quote))
        }
    }
}

fn clean_lines(text: &str) -> Vec<&str> {
    let all = text
        .lines()
        // Drop text that a progress bar has overwritten.
        .map(|line| line.trim_end().rsplit('\r').next().unwrap_or_default())
        .map(without_rank)
        .filter(|line| !line.trim().is_empty());
    failed_target_lines(all.collect())
}

/// Strips the per-process prefix that PyTorch and Ray add to lines: `[rank0]: `, `(train pid=7) `.
fn without_rank(line: &str) -> &str {
    let torch_prefix = line
        .strip_prefix("[rank")
        .and_then(|rest| rest.split_once("]:"));
    let ray_prefix = || {
        line.strip_prefix('(')?
            .split_once(" pid=")?
            .1
            .split_once(')')
    };
    match torch_prefix.or_else(ray_prefix) {
        Some((number, rest)) if number.parse::<u32>().is_ok() => {
            rest.strip_prefix(' ').unwrap_or(rest)
        }
        _ => line,
    }
}

/// Drops errors that make ignored, and the output of other targets after one failed.
fn failed_target_lines(mut lines: Vec<&str>) -> Vec<&str> {
    let is_make_line = |line: &str| {
        ["make: ", "make[", "gmake: ", "gmake["]
            .iter()
            .any(|m| line.starts_with(m))
    };
    let make_continued =
        |line: &&str| line.ends_with("because of errors.") || line.ends_with("unfinished jobs....");
    let failed = lines
        .iter()
        .position(|line| is_make_line(line) && line.contains("*** "));
    if let Some(failed) = failed.filter(|at| lines[*at..].iter().any(make_continued)) {
        lines.truncate(failed + 1);
    }
    let before = &lines[..failed.unwrap_or(0)];
    let ignored = before
        .iter()
        .rposition(|line| is_make_line(line) && line.ends_with("(ignored)"));
    lines.split_off(ignored.map_or(0, |at| at + 1))
}

fn has_words(line: &str) -> bool {
    line.contains(char::is_alphanumeric)
}

/// Returns one line that explains a task's failure. After a nonzero exit or a signal, the line
/// comes from the program's output.
fn failure_line(reason: Option<Reason>, message: &str) -> &str {
    match reason {
        Some(Reason::ExitCode | Reason::Signal) => find_error_line(message),
        _ => message.lines().next().unwrap_or_default(),
    }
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
        _ => failure_line(reason, message).to_owned(),
    };
    let signal = signal.filter(|_| reason == Some(Reason::Signal));
    match signal.map(signal_text) {
        Some(signal) if !summary.contains(&signal) => format!("{signal}: {summary}"),
        _ => summary,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_takes_precedence_over_program_output() {
        let message = "its memory reached the limit of 1 GiB\nKilled";
        let limit = "its memory reached the limit of 1 GiB";
        assert_eq!(failure_line(Some(Reason::OutOfMemory), message), limit);
        assert_eq!(failure_line(Some(Reason::ExitCode), message), "Killed");
    }

    #[test]
    fn the_process_limit_follows_the_error_it_caused() {
        let limit = "the limit of 256 processes and threads was hit once";
        let summary = summarize_failure(
            Some(Reason::ExitCode),
            None,
            &format!("{limit}\ncannot fork"),
            RunNote::ProcessLimit.into(),
        );
        assert_eq!(summary, format!("cannot fork: {limit}"));
    }

    #[test]
    fn a_signal_is_named_once() {
        let summarize =
            |message| summarize_failure(Some(Reason::Signal), Some(11), message, RunNotes::NONE);
        assert_eq!(
            summarize("reading\n"),
            "signal 11 (segmentation fault): reading"
        );
        let signal_only = "signal 11 (segmentation fault) ended it";
        assert_eq!(summarize(signal_only), signal_only);
        assert_eq!(signal_text(40), "signal 40");
    }
}
