//! Recognises the noise that shells, interpreters and build tools print around an error.

/// Prefixes of lines that accompany an error but do not describe it.
const NOISE_PREFIXES: &[&str] = &[
    // Python and its monitoring tools.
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
    // Compilers and build tools.
    "ninja: build stopped",
    "compilation terminated",
    "collect2: error",
    "clang: error: linker command failed",
    "-- Configuring incomplete",
    "See also \"",
    "^",
    // Passing tests, whose names may contain error keywords.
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
    // Workflow engines.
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

/// Lowercase prefixes of cleanup and shutdown messages.
const SHUTDOWN_PREFIXES: &[&str] = &[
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

/// Log levels below error.
const NON_ERROR_LEVELS: [&str; 5] = ["TRACE", "DEBUG", "INFO", "WARN", "WARNING"];

pub(super) fn is_noise(line: &str) -> bool {
    line.starts_with([' ', '\t'])
        || !line.contains(char::is_alphanumeric)
        || NOISE_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
        || line.contains(": note: ")
        || line.ends_with("to pass options in shebang lines")
        || is_usage(line)
        || is_help(line)
        || ["To ignore ", "To fix ", "To avoid "]
            .iter()
            .any(|advice| line.starts_with(advice))
        || is_bare_stop(line)
        || is_heading(line)
        || is_shell_trace(line)
        || is_source(line)
        || is_frame(line)
        || is_time(line)
        || is_child_exit_report(line)
        || is_warning_or_shutdown(line)
        || line
            .split(|c: char| !c.is_alphanumeric())
            .any(|word| NON_ERROR_LEVELS.contains(&word))
}

/// Whether the line starts a usage message.
pub(super) fn is_usage(line: &str) -> bool {
    let prefix = line.get(.."usage:".len());
    prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case("usage:"))
}

/// Whether the line is a Fortran stop message with no detail other than an exit code.
pub(super) fn is_bare_stop(line: &str) -> bool {
    let words = line.trim_end_matches(|c: char| c.is_ascii_digit() || c == ' ');
    ["STOP", "ERROR STOP", "Program aborted. Backtrace:"].contains(&words)
}

/// Whether the line points to help: `Try 'sort --help' for more information.`
fn is_help(line: &str) -> bool {
    let line = line.to_lowercase();
    // Some tools prefix the hint with their name.
    let text = line.split_once(": ").map_or(&*line, |(_, text)| text);
    let has_hint_prefix = |text: &str| {
        ["try ", "use ", "see ", "run ", "for more "]
            .iter()
            .any(|prefix| text.starts_with(prefix))
    };
    line.contains("help") && (has_hint_prefix(&line) || has_hint_prefix(text))
}

fn is_warning_or_shutdown(line: &str) -> bool {
    let line = line.to_lowercase();
    // Keep lines that give a reason, such as `Exiting: there is no GPU`.
    let bare = !line.contains(": ");
    line.starts_with("warning")
        || line.contains("warning: ")
        || bare
            && SHUTDOWN_PREFIXES
                .iter()
                .any(|prefix| line.starts_with(prefix))
}

/// Whether the line is a heading, such as pytest's `=== 1 failed in 0.03s ===` or a compiler's
/// `a.c: In function 'main':`.
fn is_heading(line: &str) -> bool {
    let is_ruled = ["===", "---", "!!!"]
        .iter()
        .any(|rule| line.starts_with(rule));
    let is_location = line.ends_with(':') && (line.contains(": In ") || line.contains(": At "));
    is_ruled || is_location || line.starts_with("In file included from ")
}

/// Whether the line is `set -x` output: `+ rm -r /tmp/x`.
fn is_shell_trace(line: &str) -> bool {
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

/// Whether the line is output of bash's or GNU's `time`.
fn is_time(line: &str) -> bool {
    let is_amount = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_digit())
            && text
                .chars()
                .all(|c| c.is_ascii_digit() || ".,ms".contains(c))
    };
    let is_shell_time = line
        .split_once(char::is_whitespace)
        .is_some_and(|(label, amount)| {
            ["real", "user", "sys"].contains(&label) && is_amount(amount.trim())
        });
    is_shell_time
        || line.contains("elapsed ") && line.contains("%CPU")
        || line.contains("pagefaults ")
}

/// Whether the line only reports that a child process failed. The child prints the actual cause.
fn is_child_exit_report(line: &str) -> bool {
    let matches_tool = |names: &[&str], phrases: &[&str]| {
        names.iter().any(|name| line.starts_with(name)) && phrases.iter().any(|s| line.contains(s))
    };
    matches_tool(
        &["make: ", "make[", "gmake: ", "gmake["],
        &[
            "] Error ",
            " directory '",
            "unfinished jobs",
            "because of errors",
        ],
    ) || matches_tool(
        &["tar: ", "tar (child): "],
        &[
            "Exiting with failure status",
            "Error is not recoverable",
            "Child returned status",
        ],
    ) || matches_tool(
        &["srun: ", "slurmstepd: "],
        &["Exited with exit code", "erminat", "CANCELLED"],
    ) || ["Terminated", "Aborted"].iter().any(|status| {
        // The word appears alone or as in `run.sh: line 3: 1234 Terminated    sleep 100`.
        line.starts_with(status)
            || (line.contains(": line ") && line.contains(&format!(" {status} ")))
    }) || line.ends_with("==ABORTING")
        || is_count(line)
}

/// Whether the line is a final count from javac or a similar tool: `2 errors`.
fn is_count(line: &str) -> bool {
    let count = line.split_once(' ').filter(|(count, _)| {
        let mut digits = count.bytes();
        digits.all(|c| c.is_ascii_digit())
    });
    count.is_some_and(|(_, noun)| ["error", "errors", "warning", "warnings"].contains(&noun))
}
