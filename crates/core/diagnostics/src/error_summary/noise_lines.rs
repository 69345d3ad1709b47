//! Recognises the noise that shells, interpreters and build tools print around an error.

/// How they begin.
const BEGIN: &[&str] = &[
    // Python, and what reports on programs in Python.
    "During handling of",
    "The above exception",
    "wandb: ",
    // Node, npm and yarn.
    "Node.js v",
    "Require stack:",
    "Emitted 'error' event",
    "npm ERR!",
    "npm error",
    "error Command failed",
    "info Visit ",
    "- /",
    "}",
    // Rust and Go.
    "note:",
    "error: could not compile",
    "error: aborting due to",
    "Some errors have detailed",
    "For more information about",
    "goroutine ",
    "exit status ",
    "created by ",
    // Julia, R, Perl, PHP, Fortran.
    "Stacktrace:",
    "in expression starting at ",
    "Calls:",
    "Execution halted",
    "BEGIN failed--",
    "Compilation failed in ",
    "Stack trace:",
    "Error termination. ",
    "Note: The following floating-point exceptions",
    "Backtrace for this error:",
    "Image              PC ",
    "Default GSL error handler",
    "#",
    // Compilers and what calls them.
    "ninja: build stopped",
    "compilation terminated",
    "collect2: error",
    "clang: error: linker command failed",
    "-- Configuring incomplete",
    "See also \"",
    "^",
    // Tests that passed, whatever they are called.
    "ok ",
    "✔ ",
    "✓ ",
    "--- PASS: ",
    "--- SKIP: ",
    "=== RUN ",
    // MPI.
    "Primary job ",
    "a non-zero exit code. ",
    "mpirun ",
    "mpiexec ",
    "the job to be terminated. ",
    "MPI_ABORT was invoked",
    "with errorcode ",
    "NOTE: invoking MPI_ABORT",
    "You may or may not see output",
    "exactly when Open MPI",
    // Workflows.
    "Shutting down, this might",
    "Exiting because a job",
    "Complete log",
    // PostgreSQL.
    "DETAIL:  ",
    "HINT:  ",
    "CONTEXT:  ",
    "QUERY:  ",
    "LINE ",
    // Git and pip.
    "hint: ",
    "Hint: ",
    "Please make sure you have the correct access",
    "and the repository exists.",
    "[notice]",
    "× ",
    "╰─> ",
    // GNU time.
    "Command exited with non-zero",
    "Command terminated by",
];

/// How lines begin with which a program or script tidies up and says farewell, in small letters.
const FAREWELL: &[&str] = &[
    "clean",
    "removing ",
    "removed ",
    "deleting ",
    "deleted ",
    "tidying ",
    "stopping ",
    "shutting down",
    "exiting",
    "leaving ",
    "finished",
    "done",
    "bye",
    "elapsed",
    "total time",
];

/// Levels at which a log tells of no error.
const LEVELS: [&str; 5] = ["TRACE", "DEBUG", "INFO", "WARN", "WARNING"];

pub(super) fn is_beside(line: &str) -> bool {
    line.starts_with([' ', '\t'])
        || !line.contains(char::is_alphanumeric)
        || BEGIN.iter().any(|begin| line.starts_with(begin))
        || line.contains(": note: ")
        || line.ends_with("to pass options in shebang lines")
        || is_usage(line)
        || is_help(line)
        || ["To ignore ", "To fix ", "To avoid "]
            .iter()
            .any(|advice| line.starts_with(advice))
        || is_bare_stop(line)
        || is_heading(line)
        || is_trace(line)
        || is_source(line)
        || is_frame(line)
        || is_time(line)
        || is_summary(line)
        || is_farewell(line)
        || line
            .split(|c: char| !c.is_alphanumeric())
            .any(|word| LEVELS.contains(&word))
}

/// How a program is used, as it says to one that used it in another way.
pub(super) fn is_usage(line: &str) -> bool {
    let begin = line.get(.."usage:".len());
    begin.is_some_and(|begin| begin.eq_ignore_ascii_case("usage:"))
}

/// The end of a program in Fortran, with a number at most.
pub(super) fn is_bare_stop(line: &str) -> bool {
    let words = line.trim_end_matches(|c: char| c.is_ascii_digit() || c == ' ');
    ["STOP", "ERROR STOP", "Program aborted. Backtrace:"].contains(&words)
}

/// Where to read more: `Try 'sort --help' for more information.`
fn is_help(line: &str) -> bool {
    let line = line.to_lowercase();
    // Some put their name before it.
    let text = line.split_once(": ").map_or(&*line, |(_, text)| text);
    let begins = |text: &str| {
        ["try ", "use ", "see ", "run ", "for more "]
            .iter()
            .any(|begin| text.starts_with(begin))
    };
    line.contains("help") && (begins(&line) || begins(text))
}

fn is_farewell(line: &str) -> bool {
    let line = line.to_lowercase();
    // `Exiting: there is no GPU` gives a reason.
    let bare = !line.contains(": ");
    line.starts_with("warning")
        || line.contains("warning: ")
        || bare && FAREWELL.iter().any(|begin| line.starts_with(begin))
}

/// Such as pytest's `=== 1 failed in 0.03s ===`, and a compiler's `a.c: In function 'main':`.
fn is_heading(line: &str) -> bool {
    let is_ruled = ["===", "---", "!!!"]
        .iter()
        .any(|rule| line.starts_with(rule));
    let is_place = line.ends_with(':') && (line.contains(": In ") || line.contains(": At "));
    is_ruled || is_place || line.starts_with("In file included from ")
}

/// What `set -x` writes: `+ rm -r /tmp/x`.
fn is_trace(line: &str) -> bool {
    let command = line.trim_start_matches('+');
    command.len() < line.len() && command.starts_with(' ')
}

/// The line of a script that bash quotes after a syntax error: ``run.sh: line 3: `  echo $f'``.
fn is_source(line: &str) -> bool {
    let after_number = |(_, rest): (&str, &str)| {
        let rest = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        rest.starts_with(": `") && rest.ends_with('\'') && !rest.contains("': ")
    };
    line.split_once(": line ").is_some_and(after_number)
}

/// A row of a backtrace, which has an address in its second column: `sim  000000000040A3BB  main  12  sim.f90`.
fn is_frame(line: &str) -> bool {
    let address = line.split_whitespace().nth(1).unwrap_or_default();
    address.len() == 16
        && address.starts_with("0000")
        && address.bytes().all(|b| b.is_ascii_hexdigit())
}

/// What `time` writes, bash's and GNU's.
fn is_time(line: &str) -> bool {
    let is_amount = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_digit())
            && text
                .chars()
                .all(|c| c.is_ascii_digit() || ".,ms".contains(c))
    };
    let of_shell = line
        .split_once(char::is_whitespace)
        .is_some_and(|(what, amount)| {
            ["real", "user", "sys"].contains(&what) && is_amount(amount.trim())
        });
    of_shell || line.contains("elapsed ") && line.contains("%CPU") || line.contains("pagefaults ")
}

/// What one program says of another that ended: it has said why itself.
fn is_summary(line: &str) -> bool {
    let of = |names: &[&str], says: &[&str]| {
        names.iter().any(|name| line.starts_with(name)) && says.iter().any(|s| line.contains(s))
    };
    of(
        &["make: ", "make[", "gmake: ", "gmake["],
        &[
            "] Error ",
            " directory '",
            "unfinished jobs",
            "because of errors",
        ],
    ) || of(
        &["tar: ", "tar (child): "],
        &[
            "Exiting with failure status",
            "Error is not recoverable",
            "Child returned status",
        ],
    ) || of(
        &["srun: ", "slurmstepd: "],
        &["Exited with exit code", "erminat", "CANCELLED"],
    ) || ["Terminated", "Aborted"].iter().any(|ended| {
        // By itself, or as `run.sh: line 3: 1234 Terminated    sleep 100`.
        line.starts_with(ended)
            || (line.contains(": line ") && line.contains(&format!(" {ended} ")))
    }) || line.ends_with("==ABORTING")
        || is_count(line)
}

/// What javac and others end with: `2 errors`.
fn is_count(line: &str) -> bool {
    let count = line.split_once(' ').filter(|(count, _)| {
        let mut digits = count.bytes();
        digits.all(|c| c.is_ascii_digit())
    });
    count.is_some_and(|(_, of)| ["error", "errors", "warning", "warnings"].contains(&of))
}
