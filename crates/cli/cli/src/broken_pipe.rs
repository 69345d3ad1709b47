//! Detects a closed output pipe, so that `--follow` stops at once and `run` keeps an unread result.

use std::io;
use std::sync::OnceLock;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cli::Command;
use crate::exit::Failure;
use crate::verb::agent::AgentCommand;
use crate::verb::job::JobCommand;
use crate::verb::key::KeyCommand;
use crate::verb::pipeline::PipelineCommand;
use crate::verb::sandbox::SandboxCommand;
use crate::verb::sweep::SweepCommand;
use crate::verb::workload::WorkloadCommand;
use crate::work::WorkCommand;
use crate::work::manage::ManageCommand;

static CLOSED_AT_FIRST_WRITE: OnceLock<bool> = OnceLock::new();

/// Records whether standard output has a reader when the first bytes are written.
pub fn before_write() {
    CLOSED_AT_FIRST_WRITE.get_or_init(|| {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let no_wait = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        let polled = rustix::io::retry_on_intr(|| poll(&mut watched, Some(&no_wait)));
        polled.is_ok()
            && watched[0]
                .revents()
                .intersects(PollFlags::ERR | PollFlags::HUP)
    });
}

/// Whether the reader exited before any output. One that stops partway, such as `head`, has what it wanted.
pub fn lost_all_output() -> bool {
    CLOSED_AT_FIRST_WRITE.get() == Some(&true)
}

/// Whether the command only streams output.
pub fn follows(command: &Command) -> bool {
    match command {
        Command::Events(args) => args.follow,
        Command::Job(JobCommand::Logs(args)) => args.follows(),
        Command::Job(JobCommand::Results(args)) => args.follow,
        Command::Sandbox(SandboxCommand::Logs(args)) => args.follow,
        Command::Work(command) => command.follows(),
        Command::Workload(WorkloadCommand::Logs(args)) => args.follow,
        Command::Agent(AgentCommand::Logs(args)) => args.follow,
        Command::Key(KeyCommand::Watch { .. }) => true,
        Command::Stack(args) => args.follows(),
        _ => false,
    }
}

/// Whether the command's exit code reports an outcome, or it makes changes after its first line. A
/// broken pipe, as with `| head`, must not turn these into successes.
pub fn has_outcome(command: &Command) -> bool {
    match command {
        Command::Run(_)
        | Command::Doctor(_)
        | Command::Apply(_)
        | Command::Work(WorkCommand::Wait(_))
        | Command::Job(JobCommand::Wait(_) | JobCommand::Submit(_))
        | Command::Pipeline(PipelineCommand::Wait { .. })
        | Command::Sweep(SweepCommand::Run(_)) => true,
        Command::Manage(command) => !matches!(command, ManageCommand::Get { .. }),
        Command::ManageKind(request) => request.changes(),
        Command::Job(_)
        | Command::Sweep(_)
        | Command::Pipeline(_)
        | Command::Agent(_)
        | Command::Node(_)
        | Command::Workload(_)
        | Command::Build(_)
        | Command::Deploy(_)
        | Command::Env(_)
        | Command::Stack(_) => command.about().mutates,
        _ => false,
    }
}

/// Waits until stdout is a pipe with no reader, and returns the error that a write would.
pub async fn reader_gone() -> Failure {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // With no requested events, `poll` reports only errors and hangups. The thread exits with the process.
    let _detached = std::thread::Builder::new().spawn(|| {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let _ = rustix::io::retry_on_intr(|| poll(&mut watched, None));
        let _ = sender.send(watched[0].revents().contains(PollFlags::ERR));
    });
    if receiver.await == Ok(true) {
        return io::Error::from(io::ErrorKind::BrokenPipe).into();
    }
    std::future::pending().await
}
