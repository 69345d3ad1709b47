//! Detects a closed output pipe, so that `--follow` stops at once and `run` keeps an unread result.

use std::io;
use std::sync::OnceLock;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cli::Command;
use crate::exit::Failure;
use crate::verb::agent::AgentCommand;
use crate::verb::job::JobCommand;
use crate::verb::key::KeyCommand;
use crate::verb::sandbox::SandboxCommand;
use crate::verb::sweep::SweepCommand;
use crate::verb::workload::WorkloadCommand;

static CLOSED_AT_FIRST_WRITE: OnceLock<bool> = OnceLock::new();

/// Records whether standard output has a reader when the first bytes are written.
pub fn before_write() {
    CLOSED_AT_FIRST_WRITE.get_or_init(|| {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let at_once = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        let polled = rustix::io::retry_on_intr(|| poll(&mut watched, Some(&at_once)));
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

/// Whether it does nothing but print what comes.
pub fn follows(command: &Command) -> bool {
    match command {
        Command::Events(args) => args.follow,
        Command::Job(JobCommand::Logs(args)) => args.follows(),
        Command::Job(JobCommand::Results(args)) => args.follow,
        Command::Sandbox(SandboxCommand::Logs { follow, .. }) => *follow,
        Command::Workload(WorkloadCommand::Logs(args)) => args.follow,
        Command::Agent(AgentCommand::Logs(args)) => args.follow,
        Command::Key(KeyCommand::Watch { .. }) => true,
        Command::Stack(args) => args.follows(),
        _ => false,
    }
}

/// Whether its exit code says how work went, or it has more to change after its first line: `| head` must not make a success of that.
pub fn has_outcome(command: &Command) -> bool {
    match command {
        Command::Run(_)
        | Command::Doctor(_)
        | Command::Job(JobCommand::Wait(_) | JobCommand::Submit(_))
        | Command::Sweep(SweepCommand::Run(_)) => true,
        Command::Job(_)
        | Command::Sweep(_)
        | Command::Agent(_)
        | Command::Node(_)
        | Command::Workload(_)
        | Command::Stack(_) => command.about().mutates,
        _ => false,
    }
}

/// Waits until standard output is a pipe that nobody reads; answers what a write would.
pub async fn reader_gone() -> Failure {
    let (tell, told) = tokio::sync::oneshot::channel();
    // Asked for nothing, the kernel tells only of that. The thread ends with the process.
    let _without_it_the_next_write_tells = std::thread::Builder::new().spawn(|| {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let _ = rustix::io::retry_on_intr(|| poll(&mut watched, None));
        let _ = tell.send(watched[0].revents().contains(PollFlags::ERR));
    });
    if told.await == Ok(true) {
        return io::Error::from(io::ErrorKind::BrokenPipe).into();
    }
    std::future::pending().await
}
