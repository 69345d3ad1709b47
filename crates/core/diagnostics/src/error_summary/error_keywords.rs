//! Keywords that identify an error line in any program's output.

use super::noise_lines::is_beside;

/// What hardly stands in any other line.
const MARKS: &[&str] = &[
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

/// Parts of the words with which programs complain, in small letters.
const STEMS: &[&str] = &[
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

/// The same, whole.
const WORDS: &[&str] = &["bad", "full", "no", "not", "too"];

/// How tools say that they did not do their work, in small letters.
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

/// How shells and runtimes tell of a program that a signal has ended.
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

/// So many lines of chatter may follow an error; one before more was probably got over.
pub(super) const CHATTER_MAX: usize = 8;

pub(super) fn is_marked(line: &str) -> bool {
    MARKS.iter().any(|mark| line.contains(mark))
}

/// Not `test error: 0.25`, nor `summary: 0 failed`.
pub(super) fn is_surely_error(line: &str) -> bool {
    let is_figure = line
        .split(": ")
        .skip(1)
        .last()
        .is_some_and(|end| end.starts_with(|c: char| c.is_ascii_digit()));
    let small = line.to_lowercase();
    // Of a program or a file.
    let has_subject = line
        .split_once(": ")
        .is_some_and(|(subject, _)| !subject.contains(' '));
    let is_said = has_subject && FAILURES.iter().any(|words| small.contains(words))
        || names_program(line)
            && complains(line)
            && !["no error", "no fail", " 0 "]
                .iter()
                .any(|none| small.contains(none));
    let has_crashed = CRASHES.iter().any(|words| line.contains(words));
    has_crashed || !is_figure && (is_marked(line) || is_said)
}

/// What R's `parallel`, scikit-learn and others only warn of, though values are missing.
pub(super) fn tells_of_lost_work(line: &str) -> bool {
    let words = [
        "in user code",
        "resulted in an error",
        "did not deliver",
        "fits failed out of",
    ];
    words
        .iter()
        .chain(super::NO_MEMORY)
        .any(|words| line.contains(words))
}

pub(super) fn complains(line: &str) -> bool {
    let small = line.to_lowercase();
    let is_of = |word: &str| WORDS.contains(&word) || STEMS.iter().any(|s| word.contains(s));
    is_marked(line)
        || small.contains("n't ")
        || small.split(|c: char| !c.is_alphabetic()).any(is_of)
}

/// Whether a complaint may be about what the program before it in a pipe has not written.
pub(super) fn is_of_input(line: &str) -> bool {
    ["read", "stdin", "input", "end of file", "EOF"]
        .iter()
        .any(|word| line.contains(word))
}

/// Whether it begins as the errors of Unix tools do: `gzip: …`.
pub(super) fn names_program(line: &str) -> bool {
    let is_name = |name: &str| {
        name.chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "./_-".contains(c))
            && !name.starts_with(|c: char| c.is_ascii_digit())
    };
    line.split_once(": ").is_some_and(|(name, _)| is_name(name))
}

/// An error after which nothing complains: the other programs of a pipeline go on, and say what they always say.
pub(super) fn before_chatter<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let own = lines.iter().rev().filter(|line| !is_beside(line));
    let last = own.take(CHATTER_MAX + 1).find(|line| complains(line));
    last.copied().filter(|line| is_marked(line))
}
