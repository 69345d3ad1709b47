//! Summarises why a program failed from the end of its output.

mod error_keywords;
mod noise_lines;
mod tool_formats;

use prism_types::{MessageMarker, Reason, RunNote, RunNotes, signal_text};

/// Notes that Prism puts on the line before a program's own output.
const OWN_NOTES: [RunNote; 4] = [
    RunNote::ProcessLimit,
    RunNote::NetworkBlocked,
    RunNote::ImageSettings,
    RunNote::OutputFiles,
];

/// The line of a program's last words that names the error. Empty if there is none.
pub fn find_error_line(text: &str) -> &str {
    let said = lines_of(text);
    // Of those that say nothing else, how they are used, or the last one with a word in it.
    let usage = || {
        said.iter()
            .copied()
            .find(|line| noise_lines::is_usage(line))
    };
    let words = || said.iter().copied().rfind(|line| has_words(line));
    // Not the source that Python shows beneath it.
    let warning = || {
        said.iter()
            .copied()
            .rfind(|line| line.contains("Warning: "))
    };
    tool_formats::told(&said)
        .or_else(usage)
        .or_else(|| {
            said.iter()
                .copied()
                .rfind(|line| noise_lines::is_bare_stop(line))
        })
        .or_else(warning)
        .or_else(words)
        .or(said.last().copied())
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

/// What programs say that were refused memory.
pub const NO_MEMORY: &[&str] = &[
    "MemoryError",
    "Cannot allocate memory",
    "couldn't allocate memory",
    "cannot allocate memory",
    "memory exhausted",
    "bad_alloc",
    "cannot allocate vector",
    "Unable to allocate",
    // Java, which says the one on standard error and the other on standard output.
    "error='Not enough space'",
    "insufficient memory for the Java Runtime",
];

/// An error in the last words of a program that ended well, as a pipe or a script does after a step of it has failed.
pub fn find_ignored_error(text: &str) -> Option<&str> {
    let said = tool_formats::without_ignored(&lines_of(text));
    let is_error =
        |line: &&str| !noise_lines::is_beside(line) && error_keywords::is_surely_error(line);
    let traced = tool_formats::of_tool(&said)
        .filter(|_| text.contains("Traceback ") || said.contains(&"Execution halted"));
    let traced = traced.filter(|line| !noise_lines::is_beside(line));
    let of_make = || {
        said.iter()
            .copied()
            .find(|line| line.starts_with("make") && line.contains(": *** "))
    };
    traced
        .or_else(|| said.iter().copied().find(is_error))
        .or_else(of_make)
        .or_else(|| {
            text.lines()
                .map(str::trim)
                .find(|line| error_keywords::tells_of_lost_work(line))
        })
}

/// The last words without a traceback that the program got over before it failed in another way.
pub fn since_error(text: &str, notes: RunNotes) -> &str {
    let (errors, _) = split_tail(text, notes);
    let (told, said) = (find_error_line(errors), lines_of(errors));
    let at = errors
        .rfind(told)
        .filter(|_| tool_formats::after_python(&said) == Some(told));
    &text[at.unwrap_or(0)..]
}

/// The error line with the context that it needs: the next line if it ends with a colon, and the
/// last line printed after it, because the program may have logged the error and continued.
pub fn summarize_error(text: &str) -> String {
    let (told, said) = (find_error_line(text), lines_of(text));
    let Some(at) = said.iter().rposition(|line| line.trim_start() == told) else {
        return told.to_owned();
    };
    let after = tool_formats::without_ignored(&said[at + 1..]);
    let (before, mut after) = (&said[..at], &after[..]);
    let mut words = told.to_owned();
    let is_traced = tool_formats::ends_traceback(before);
    let is_of_r = told.starts_with("Error") && after.contains(&"Execution halted");
    let goes_on = |next: &str| {
        is_traced || tool_formats::is_indented(next) || is_of_r && !noise_lines::is_beside(next)
    };
    // R has a long call before the colon, and the message matters more.
    let call = told
        .split_once('(')
        .filter(|_| told.starts_with("Error in "));
    for joined in 0..if is_of_r { 3 } else { 1 } {
        let next = after
            .split_first()
            .filter(|(next, _)| words.ends_with(':') && goes_on(next));
        let Some((next, rest)) = next else { break };
        if let Some((call, _)) = call.filter(|_| joined == 0) {
            words = format!("{call}(…):");
        }
        (words, after) = (format!("{words} {}", next.trim_start()), rest);
    }
    if let Some(cause) = after
        .iter()
        .rev()
        .find_map(|line| line.trim_start().strip_prefix("[cause]: "))
    {
        return format!("{words}: {cause}");
    }
    // The tidyverse says in the next line what it is about.
    if let Some(detail) = after
        .first()
        .filter(|next| told.starts_with("! ") && next.starts_with("✖ "))
    {
        return format!("{words} {detail}");
    }
    if !is_traced && tool_formats::of_tool(&tool_formats::without_ignored(&said)).is_some() {
        // Python names the command that this line may be of.
        return match after
            .last()
            .filter(|last| tool_formats::is_of_another(last))
        {
            Some(last) => format!("{words}; then: {last}"),
            None => words,
        };
    }
    let is_own = |line: &&&str| !noise_lines::is_beside(line) && !tool_formats::is_of_another(line);
    // What follows a rank's error is `torchrun`'s summary.
    if after.iter().any(|line| line.contains("ChildFailedError")) {
        return words;
    }
    match after.iter().rfind(is_own) {
        Some(last) => format!("{words}; then: {last}"),
        None => match cause_before(before, told, is_traced) {
            Some(cause) if error_keywords::complains(told) => format!("{words}; before: {cause}"),
            Some(cause) => format!("{cause}; then: {words}"),
            None => words,
        },
    }
}

/// What a step may have said, where the last line is that of the script around it: `failed at line 3`, or `see the log`.
fn cause_before<'a>(before: &[&'a str], told: &str, is_traced: bool) -> Option<&'a str> {
    let before = tool_formats::without_ignored(before);
    let is_own = |line: &&str| !noise_lines::is_beside(line) && !tool_formats::is_of_another(line);
    let mut own = before.into_iter().rev().filter(is_own);
    let found = match (is_traced, error_keywords::complains(told)) {
        (true, _) => own.next().filter(|_| tool_formats::is_of_another(told)),
        (false, true) if error_keywords::names_program(told) && !told.contains("fail") => None,
        (false, true) => {
            let mut own = own.filter(|line| *line != told);
            let near = own.by_ref().take(2).find(|line| {
                error_keywords::complains(line) || error_keywords::names_program(line)
            });
            // In a pipe each program complains of the one before it.
            let run = own
                .take(error_keywords::CHATTER_MAX)
                .take_while(|line| error_keywords::complains(line));
            near.map(|near| {
                run.filter(|line| error_keywords::is_marked(line))
                    .last()
                    .filter(|_| error_keywords::is_of_input(near))
                    .unwrap_or(near)
            })
        }
        (false, false) => own
            .take(error_keywords::CHATTER_MAX)
            .find(|line| error_keywords::complains(line)),
    };
    found.filter(|line| *line != told)
}

/// The line of standard output that names the error, where the last words of standard error do not; else one that says how it ended.
/// The notes belong in the report whose error tail ends with the line.
pub fn error_in_output(
    errors: &str,
    output: impl FnOnce() -> String,
) -> Option<(RunNotes, String)> {
    let said = lines_of(errors);
    let own = tool_formats::told(&said);
    let is_named = tool_formats::of_tool(&tool_formats::without_ignored(&said)).is_some()
        || own.is_some_and(error_keywords::complains)
        || said.iter().any(|line| noise_lines::is_usage(line));
    if is_named {
        return None;
    }
    let output = output();
    let told = find_error_line(&output);
    let small = told.to_lowercase();
    let words = ["error", "fatal", "fail", "cannot", "not found", "missing"];
    // A line of its own in standard error gives way only to what is surely an error.
    let is_error = error_keywords::is_marked(told)
        || own.is_none() && words.iter().any(|word| small.contains(word));
    let has_only_warned = own.is_none() && errors.contains("Warning") && has_words(told);
    match is_error || has_only_warned {
        true => Some((RunNotes::NONE, told.to_owned())),
        false => {
            let is_result = told.starts_with('{') && !words.iter().any(|word| small.contains(word));
            let quote = format!("{}{told}", MessageMarker::StdoutQuoted);
            (has_words(told) && !is_result).then_some((RunNote::StdoutQuoted.into(), quote))
        }
    }
}

fn lines_of(text: &str) -> Vec<&str> {
    let all = text
        .lines()
        // What a progress bar has written over is not shown.
        .map(|line| line.trim_end().rsplit('\r').next().unwrap_or_default())
        .map(without_rank)
        .filter(|line| !line.trim().is_empty());
    of_failed_target(all.collect())
}

/// Without what PyTorch and Ray put before each line of one of their processes: `[rank0]: `, `(train pid=7) `.
fn without_rank(line: &str) -> &str {
    let of_torch = line
        .strip_prefix("[rank")
        .and_then(|rest| rest.split_once("]:"));
    let of_ray = || {
        line.strip_prefix('(')?
            .split_once(" pid=")?
            .1
            .split_once(')')
    };
    match of_torch.or_else(of_ray) {
        Some((number, rest)) if number.parse::<u32>().is_ok() => {
            rest.strip_prefix(' ').unwrap_or(rest)
        }
        _ => line,
    }
}

/// Without what make was told to ignore, and what other targets said after one had failed.
fn of_failed_target(mut lines: Vec<&str>) -> Vec<&str> {
    let is_of_make = |line: &str| {
        ["make: ", "make[", "gmake: ", "gmake["]
            .iter()
            .any(|m| line.starts_with(m))
    };
    let went_on =
        |line: &&str| line.ends_with("because of errors.") || line.ends_with("unfinished jobs....");
    let failed = lines
        .iter()
        .position(|line| is_of_make(line) && line.contains("*** "));
    if let Some(failed) = failed.filter(|at| lines[*at..].iter().any(went_on)) {
        lines.truncate(failed + 1);
    }
    let before = &lines[..failed.unwrap_or(0)];
    let ignored = before
        .iter()
        .rposition(|line| is_of_make(line) && line.ends_with("(ignored)"));
    lines.split_off(ignored.map_or(0, |at| at + 1))
}

fn has_words(line: &str) -> bool {
    line.contains(char::is_alphanumeric)
}

/// Why a task failed, in one line: of a program that says itself that it failed, that is what it said last.
fn failure_line(reason: Option<Reason>, message: &str) -> &str {
    match reason {
        Some(Reason::ExitCode | Reason::Signal) => find_error_line(message),
        _ => message.lines().next().unwrap_or_default(),
    }
}

/// The same with the signal that ended it: `signal 11 (segmentation fault): reading a.csv`.
pub fn summarize_failure(
    reason: Option<Reason>,
    signal: Option<i32>,
    message: &str,
    notes: RunNotes,
) -> String {
    let told = match reason {
        Some(Reason::ExitCode | Reason::Signal) => match message.split_once('\n') {
            Some((limit, said)) if notes.has_any(&OWN_NOTES) => {
                format!("{}: {limit}", summarize_tail(said, notes))
            }
            _ => summarize_tail(message, notes),
        },
        _ => failure_line(reason, message).to_owned(),
    };
    let signal = signal.filter(|_| reason == Some(Reason::Signal));
    match signal.map(signal_text) {
        Some(signal) if !told.contains(&signal) => format!("{signal}: {told}"),
        _ => told,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_told_before_what_the_program_said() {
        let message = "its memory reached the limit of 1 GiB\nKilled";
        let limit = "its memory reached the limit of 1 GiB";
        assert_eq!(failure_line(Some(Reason::OutOfMemory), message), limit);
        assert_eq!(failure_line(Some(Reason::ExitCode), message), "Killed");
    }

    #[test]
    fn a_limit_of_processes_is_told_after_the_error_that_it_caused() {
        let limit = "the limit of 256 processes and threads was hit once";
        let told = summarize_failure(
            Some(Reason::ExitCode),
            None,
            &format!("{limit}\ncannot fork"),
            RunNote::ProcessLimit.into(),
        );
        assert_eq!(told, format!("cannot fork: {limit}"));
    }

    #[test]
    fn a_signal_is_named_once() {
        let told =
            |message| summarize_failure(Some(Reason::Signal), Some(11), message, RunNotes::NONE);
        assert_eq!(told("reading\n"), "signal 11 (segmentation fault): reading");
        let unsaid = "signal 11 (segmentation fault) ended it";
        assert_eq!(told(unsaid), unsaid);
        assert_eq!(signal_text(40), "signal 40");
    }
}
