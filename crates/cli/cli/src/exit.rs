//! Exit codes and error formatting. Printing is left to `main`.

use std::fmt;
use std::io;

use prism_local_runs::{LocalError, LocalErrorKind};
use prism_spec::{SpecCause, SpecError};
use prism_types::{FailureCause, Fault, Reason};

use crate::output::text;

/// Process exit status. The codes are stable and documented in `prismctl --help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Ok,
    /// General failure.
    Failure,
    /// The command line or a file is wrong; nothing was done.
    Usage,
    /// Some tasks completed and some did not.
    Partial,
    /// The server could not be reached.
    Unreachable,
    /// Interrupted with Ctrl-C.
    Interrupted,
    /// The status of a command that ran in a sandbox.
    Program(u8),
}

impl Exit {
    /// The status that a shell reports for a process killed by SIGPIPE.
    pub const BY_SIGPIPE: Self = Self::Program(141);

    /// Returns the numeric exit code.
    pub const fn code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Failure => 1,
            Self::Usage => 2,
            Self::Partial => 3,
            Self::Unreachable => 4,
            Self::Interrupted => 130,
            Self::Program(code) => code,
        }
    }
}

/// Why a command did not succeed: what failed and why, what state the work is in, what to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    exit: Exit,
    message: String,
    next: Option<String>,
    code: &'static str,
    reason: Option<Reason>,
    cause: Option<FailureCause>,
    spec_cause: Option<SpecCause>,
    request: Option<String>,
    quiet: bool,
    after_change: bool,
}

/// The result of a subcommand.
pub type CliResult = Result<Exit, Failure>;

impl Failure {
    /// Creates a failure. `fault` selects the error page.
    pub fn new(exit: Exit, fault: Fault, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: strip_errno(&message.into()),
            next: None,
            code: fault.as_code(),
            reason: None,
            cause: None,
            spec_cause: None,
            request: None,
            quiet: false,
            after_change: false,
        }
    }

    /// An invalid command line.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, Fault::Usage, message)
    }

    /// An invalid job, sweep or sandbox spec.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::usage(message).with_reason(Reason::Invalid, "")
    }

    /// An unreadable input file.
    pub fn file(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, Fault::File, message)
    }

    /// A failure that the user did not cause.
    pub fn failed(fault: Fault, message: impl Into<String>) -> Self {
        Self::new(Exit::Failure, fault, message)
    }

    /// An internal error, which indicates a bug in Prism.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::failed(Fault::Output, message).with_reason(Reason::Internal, "")
    }

    /// Sets the suggested next step.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// Replaces the message.
    #[must_use]
    pub fn with_message(mut self, message: impl Into<String>) -> Self {
        self.message = message.into();
        self
    }

    /// Sets the suggested next step, unless there already is one.
    #[must_use]
    pub fn or_next(mut self, next: Option<String>) -> Self {
        self.next = self.next.or(next);
        self
    }

    /// Appends the state of the work, unless the message already describes it.
    #[must_use]
    pub fn state(self, state: &str) -> Self {
        let mentions = |words: &&str| self.message.contains(words);
        match ["nothing was", "not known", state].iter().any(mentions) {
            true => self,
            false => self.append(state),
        }
    }

    /// Sets the exit code.
    #[must_use]
    pub fn with_exit_code(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Appends a clause to the message.
    #[must_use]
    pub fn append(mut self, clause: &str) -> Self {
        self.message = format!("{}; {clause}", self.message);
        self
    }

    /// Sets the server's error reason and the ID of the failed request.
    #[must_use]
    pub fn with_reason(mut self, reason: Reason, request: impl Into<String>) -> Self {
        self.code = reason.as_code();
        self.reason = Some(reason);
        self.request = Some(request.into()).filter(|r: &String| !r.is_empty());
        self
    }

    /// Sets the error code, which selects the `explain` page.
    #[must_use]
    pub fn code(mut self, code: &'static str) -> Self {
        self.code = code;
        self
    }

    /// The exit code.
    pub const fn exit(&self) -> Exit {
        self.exit
    }

    /// The reason that a server gave.
    pub const fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// Marks a failure that happened after the server had accepted the change.
    #[must_use]
    pub const fn after_change(mut self) -> Self {
        self.after_change = true;
        self
    }

    /// Whether the server had already accepted the change.
    pub const fn is_after_change(&self) -> bool {
        self.after_change
    }

    /// Sets the specific cause.
    #[must_use]
    pub const fn with_cause(mut self, cause: Option<FailureCause>) -> Self {
        self.cause = cause;
        self
    }

    /// Whether the failure has this specific cause.
    pub fn has_cause(&self, cause: FailureCause) -> bool {
        self.cause == Some(cause)
    }

    /// Sets the cause that was found while reading a job.
    #[must_use]
    pub const fn with_spec_cause(mut self, cause: Option<SpecCause>) -> Self {
        self.spec_cause = cause;
        self
    }

    /// Whether reading a job failed with this cause.
    pub fn has_spec_cause(&self, cause: SpecCause) -> bool {
        self.spec_cause == Some(cause)
    }

    /// What failed and why.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Sets the exit code.
    #[must_use]
    pub const fn with_exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Whether to print nothing, because the output pipe was closed.
    pub const fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// Formats the failure, wrapped to `columns`. `colour` highlights the `error:` prefix.
    pub fn render(&self, columns: Option<usize>, colour: bool) -> String {
        let (on, off) = if colour {
            ("\x1b[1;31m", "\x1b[0m")
        } else {
            ("", "")
        };
        let printable = |it: &str| text::escape_lines(&crate::hide_secrets(it));
        let body = text::fill(&printable(&self.message), "error: ", columns);
        let mut output = body.replacen("error:", &format!("{on}error:{off}"), 1);
        if let Some(next) = &self.next {
            output.push('\n');
            output.push_str(&text::fill(&printable(next), "  next: ", columns));
        }
        let mut explain_hint = format!("prismctl explain {}", self.code);
        if let Some(request) = &self.request {
            explain_hint.push_str(&format!(" (request {})", text::escape(request)));
        }
        output.push('\n');
        output.push_str(&text::fill(&explain_hint, "  more: ", columns));
        output
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(None, false))
    }
}

/// Removes each ` (os error N)` from a message, as the number means nothing to users.
pub fn strip_errno(message: &str) -> String {
    let mut output = String::with_capacity(message.len());
    let mut rest = message;
    while let Some((before, after)) = rest.split_once(" (os error ") {
        output.push_str(before);
        rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
        rest = rest.strip_prefix(')').unwrap_or(rest);
    }
    output.push_str(rest);
    output
}

impl From<LocalError> for Failure {
    fn from(e: LocalError) -> Self {
        let mut failure = match e.kind {
            LocalErrorKind::Usage => Self::usage(e.message),
            LocalErrorKind::Invalid => Self::invalid(e.message),
            LocalErrorKind::File => Self::file(e.message),
            LocalErrorKind::Defect => Self::internal(e.message),
            LocalErrorKind::Failed(fault) => Self::failed(fault, e.message),
        };
        if let Some(reason) = e.reason {
            failure = failure.with_reason(reason, "");
        }
        if let Some(code) = e.code {
            failure = failure.code(code);
        }
        failure.or_next(e.next)
    }
}

impl From<SpecError> for Failure {
    fn from(e: SpecError) -> Self {
        Self::invalid(e.to_string()).with_spec_cause(e.cause)
    }
}

impl From<io::Error> for Failure {
    fn from(e: io::Error) -> Self {
        let is_broken_pipe = e.kind() == io::ErrorKind::BrokenPipe;
        let mut failure = Self::failed(Fault::Output, format!("cannot write the output: {e}"));
        if is_broken_pipe {
            failure.quiet = true;
            failure.exit = Exit::Ok;
        }
        failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_exit_codes_are_stable() {
        let all = [
            (Exit::Ok, 0),
            (Exit::Failure, 1),
            (Exit::Usage, 2),
            (Exit::Partial, 3),
            (Exit::Unreachable, 4),
            (Exit::Interrupted, 130),
            (Exit::Program(7), 7),
        ];
        for (exit, code) in all {
            assert_eq!(exit.code(), code);
        }
    }

    #[test]
    fn a_broken_pipe_is_a_silent_success() {
        let f = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(f.is_quiet());
        assert_eq!(f.exit(), Exit::Ok);
    }

    #[test]
    fn a_failure_renders_message_next_step_and_code() {
        let f = Failure::failed(Fault::File, "there is no job \u{1b}[31m1 (os error 2)")
            .next("prismctl job ls")
            .with_reason(Reason::NotFound, "r1");
        assert_eq!(
            f.to_string(),
            "error: there is no job \\x1b[31m1\n  next: prismctl job ls\n  \
             more: prismctl explain PRISM-R002 (request r1)"
        );
        let f = f.state("nothing was changed");
        assert_eq!(
            f.render(Some(31), false),
            "error: there is no job\n       \\x1b[31m1; nothing was\n       changed\n  next: prismctl job ls\n  \
             more: prismctl explain\n        PRISM-R002 (request r1)"
        );
        assert_eq!(f.clone().state("nothing was changed"), f);
    }
}
