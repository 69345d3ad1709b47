//! `sandbox exec`: run a command, stream its output and exit with its status. Other kinds of
//! work share the options and the streaming.

use std::cell::Cell;
use std::io::{IsTerminal, Write};

use clap::Args;
use prism_api::{ExecBody, ExitView, Stream};
use prism_client::{ExecOutput, ExecStream, Execs};
use prism_types::{Fault, MessageMarker, RunNote};

use super::exec_input::InputForwarder;
use super::exec_target::ExecTarget;
use super::full_disk;
use super::screen::{OutputLimiter, PAUSE};
use super::terminal::{RawMode, size};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;
use crate::verb::token::duration_text;

/// Run a command in a sandbox and exit with its status.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl sandbox exec box -- python3 -c 'print(6*7)'
  prismctl sandbox exec -i box -- wc -l < data.csv
  prismctl sandbox exec -i -t box -- bash

Exits with the command's exit code, 128 + N if signal N killed it, 124 if its
time limit expired, or 127 if it could not start.")]
pub struct ExecArgs {
    /// Sandbox ID or name
    pub(super) sandbox: String,
    /// Run in the background and print the command's ID for `attach`, `logs` and `kill`
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    options: ExecOptions,
}

/// A command and how to run it.
#[derive(Args, Debug)]
pub struct ExecOptions {
    /// Forward standard input to the command
    #[arg(short = 'i', long)]
    pub(crate) stdin: bool,
    /// Allocate a pseudo-terminal
    #[arg(short = 't', long)]
    pub(crate) tty: bool,
    /// Run as this user [default: root in a sandbox, the program's user elsewhere]
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub(crate) user: Option<String>,
    #[command(flatten)]
    pub(crate) env: super::env::EnvArgs,
    /// Working directory [default: /work in a sandbox, the program's directory elsewhere]
    #[arg(short = 'w', long, value_name = "DIR")]
    pub(crate) cwd: Option<String>,
    /// Kill the command after this time, such as 5m
    #[arg(long, value_name = "TIME", value_parser = duration_text)]
    pub(crate) time_limit: Option<String>,
    /// Program and arguments
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<String>,
}

impl ExecOptions {
    fn into_body(self, detach: bool) -> Result<ExecBody, Failure> {
        let mut env = environment(self.env.read()?, self.tty);
        if !self.tty && !detach && outputs_are_shared() {
            env.entry(prism_types::STDERR_VARIABLE.to_owned())
                .or_insert_with(|| "stdout".to_owned());
        }
        Ok(ExecBody {
            id: None,
            argv: self.command,
            env: Some(env).filter(|e| !e.is_empty()),
            cwd: self.cwd.as_deref().map(prism_spec::working_directory),
            stdin: Some(self.stdin || self.tty),
            tty: self.tty.then(size),
            timeout: self.time_limit,
            user: self.user,
            login: None,
            tag: None,
        })
    }

    /// Runs the command with this process's input, output and signals, and returns its status.
    ///
    /// # Errors
    /// If a request fails, or the output cannot be written.
    pub async fn run(
        self,
        execs: Execs,
        target: ExecTarget<'_>,
        server: &Server,
        out: &CliOutput,
    ) -> CliResult {
        let (stdin, tty) = (self.stdin || self.tty, self.tty);
        require_terminal(tty, out)?;
        let body = self.into_body(false)?;
        let stream = execs.stream(&body).await?;
        if !stdin && crate::input::is_unread() {
            out.note("warning: standard input is not sent to the command: use -i to send it, or </dev/null for no input");
        }
        let forwarder = InputForwarder {
            server,
            execs,
            target,
            exec: stream.id().to_owned(),
            stdin,
            tty,
            owns_command: true,
            hung_up: Default::default(),
        };
        let exit = follow(stream, &forwarder, out).await?;
        if let (ExecTarget::Sandbox(sandbox), Exit::Program(_)) = (target, exit) {
            super::absent_script::note(sandbox, &body, server, out).await;
        }
        Ok(exit)
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If a request fails, or the output cannot be written.
pub async fn run(args: ExecArgs, server: &Server, out: &CliOutput) -> CliResult {
    let execs = server.client().execs(&args.sandbox);
    let target = ExecTarget::Sandbox(&args.sandbox);
    if !args.detach {
        return args.options.run(execs, target, server, out).await;
    }
    let stdin = args.options.stdin;
    let view = execs.start(&args.options.into_body(true)?).await?;
    if let Some(exit) = &view.exit
        && exit.reason == Some(prism_types::Reason::StartFailed)
    {
        return report_exit(exit, 0, target, out);
    }
    if stdin && !std::io::stdin().is_terminal() {
        out.note(&format!("the command's standard input stays open; send input with: prismctl sandbox attach -i {} {}", args.sandbox, view.id));
    }
    match out.format {
        Format::Table => out.print(&format!("{}\n", view.id))?,
        _ => out.doc(&serde_json::json!(view), Table::fields)?,
    }
    Ok(Exit::Ok)
}

pub(super) fn require_terminal(tty: bool, out: &CliOutput) -> Result<(), Failure> {
    if tty && !(std::io::stdin().is_terminal() && out.terminal) {
        return Err(Failure::usage(
            "-t needs a terminal on standard input and output; nothing was started",
        )
        .next("omit -t when input or output is a pipe or file"));
    }
    Ok(())
}

/// Whether our stdout and stderr are the same terminal, pipe or file. If so, the command's streams
/// are merged, as only that preserves their order.
fn outputs_are_shared() -> bool {
    let file_id =
        |stat: rustix::io::Result<rustix::fs::Stat>| stat.ok().map(|s| (s.st_dev, s.st_ino));
    let output = file_id(rustix::fs::fstat(std::io::stdout()));
    output == file_id(rustix::fs::fstat(std::io::stderr()))
        && output != file_id(rustix::fs::stat("/dev/null"))
}

/// Streams a command's output and returns its exit status.
pub(super) async fn follow(
    mut stream: ExecStream,
    forwarder: &InputForwarder<'_>,
    out: &CliOutput,
) -> CliResult {
    let raw = if forwarder.tty {
        Some(RawMode::enter()?)
    } else {
        None
    };
    let mut missed = MissedOutput::default();
    let (got_output, input_is_lost) = (Cell::new(false), Cell::new(false));
    let interrupted = Cell::new(false);
    let mut screen = forwarder.tty.then(|| match forwarder.owns_command {
        true => OutputLimiter::default(),
        false => OutputLimiter::replaying(),
    });
    let output = async {
        while let Some(output) = next(&mut stream, screen.as_mut()).await? {
            match output {
                ExecOutput::Started(_) => {}
                ExecOutput::Data {
                    stream,
                    offset,
                    data,
                } => {
                    got_output.set(true);
                    missed.observe(out, stream, (offset, data.len()));
                    let written = match &mut screen {
                        Some(screen) => {
                            if interrupted.take() {
                                screen.interrupt();
                            }
                            // Yield, so that continuous output cannot starve keyboard input.
                            tokio::task::yield_now().await;
                            write(stream, &screen.feed(&data))
                        }
                        None => write_off_thread(stream, data).await,
                    };
                    if let Err(write_error) = written {
                        return Err(on_write_failure(write_error, forwarder).await);
                    }
                }
                // The command was signalled because input was lost, and its exit may arrive first.
                // Wait, so that the loss is reported.
                ExecOutput::Exit(_) if input_is_lost.get() => std::future::pending().await,
                ExecOutput::Exit(exit) => return Ok(exit),
            }
        }
        Err(Failure::failed(
            Fault::ResponseLost,
            "the command's output ended without an exit status",
        )
        .next(forwarder.target.command("logs")))
    };
    let ended = tokio::select! {
        // Install the signal handlers before printing anything that could prompt a signal.
        biased;
        failure = forwarder.signals() => Err(failure),
        failure = forwarder.input(&input_is_lost, &interrupted) => Err(failure),
        ended = output => ended,
        never = full_disk::warn_when_full(forwarder.server, forwarder.target, &got_output, out) => match never {},
    };
    if let Some(screen) = &mut screen {
        let _ = write(Stream::Stdout, &screen.pause());
    }
    drop(raw);
    report_exit(&ended?, missed.bytes, forwarder.target, out)
}

/// Reads the next output event, notifying the output limiter if the output pauses.
async fn next(
    stream: &mut ExecStream,
    screen: Option<&mut OutputLimiter>,
) -> Result<Option<ExecOutput>, Failure> {
    let mut next = std::pin::pin!(stream.next());
    if let Some(screen) = screen.filter(|screen| screen.awaits_pause()) {
        if let Ok(output) = tokio::time::timeout(PAUSE, &mut next).await {
            return Ok(output?);
        }
        // If the terminal is gone, the next write reports it.
        let _ = write(Stream::Stdout, &screen.pause());
    }
    Ok(next.await?)
}

/// Hangs up the command after a failed write and returns the failure. A broken pipe must not turn
/// an interrupted or failed command into a success.
async fn on_write_failure(write_error: Failure, forwarder: &InputForwarder<'_>) -> Failure {
    let view = forwarder.execs.get(&forwarder.exec, None).await;
    let ended = view.ok().and_then(|view| view.exit);
    forwarder.hang_up().await;
    match write_error.is_quiet() {
        true => write_error.with_exit(ended.as_ref().map_or(Exit::BY_SIGPIPE, status)),
        false => write_error,
    }
}

/// Reports how the command exited and returns our exit status.
fn report_exit(exit: &ExitView, missed: u64, target: ExecTarget<'_>, out: &CliOutput) -> CliResult {
    let notes = exit.notes.unwrap_or_default();
    match (&exit.message, exit.reason) {
        (Some(why), Some(prism_types::Reason::StartFailed)) => {
            let failure = Failure::new(
                status(exit),
                Fault::Usage,
                format!("the command did not start: {why}"),
            );
            let failure = failure.with_reason(prism_types::Reason::StartFailed, "");
            return Err(match target {
                _ if !notes.has(RunNote::ProgramNotFound) => failure,
                ExecTarget::Sandbox(sandbox) if why.contains("/etc/alternatives") => failure.next(format!(
                    "if it was installed on the node since the sandbox started: prismctl sandbox stop {sandbox}; prismctl sandbox start {sandbox}"
                )),
                _ => failure.next(format!(
                    "list the available programs: {} -- ls /usr/bin",
                    target.command("exec")
                )),
            });
        }
        (Some(message), reason) if exit.code != Some(0) || reason.is_some() => {
            // Omit log truncation notes: the output was already printed, and any gap was already reported.
            let parts: Vec<&str> = message
                .split("; ")
                .filter(|part| !MessageMarker::LogTruncated.ends(part))
                .collect();
            let is_only_blocked = parts.len() == 1 && notes.has(RunNote::NetworkBlocked);
            let message = parts.join("; ");
            if !message.is_empty() {
                out.note(&prefix_reason(
                    &message,
                    reason.filter(|_| !is_only_blocked),
                ));
            }
        }
        // A pipeline can succeed even though one of its processes was killed.
        (Some(message), None) if notes.has(RunNote::ProcessKilled) => out.note(message),
        _ => {}
    }
    if notes.has(RunNote::BackgroundOutput) {
        out.note("a background process is still running and its later output is discarded; to keep it, redirect it: COMMAND > FILE 2>&1 &");
    }
    match (status(exit), missed) {
        (Exit::Ok, 1..) => Err(Failure::failed(
            Fault::ResponseLost,
            format!("the command succeeded, but {missed} bytes of its output are missing above"),
        )),
        (status, _) => Ok(status),
    }
}

/// Tracks output that the server dropped before we read it, because the connection was down for too long.
#[derive(Default)]
struct MissedOutput {
    bytes: u64,
    /// Next expected offsets of standard output and standard error.
    next: [u64; 2],
}

impl MissedOutput {
    fn observe(&mut self, out: &CliOutput, stream: Stream, (offset, length): (u64, usize)) {
        let next = &mut self.next[usize::from(stream == Stream::Stderr)];
        if offset > *next {
            let missed = offset - *next;
            out.note(&format!(
                "{missed} bytes before this were dropped: the log reached its size limit"
            ));
            self.bytes += missed;
        }
        *next = offset + length as u64;
    }
}

/// Prefixes a failure message with its reason.
fn prefix_reason(message: &str, reason: Option<prism_types::Reason>) -> String {
    let kind = reason.map(|r| format!("{}: ", r.as_str().replace('_', " ")));
    kind.unwrap_or_default() + message
}

/// Adds `TERM` to the requested environment for a command on a terminal.
fn environment(mut env: prism_types::Labels, tty: bool) -> prism_types::Labels {
    if tty && !env.contains_key("TERM") {
        let term = std::env::var("TERM").ok().filter(|t| !t.is_empty());
        env.insert("TERM".to_owned(), term.unwrap_or_else(|| "dumb".to_owned()));
    }
    env
}

/// Writes the command's output unescaped, because the user chose to run it.
fn write(stream: Stream, data: &[u8]) -> Result<(), Failure> {
    match stream {
        Stream::Stdout => {
            let mut to = crate::stdio::stdout();
            to.write_all(data)?;
            to.flush()?;
        }
        Stream::Stderr => crate::stdio::stderr().write_all(data)?,
    }
    Ok(())
}

/// Writes output on a blocking thread, so that signals and input still reach the command while the reader stalls.
async fn write_off_thread(
    stream: Stream,
    data: impl AsRef<[u8]> + Send + 'static,
) -> Result<(), Failure> {
    let written = prism_spawn::blocking(move || write(stream, data.as_ref()));
    written.await.map_err(std::io::Error::other)?
}

/// Maps a command's exit to a status, following shell conventions.
fn status(exit: &ExitView) -> Exit {
    match prism_client::exit_status(exit) {
        0 => Exit::Ok,
        code => Exit::Program(code),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prism_types::{Reason, TimeMs};

    fn exit(code: Option<i32>, signal: Option<i32>, reason: Option<Reason>) -> u8 {
        status(&ExitView {
            code,
            signal,
            reason,
            message: None,
            notes: None,
            started: TimeMs(0),
            wall_ms: 0,
            cpu_us: 0,
            memory_peak: 0,
            stdout_bytes: 0,
            stderr_bytes: 0,
        })
        .code()
    }

    #[test]
    fn exit_status_follows_shell_conventions() {
        assert_eq!(exit(Some(0), None, None), 0);
        assert_eq!(exit(Some(7), None, Some(Reason::ExitCode)), 7);
        assert_eq!(exit(None, Some(9), Some(Reason::Signal)), 137);
        assert_eq!(exit(None, Some(9), Some(Reason::Timeout)), 124);
        assert_eq!(exit(None, None, Some(Reason::StartFailed)), 127);
        assert_eq!(exit(None, None, None), 1);
    }
}
