//! Picks the line that best explains a failure from a program's output. Each function below
//! recognises the error format of one well-known tool.

use super::error_keywords;
use super::noise_lines::{is_bare_stop, is_noise, is_usage};

/// Python exceptions that only report a failed subprocess, which prints its own error.
const SUBPROCESS_ERRORS: [&str; 2] = ["CalledProcessError", "ChildFailedError"];

/// A program's output lines, as passed to each format parser.
type Lines<'a, 'l> = &'l [&'a str];

/// Returns the line that names the error, if any. `output` must not contain empty lines.
pub(super) fn locate_error<'a>(output: Lines<'a, '_>) -> Option<&'a str> {
    let lines = &without_ignored(output)[..];
    known_tool_error(lines)
        .or_else(|| error_keywords::last_marked_error(lines))
        .or_else(|| last(lines, |line| !is_noise(line)))
        .or_else(|| npm(lines))
}

/// Finds an error in the format of a well-known tool.
pub(super) fn known_tool_error<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    // Try wrappers before the tools whose output they include.
    pip(lines)
        .or_else(|| after_python(lines))
        .or_else(|| python(lines))
        .or_else(|| panic(lines))
        .or_else(|| {
            last(lines, |line| {
                line.starts_with("panic: ") || line.starts_with("fatal error: ")
            })
        })
        .or_else(|| {
            last(lines, |line| {
                line.starts_with("# There is insufficient memory")
            })
        })
        .or_else(|| r(lines))
        .or_else(|| compiler(lines))
        .or_else(|| {
            after(lines, |line| {
                line.starts_with("terminate called after throwing")
            })
        })
        .or_else(|| after(lines, |line| line == "* What went wrong:"))
        .or_else(|| pytest(lines))
        .or_else(|| failed_test(lines))
        .or_else(|| json(lines))
        .or_else(|| perl(lines))
        .or_else(|| fortran(lines))
        .or_else(|| ffmpeg(lines))
        .or_else(|| ghostscript(lines))
        .or_else(|| shellcheck(lines))
        .or_else(|| bzip2(lines))
        .or_else(|| open_mpi(lines))
        .or_else(|| gnu_parallel(lines))
        .or_else(|| {
            lines
                .last()
                .copied()
                .filter(|line| line.starts_with("***** ERROR"))
        })
        .or_else(|| usage_error(lines))
}

/// The first test that a runner marks as failed: TAP, Perl, Node, Jest, Go, GoogleTest.
fn failed_test<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let marks = ["not ok ", "✕ ", "--- FAIL: ", "[  FAILED  ] "];
    let is_failure = |line: &str| {
        marks.iter().any(|mark| line.starts_with(mark)) && !line.contains(" # ")
            || line.starts_with("#   Failed test")
            || line.starts_with("✖ ") && line.ends_with("ms)")
    };
    lines
        .iter()
        .copied()
        .find(|line| is_failure(line.trim_start()))
}

/// Returns the error field if the output ends with a multi-line JSON object.
fn json<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let object =
        &lines[last_index(lines, |line| line == "{").filter(|_| lines.last() == Some(&"}"))?..];
    let field = |name| {
        last(object, |line| {
            line.trim_start().starts_with(&format!("\"{name}\": \""))
        })
    };
    ["error", "message", "reason", "detail"]
        .into_iter()
        .find_map(field)
}

fn last<'a>(lines: Lines<'a, '_>, predicate: impl Fn(&str) -> bool) -> Option<&'a str> {
    lines.iter().copied().rfind(|line| predicate(line))
}

fn after<'a>(lines: Lines<'a, '_>, predicate: impl Fn(&str) -> bool) -> Option<&'a str> {
    let at = lines.iter().rposition(|line| predicate(line))?;
    lines.get(at + 1).copied()
}

pub(super) fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

/// Drops exceptions that Python ignored (such as those in `__del__`), which look like fatal ones.
/// Also drops the warnings that R prints when a script exits.
pub(super) fn without_ignored<'a>(lines: Lines<'a, '_>) -> Vec<&'a str> {
    let mut ignored = false;
    let mut kept = Vec::with_capacity(lines.len());
    for line in lines {
        if line.starts_with("Exception ignored ") {
            ignored = true;
        } else if !ignored {
            kept.push(*line);
        } else if !is_indented(line) && !line.starts_with("Traceback ") {
            // The exception line ends the ignored traceback.
            ignored = false;
        }
    }
    let warnings = last_index(&kept, |line| line.starts_with("Warning message"));
    if let Some(at) = warnings
        .filter(|at| kept[*at + 1..].iter().all(|line| is_r_warning(line)) || kept.len() == *at + 2)
    {
        kept.truncate(at);
    }
    kept
}

/// Whether the line is part of an R warning: `In f() : few rows`, numbered if there are several.
fn is_r_warning(line: &str) -> bool {
    let numbered = line
        .split_once(": ")
        .is_some_and(|(n, _)| n.parse::<u8>().is_ok());
    numbered || line.starts_with("In ") || is_indented(line)
}

/// pip: searches the indented build output that precedes pip's own messages.
fn pip<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_index(lines, |line| line.trim() == "[end of output]")?;
    let start = last_index(&lines[..end], |line| line.ends_with(" lines of output]"));
    let build_output = &lines[start.map_or(0, |at| at + 1)..end];
    let margin = lines[end].len() - lines[end].trim_start().len();
    let build_output: Vec<&str> = build_output
        .iter()
        .filter_map(|line| line.get(margin..))
        .collect();
    locate_error(&build_output)
}

fn last_index(lines: Lines, predicate: impl Fn(&str) -> bool) -> Option<usize> {
    lines.iter().rposition(|line| predicate(line))
}

/// Finds an R error or Rust panic after the last Python traceback.
pub(super) fn after_python<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let frames = &lines[last_index(lines, |line| line.starts_with("  File \""))?..];
    let later = &frames[frames.iter().position(|line| !is_indented(line))? + 1..];
    r(later).or_else(|| panic(later))
}

/// Python: the exception that ends a traceback. Prefers the program's own exception to one that
/// reports a failed subprocess.
fn python<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    if lines
        .iter()
        .any(|line| line.contains("+ Exception Group Traceback "))
    {
        let inner = |line: &&'a str| line.trim_start().strip_prefix("| ");
        return lines
            .iter()
            .filter_map(inner)
            .rfind(|line| !is_indented(line));
    }
    if let Some(fatal) = last(lines, |line| line.starts_with("Fatal Python error: "))
        && !lines
            .iter()
            .any(|line| line.starts_with("Traceback ") || line.contains("Error: "))
    {
        return Some(fatal);
    }
    let exceptions = lines.iter().enumerate().filter_map(|(at, line)| {
        let next = lines.get(at + 1..)?;
        let error = || next.iter().copied().find(|line| !is_indented(line));
        line.starts_with("  File \"").then(error).flatten()
    });
    let exceptions: Vec<&str> = exceptions.collect();
    // For a `RetryError`, the previous exception gives the cause.
    let own_error =
        |line: &&&str| !is_subprocess_report(line) && !line.contains("RetryError[<Future");
    // A failed subprocess prints its error before Python's traceback.
    let subprocess_error = || {
        // The start of a long traceback may be truncated.
        let position_of = |start| lines.iter().position(|line| line.starts_with(start));
        let start = position_of("Traceback ").or_else(|| position_of("  File \""));
        locate_error(&lines[..start?]).filter(|line| {
            error_keywords::suggests_error(line) || error_keywords::has_program_prefix(line)
        })
    };
    let own_error = exceptions.iter().rfind(own_error).copied();
    own_error
        .or_else(subprocess_error)
        .or(exceptions.last().copied())
}

/// Whether the line is a traceback heading or a Python exception about a failed subprocess.
pub(super) fn is_subprocess_report(line: &str) -> bool {
    line.starts_with("Traceback ") || SUBPROCESS_ERRORS.iter().any(|name| line.contains(name))
}

/// Whether the lines end with the frames of a Python traceback.
pub(super) fn ends_traceback(lines: Lines) -> bool {
    let mut frames = lines.iter().rev().take_while(|line| is_indented(line));
    frames.any(|line| line.starts_with("  File \""))
}

/// Rust: the panic message, which follows the location on the same line or the next.
fn panic<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = last_index(lines, |line| line.contains(" panicked at "))?;
    match lines[at] {
        location if location.ends_with(':') => lines.get(at + 1).copied().or(Some(location)),
        line => Some(line),
    }
}

/// R: the error or its cause, skipping the warnings that follow it.
fn r<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    last_index(lines, |line| line == "Execution halted")?;
    let at = last_index(lines, |line| {
        line.starts_with("! ") || line.starts_with("Error")
    })?;
    // Only the warning that follows names the file and the reason.
    let is_bare = lines[at..]
        .iter()
        .take(2)
        .any(|line| line.ends_with("cannot open the connection"));
    let names_file = |line: &str| line.contains("cannot open ") && line.contains("file '");
    let warning = last(&lines[at..], names_file).filter(|_| is_bare);
    warning.or(Some(lines[at]))
}

/// The first error of a compiler is the cause, and the others often follow from it.
fn compiler<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    // `a.c:1:5: error: ...`, and `a.ts(1,5): error TS2304: ...`.
    let has_severity = |line: &str, word| {
        let code = line
            .split_once(word)
            .and_then(|(_, rest)| rest.split_once(": "));
        let is_code = |c: char| c == ' ' || c.is_ascii_uppercase() || c.is_ascii_digit();
        code.is_some_and(|(code, _)| code.chars().all(is_code))
    };
    // rustc prints the location on the next line.
    let has_location = |at: usize| {
        let next = lines.get(at + 1).map(|line| line.trim_start());
        next.is_some_and(|next| next.starts_with("--> "))
    };
    let is_error = |at: usize, line: &str| {
        has_severity(line, ": error")
            || has_severity(line, ": fatal error")
            || line.starts_with("error") && has_location(at)
    };
    let mut errors = lines.iter().enumerate();
    errors
        .find(|(at, line)| is_error(*at, line) && !is_noise(line))
        .map(|(_, line)| *line)
}

/// pytest: the summary line if it gives a reason, otherwise the last `E` line.
fn pytest<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let is_summary = |line: &str| line.starts_with("FAILED ") && line.contains(" - ");
    let error = || last(lines, |line| line.starts_with("E   "));
    last(lines, is_summary).or_else(|| error().map(|line| line[1..].trim_start()))
}

/// Perl: the first compilation error. The last line only reports the abort.
fn perl<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_index(lines, |line| {
        line.starts_with("Execution of ") && line.ends_with(" aborted due to compilation errors.")
    })?;
    let name = lines[end].split(' ').nth(2)?;
    let location = format!(" at {name} line ");
    lines[..end]
        .iter()
        .copied()
        .find(|line| line.contains(&location))
}

/// Fortran: the message before a bare `STOP`. Program output is indented by one space.
fn fortran<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let stop = last_index(lines, is_bare_stop)?;
    let preceding = lines[..stop]
        .iter()
        .rev()
        .take(error_keywords::TRAILING_LINES_MAX);
    let mut candidates = preceding
        .map(|line| line.strip_prefix(' ').unwrap_or(line))
        .filter(|line| !is_noise(line));
    let last = candidates.clone().next();
    candidates
        .find(|line| error_keywords::suggests_error(line))
        .or(last)
}

/// FFmpeg: the message of the failed component, which precedes the generic errors of its callers.
fn ffmpeg<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_index(lines, |line| {
        line == "Conversion failed!" || line.starts_with("Error initializing output stream")
    })?;
    let is_secondary = |line: &str| {
        // A filter prints the cause first, followed by this line.
        line.contains("] Failed to configure ")
            || ["Error ", "Could not ", "Failed to "]
                .iter()
                .any(|prefix| line.starts_with(prefix))
    };
    let first = last_index(&lines[..end], |line| !is_secondary(line)).map_or(0, |at| at + 1);
    let component_error = lines[..first]
        .last()
        .filter(|line| line.starts_with('[') && line.contains(" @ 0x"));
    match is_secondary(lines[first]) {
        true => component_error.copied().or(Some(lines[first])),
        false => last(&lines[..end], |line| {
            !is_noise(line) && error_keywords::suggests_error(line)
        }),
    }
}

/// Open MPI: the failed rank's error, which precedes long notices between horizontal rules.
fn open_mpi<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let is_rule = |line: &&str| line.len() == 74 && line.bytes().all(|b| b == b'-');
    let parts = lines.split(is_rule);
    let notices = parts.clone().skip(1).step_by(2);
    let mentions_mpi = |line: &&str| {
        ["MPI", "mpirun", "mpiexec", "prterun"]
            .iter()
            .any(|name| line.contains(name))
    };
    let notice = notices
        .filter(|notice| notice.iter().any(mentions_mpi))
        .last()?;
    let rank_output: Vec<&str> = parts.step_by(2).flatten().copied().collect();
    let error = last(&rank_output, |line| {
        !is_noise(line) && error_keywords::suggests_error(line) && !line.contains("help")
    });
    error.or(notice.first().copied())
}

/// Ghostscript: the line before the stack dump.
fn ghostscript<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    lines[..last_index(lines, |line| line == "Operand stack:")?]
        .last()
        .copied()
}

/// `shellcheck`: the first error, or else the first finding.
fn shellcheck<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let caret_lines = lines
        .iter()
        .filter(|line| line.trim_start().starts_with('^'));
    let findings = caret_lines.filter_map(|line| Some(&line[line.find(" SC")? + 1..]));
    findings.min_by_key(|finding| !finding.contains("(error)"))
}

/// bzip2: the error before its paragraphs of recovery advice.
fn bzip2<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let advises = lines
        .last()?
        .ends_with("undamaged sections of corrupted files.");
    let is_bzip2_line = |line: &&str| {
        ["bzip2: ", "bunzip2: ", "bzcat: "]
            .iter()
            .any(|name| line.starts_with(name))
    };
    lines
        .iter()
        .copied()
        .find(is_bzip2_line)
        .filter(|_| advises)
}

/// GNU parallel with `--halt`: the error that the command printed before parallel's notice.
fn gnu_parallel<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = lines
        .iter()
        .position(|line| *line == "parallel: This job failed:")?;
    locate_error(&lines[..at])
}

/// Finds the error that precedes a usage message, unless another error follows the usage.
fn usage_error<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = last_index(lines, is_usage)?;
    let has_later_error = lines[at..]
        .iter()
        .any(|line| line.to_lowercase().starts_with("error"));
    let is_banner = |line: &str| {
        [
            "Tool:", "Version:", "Summary:", "Program:", "Contact:", "About:",
        ]
        .iter()
        .any(|field| line.starts_with(field))
    };
    let error = last(&lines[..at], |line| !is_noise(line) && !is_banner(line));
    let end = lines.last().copied().filter(|line| !is_indented(line));
    let usage = end
        .filter(|line| line.starts_with("Note: "))
        .map(|_| lines[at]);
    error
        .filter(|line| line.contains(':'))
        .or(usage)
        .filter(|_| !has_later_error)
}

/// npm's own error: the first sentence among codes, numbers and paths.
fn npm<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let sentence = |line: &&'a str| {
        let text = line
            .strip_prefix("npm ERR! ")
            .or(line.strip_prefix("npm error "))?;
        let is_sentence = text.split_whitespace().count() > 2 && !text.starts_with("path ");
        is_sentence.then_some(text)
    };
    lines.iter().find_map(sentence)
}
