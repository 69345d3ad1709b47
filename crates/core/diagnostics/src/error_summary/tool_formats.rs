//! Locates the error in the output of well-known tools.

use super::error_keywords;
use super::noise_lines::{is_bare_stop, is_beside, is_usage};

/// What Python says of another program that failed and has said why itself.
const OF_ANOTHER: [&str; 2] = ["CalledProcessError", "ChildFailedError"];

/// The lines of a program, as one of the ways to read them takes them.
type Lines<'a, 'l> = &'l [&'a str];

/// The line that names the error, if one does; `said` has no empty lines.
pub(super) fn told<'a>(said: Lines<'a, '_>) -> Option<&'a str> {
    let lines = &without_ignored(said)[..];
    of_tool(lines)
        .or_else(|| error_keywords::before_chatter(lines))
        .or_else(|| last(lines, |line| !is_beside(line)))
        .or_else(|| npm(lines))
}

/// The error in a form that a tool is known to give it.
pub(super) fn of_tool<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    // Those that report on others come before them.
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
        .or_else(|| misused(lines))
}

/// The first test that a runner marks as failed: TAP, Perl, Node, Jest, Go, GoogleTest.
fn failed_test<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let marks = ["not ok ", "✕ ", "--- FAIL: ", "[  FAILED  ] "];
    let is_it = |line: &str| {
        marks.iter().any(|mark| line.starts_with(mark)) && !line.contains(" # ")
            || line.starts_with("#   Failed test")
            || line.starts_with("✖ ") && line.ends_with("ms)")
    };
    lines.iter().copied().find(|line| is_it(line.trim_start()))
}

/// The field with the error, where the last words are an object on several lines.
fn json<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let object =
        &lines[last_at(lines, |line| line == "{").filter(|_| lines.last() == Some(&"}"))?..];
    let field = |name| {
        last(object, |line| {
            line.trim_start().starts_with(&format!("\"{name}\": \""))
        })
    };
    ["error", "message", "reason", "detail"]
        .into_iter()
        .find_map(field)
}

fn last<'a>(lines: Lines<'a, '_>, is: impl Fn(&str) -> bool) -> Option<&'a str> {
    lines.iter().copied().rfind(|line| is(line))
}

fn after<'a>(lines: Lines<'a, '_>, is: impl Fn(&str) -> bool) -> Option<&'a str> {
    let at = lines.iter().rposition(|line| is(line))?;
    lines.get(at + 1).copied()
}

pub(super) fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

/// Python tells of errors that it passes over, such as those in `__del__`, as it does of others. R tells its warnings last, when a
/// script has ended by itself.
pub(super) fn without_ignored<'a>(lines: Lines<'a, '_>) -> Vec<&'a str> {
    let mut ignored = false;
    let mut kept = Vec::with_capacity(lines.len());
    for line in lines {
        if line.starts_with("Exception ignored ") {
            ignored = true;
        } else if !ignored {
            kept.push(*line);
        } else if !is_indented(line) && !line.starts_with("Traceback ") {
            // The error itself is the last of it.
            ignored = false;
        }
    }
    let warnings = last_at(&kept, |line| line.starts_with("Warning message"));
    if let Some(at) = warnings
        .filter(|at| kept[*at + 1..].iter().all(|line| is_r_warning(line)) || kept.len() == *at + 2)
    {
        kept.truncate(at);
    }
    kept
}

/// `In f() : few rows`, with a number before it where there are several.
fn is_r_warning(line: &str) -> bool {
    let numbered = line
        .split_once(": ")
        .is_some_and(|(n, _)| n.parse::<u8>().is_ok());
    numbered || line.starts_with("In ") || is_indented(line)
}

/// pip shows what a build said, further in, and then speaks of itself.
fn pip<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_at(lines, |line| line.trim() == "[end of output]")?;
    let begin = last_at(&lines[..end], |line| line.ends_with(" lines of output]"));
    let shown = &lines[begin.map_or(0, |at| at + 1)..end];
    let margin = lines[end].len() - lines[end].trim_start().len();
    let shown: Vec<&str> = shown.iter().filter_map(|line| line.get(margin..)).collect();
    told(&shown)
}

fn last_at(lines: Lines, is: impl Fn(&str) -> bool) -> Option<usize> {
    lines.iter().rposition(|line| is(line))
}

/// The error of another language that came after Python's last.
pub(super) fn after_python<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let way = &lines[last_at(lines, |line| line.starts_with("  File \""))?..];
    let later = &way[way.iter().position(|line| !is_indented(line))? + 1..];
    r(later).or_else(|| panic(later))
}

/// The error behind the way there; rather one of the program itself than one that says that another program failed.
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
    let ends = lines.iter().enumerate().filter_map(|(at, line)| {
        let next = lines.get(at + 1..)?;
        let error = || next.iter().copied().find(|line| !is_indented(line));
        line.starts_with("  File \"").then(error).flatten()
    });
    let ends: Vec<&str> = ends.collect();
    // Of one that gave up trying, the error before tells why.
    let own = |line: &&&str| !is_of_another(line) && !line.contains("RetryError[<Future");
    // The other program has said why before Python tells of it.
    let other = || {
        // Of a long way, the beginning may be cut off.
        let first = |begin| lines.iter().position(|line| line.starts_with(begin));
        let begin = first("Traceback ").or_else(|| first("  File \""));
        told(&lines[..begin?])
            .filter(|line| error_keywords::complains(line) || error_keywords::names_program(line))
    };
    let own = ends.iter().rfind(own).copied();
    own.or_else(other).or(ends.last().copied())
}

/// Whether a line is Python's error, or the heading before it, about another program that failed.
pub(super) fn is_of_another(line: &str) -> bool {
    line.starts_with("Traceback ") || OF_ANOTHER.iter().any(|name| line.contains(name))
}

/// Whether the last of these lines are the way to an error of Python's.
pub(super) fn ends_traceback(lines: Lines) -> bool {
    let mut way = lines.iter().rev().take_while(|line| is_indented(line));
    way.any(|line| line.starts_with("  File \""))
}

/// Rust: behind the place, or in one line with it.
fn panic<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = last_at(lines, |line| line.contains(" panicked at "))?;
    match lines[at] {
        place if place.ends_with(':') => lines.get(at + 1).copied().or(Some(place)),
        line => Some(line),
    }
}

/// R: the error, or what caused it; warnings come after it.
fn r<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    last_at(lines, |line| line == "Execution halted")?;
    let at = last_at(lines, |line| {
        line.starts_with("! ") || line.starts_with("Error")
    })?;
    // Which file it is, and why, only the warning after it says.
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
    let names = |line: &str, word| {
        let code = line
            .split_once(word)
            .and_then(|(_, rest)| rest.split_once(": "));
        let is_code = |c: char| c == ' ' || c.is_ascii_uppercase() || c.is_ascii_digit();
        code.is_some_and(|(code, _)| code.chars().all(is_code))
    };
    // Rust has the place in the next line.
    let is_placed = |at: usize| {
        let next = lines.get(at + 1).map(|line| line.trim_start());
        next.is_some_and(|next| next.starts_with("--> "))
    };
    let is_error = |at: usize, line: &str| {
        names(line, ": error")
            || names(line, ": fatal error")
            || line.starts_with("error") && is_placed(at)
    };
    let mut errors = lines.iter().enumerate();
    errors
        .find(|(at, line)| is_error(*at, line) && !is_beside(line))
        .map(|(_, line)| *line)
}

/// The summary, if it says more than which test it was.
fn pytest<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let is_summed = |line: &str| line.starts_with("FAILED ") && line.contains(" - ");
    let error = || last(lines, |line| line.starts_with("E   "));
    last(lines, is_summed).or_else(|| error().map(|line| line[1..].trim_start()))
}

/// Perl says at last that it gives up; the first error is the cause.
fn perl<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_at(lines, |line| {
        line.starts_with("Execution of ") && line.ends_with(" aborted due to compilation errors.")
    })?;
    let name = lines[end].split(' ').nth(2)?;
    let place = format!(" at {name} line ");
    lines[..end]
        .iter()
        .copied()
        .find(|line| line.contains(&place))
}

/// Fortran begins what a program prints with one blank, and then says only that it has stopped.
fn fortran<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let stop = last_at(lines, is_bare_stop)?;
    let said = lines[..stop].iter().rev().take(error_keywords::CHATTER_MAX);
    let mut own = said
        .map(|line| line.strip_prefix(' ').unwrap_or(line))
        .filter(|line| !is_beside(line));
    let last = own.clone().next();
    own.find(|line| error_keywords::complains(line)).or(last)
}

/// FFmpeg: the part that failed says why, and then each that called it says that it failed too.
fn ffmpeg<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let end = last_at(lines, |line| {
        line == "Conversion failed!" || line.starts_with("Error initializing output stream")
    })?;
    let follows = |line: &str| {
        // A filter says why, and then that it is not set up.
        line.contains("] Failed to configure ")
            || ["Error ", "Could not ", "Failed to "]
                .iter()
                .any(|begin| line.starts_with(begin))
    };
    let first = last_at(&lines[..end], |line| !follows(line)).map_or(0, |at| at + 1);
    let of_part = lines[..first]
        .last()
        .filter(|line| line.starts_with('[') && line.contains(" @ 0x"));
    match follows(lines[first]) {
        true => of_part.copied().or(Some(lines[first])),
        false => last(&lines[..end], |line| {
            !is_beside(line) && error_keywords::complains(line)
        }),
    }
}

/// Open MPI speaks at length between rules, after the rank that failed has said why.
fn open_mpi<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let is_rule = |line: &&str| line.len() == 74 && line.bytes().all(|b| b == b'-');
    let parts = lines.split(is_rule);
    let notices = parts.clone().skip(1).step_by(2);
    let is_of_mpi = |line: &&str| {
        ["MPI", "mpirun", "mpiexec", "prterun"]
            .iter()
            .any(|name| line.contains(name))
    };
    let notice = notices
        .filter(|notice| notice.iter().any(is_of_mpi))
        .last()?;
    let own: Vec<&str> = parts.step_by(2).flatten().copied().collect();
    let error = last(&own, |line| {
        !is_beside(line) && error_keywords::complains(line) && !line.contains("help")
    });
    error.or(notice.first().copied())
}

/// It goes on with its stacks.
fn ghostscript<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    lines[..last_at(lines, |line| line == "Operand stack:")?]
        .last()
        .copied()
}

/// The gravest of what it points at.
fn shellcheck<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let pointed = lines
        .iter()
        .filter(|line| line.trim_start().starts_with('^'));
    let findings = pointed.filter_map(|line| Some(&line[line.find(" SC")? + 1..]));
    findings.min_by_key(|finding| !finding.contains("(error)"))
}

/// It ends with paragraphs of advice.
fn bzip2<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let advises = lines
        .last()?
        .ends_with("undamaged sections of corrupted files.");
    let is_own = |line: &&str| {
        ["bzip2: ", "bunzip2: ", "bzcat: "]
            .iter()
            .any(|name| line.starts_with(name))
    };
    lines.iter().copied().find(is_own).filter(|_| advises)
}

/// With `--halt` it names the command, which has said why before.
fn gnu_parallel<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = lines
        .iter()
        .position(|line| *line == "parallel: This job failed:")?;
    told(&lines[..at])
}

/// What was wrong stands before how a program is used, unless an error comes after that.
fn misused<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let at = last_at(lines, is_usage)?;
    let is_after = lines[at..]
        .iter()
        .any(|line| line.to_lowercase().starts_with("error"));
    let is_banner = |line: &str| {
        [
            "Tool:", "Version:", "Summary:", "Program:", "Contact:", "About:",
        ]
        .iter()
        .any(|field| line.starts_with(field))
    };
    let wrong = last(&lines[..at], |line| !is_beside(line) && !is_banner(line));
    let end = lines.last().copied().filter(|line| !is_indented(line));
    let usage = end
        .filter(|line| line.starts_with("Note: "))
        .map(|_| lines[at]);
    wrong
        .filter(|line| line.contains(':'))
        .or(usage)
        .filter(|_| !is_after)
}

/// npm's own error: the first sentence among codes, numbers and paths.
fn npm<'a>(lines: Lines<'a, '_>) -> Option<&'a str> {
    let said = |line: &&'a str| {
        let text = line
            .strip_prefix("npm ERR! ")
            .or(line.strip_prefix("npm error "))?;
        let is_sentence = text.split_whitespace().count() > 2 && !text.starts_with("path ");
        is_sentence.then_some(text)
    };
    lines.iter().find_map(said)
}
