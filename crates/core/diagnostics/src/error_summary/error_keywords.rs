//! Keywords that identify an error line in any program's output.

use super::noise_lines::is_noise;

/// Substrings that rarely appear outside error lines.
const ERROR_MARKERS: &[&str] = &[
    "not ok ",
    "[E::",
    "ERROR",
    "FATAL",
    "Error: ",
    "Error in ",
    "error: ",
    "Fatal: ",
    "fatal: ",
    ": command not found",
    ": not found",
    "No such file or directory",
    "Permission denied",
    "No space left on device",
    "Read-only file system",
    "Segmentation fault",
    ": Command not found",
];

/// Lowercase word stems that suggest an error.
const ERROR_STEMS: &[&str] = &[
    "abort",
    "cannot",
    "corrupt",
    "denied",
    "empty",
    "error",
    "exceed",
    "exception",
    "expect",
    "fail",
    "fatal",
    "illegal",
    "invalid",
    "kill",
    "mismatch",
    "missing",
    "must",
    "refus",
    "requir",
    "timed",
    "timeout",
    "unable",
    "unknown",
    "wrong",
];

/// Whole lowercase words that suggest an error.
const ERROR_WORDS: &[&str] = &["bad", "full", "no", "not", "too"];

/// Lowercase phrases with which tools report a failure.
const FAILURES: &[&str] = &[
    "can't ",
    "cannot ",
    "corrupt",
    "could not ",
    "couldn't ",
    "does not ",
    "error ",
    "failed to ",
    "failed: ",
    "illegal ",
    "invalid ",
    "is a directory",
    "killed",
    "missing ",
    "not a ",
    "not in ",
    "not recognized",
    "not sorted",
    "syntax error",
    "too long",
    "too many",
    "truncated",
    "unable to ",
    "undefined ",
    "unexpected ",
    "unknown ",
    "unmatched ",
    "unrecognized ",
    "unterminated ",
];

/// Messages that shells and runtimes print when a signal kills a program.
const CRASHES: &[&str] = &[
    "(core dumped)",
    "Bus error",
    "Floating exception",
    "Floating point exception",
    "Illegal instruction",
    "Memory fault",
    "Program received signal",
    "Segmentation fault",
    "stack smashing detected",
    "terminate called ",
    ": Assertion `",
];

/// Maximum number of ordinary lines after an error. If more follow, the program probably recovered.
pub(super) const TRAILING_LINES_MAX: usize = 8;

pub(super) fn has_error_marker(line: &str) -> bool {
    ERROR_MARKERS.iter().any(|mark| line.contains(mark))
}

/// Whether the line is definitely an error. Excludes statistics such as `test error: 0.25` and `summary: 0 failed`.
pub(super) fn is_definite_error(line: &str) -> bool {
    let is_statistic = line
        .split(": ")
        .skip(1)
        .last()
        .is_some_and(|end| end.starts_with(|c: char| c.is_ascii_digit()));
    let lowercase = line.to_lowercase();
    // The subject is a program or file name.
    let has_subject = line
        .split_once(": ")
        .is_some_and(|(subject, _)| !subject.contains(' '));
    let reports_failure = has_subject && FAILURES.iter().any(|words| lowercase.contains(words))
        || has_program_prefix(line)
            && suggests_error(line)
            && !["no error", "no fail", " 0 "]
                .iter()
                .any(|none| lowercase.contains(none));
    let has_crashed = CRASHES.iter().any(|words| line.contains(words));
    has_crashed || !is_statistic && (has_error_marker(line) || reports_failure)
}

/// Whether the line reports lost results, which R's `parallel`, scikit-learn and others treat as only a warning.
pub(super) fn reports_lost_results(line: &str) -> bool {
    let words = [
        "in user code",
        "resulted in an error",
        "did not deliver",
        "fits failed out of",
    ];
    words
        .iter()
        .chain(super::ALLOCATION_ERRORS)
        .any(|words| line.contains(words))
}

pub(super) fn suggests_error(line: &str) -> bool {
    let lowercase = line.to_lowercase();
    let is_error_word =
        |word: &str| ERROR_WORDS.contains(&word) || ERROR_STEMS.iter().any(|s| word.contains(s));
    has_error_marker(line)
        || lowercase.contains("n't ")
        || lowercase
            .split(|c: char| !c.is_alphabetic())
            .any(is_error_word)
}

/// Whether the error may be caused by missing input from the previous program in a pipeline.
pub(super) fn is_input_error(line: &str) -> bool {
    ["read", "stdin", "input", "end of file", "EOF"]
        .iter()
        .any(|word| line.contains(word))
}

/// Whether the line starts with a program name, like the errors of Unix tools: `gzip: …`.
pub(super) fn has_program_prefix(line: &str) -> bool {
    let is_name = |name: &str| {
        name.chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "./_-".contains(c))
            && !name.starts_with(|c: char| c.is_ascii_digit())
    };
    line.split_once(": ").is_some_and(|(name, _)| is_name(name))
}

/// Finds an error that is followed only by routine output, as when the other programs in a pipeline continue.
pub(super) fn last_marked_error<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let relevant = lines.iter().rev().filter(|line| !is_noise(line));
    let last = relevant
        .take(TRAILING_LINES_MAX + 1)
        .find(|line| suggests_error(line));
    last.copied().filter(|line| has_error_marker(line))
}
