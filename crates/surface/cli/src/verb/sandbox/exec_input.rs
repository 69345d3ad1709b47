//! Forwards input and signals to a remote command while its output is streamed.

use std::cell::Cell;
use std::io::Read;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prism_client::{ClientError, Execs};
use prism_types::{Fault, Outcome, Reason};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::exec_target::ExecTarget;
use super::full_disk::full_node;
use super::terminal::size;
use crate::exit::{Exit, Failure};
use crate::server::Server;
use crate::signals::is_hangup_ignored;

/// A second Ctrl-C within this time kills a command that did not end at the first; so long the server is waited for then.
const IMPATIENT: Duration = Duration::from_secs(2);
/// A command that is still there so long after its window was closed is told once more.
const HANG_UP_AGAIN: Duration = Duration::from_secs(1);
/// Input that is read ahead of what the server has taken, in pieces of at most [`PIECE`].
const AHEAD: usize = 4;
const PIECE: usize = 32 << 10;
const CTRL_C: u8 = 3;
/// How soon input is sent again that a slow command could not take.
const FEED_AGAIN: Duration = Duration::from_millis(100);

/// What goes on while the output comes. Each of these ends only with a failure.
pub(super) struct InputForwarder<'a> {
    pub server: &'a Server,
    pub execs: Execs,
    pub target: ExecTarget<'a>,
    pub exec: String,
    pub stdin: bool,
    pub tty: bool,
    /// Whether it ends with us; else we only look on.
    pub owns: bool,
    /// Whether it was told that we are gone.
    pub hung_up: tokio::sync::OnceCell<()>,
}

impl InputForwarder<'_> {
    /// Feeds our standard input. Once it has set `is_lost`, its failure follows; `interrupted` is set when Ctrl-C is typed.
    pub(super) async fn input(&self, is_lost: &Cell<bool>, interrupted: &Cell<bool>) -> Failure {
        if self.stdin {
            let mut pieces = read_ahead();
            loop {
                let piece = pieces.recv().await;
                let last = piece.is_none();
                // A terminal has no end but its loss, and nobody typed Ctrl-D.
                if last && self.tty {
                    break;
                }
                if self.tty && piece.as_ref().is_some_and(|keys| keys.contains(&CTRL_C)) {
                    interrupted.set(true);
                }
                match self.feed(piece.unwrap_or_default(), last).await {
                    // Whoever types sees what has arrived.
                    Err(e) if e.outcome() == Outcome::Unknown && !self.tty => {
                        is_lost.set(true);
                        return self.input_lost().await;
                    }
                    // A command that ended or closed its input takes no more; its exit tells the rest.
                    Err(e) if e.outcome() != Outcome::Unknown => break,
                    _ if last => break,
                    _ => {}
                }
            }
        }
        std::future::pending().await
    }

    /// A piece may or may not have arrived. The command must not take what it has for all, so it gets no end of input.
    async fn input_lost(&self) -> Failure {
        let state = match self.owns && self.send("TERM").await.is_ok() {
            true => "the command was sent SIGTERM",
            false => "the command is still waiting for the rest",
        };

        Failure::new(
            Exit::Unreachable,
            Fault::AnswerLost,
            format!(
                "the connection to the server was lost, and only part of the input arrived; {state}"
            ),
        )
        .next(self.target.list_commands())
    }

    /// Sends a piece of input, for as long as it takes the command to read what it has already.
    async fn feed(&self, piece: Bytes, last: bool) -> Result<(), ClientError> {
        loop {
            let piece = piece.clone();
            match self.execs.input(&self.exec, piece, last).await {
                // The end can be said twice.
                Err(e) if e.is_retryable() && (last || e.outcome() == Outcome::NotApplied) => {
                    tokio::time::sleep(FEED_AGAIN).await;
                }
                fed => return fed,
            }
        }
    }

    /// One that has ended meanwhile needs none.
    async fn send(&self, signal: &str) -> Result<(), ClientError> {
        match self.execs.signal(&self.exec, signal).await {
            Err(e) if matches!(e.reason(), Some(Reason::NotFound | Reason::WrongState)) => Ok(()),
            sent => sent,
        }
    }

    /// Nobody reads its output any more. A closed window is noticed in two ways, and two signals at once can end a shell before its jobs.
    pub(super) async fn hang_up(&self) {
        self.hung_up.get_or_init(|| self.tell_hang_up()).await;
    }

    async fn tell_hang_up(&self) {
        if !self.owns {
            return;
        }
        let signal = if self.tty { "HUP" } else { "TERM" };
        let sent = tokio::time::timeout(IMPATIENT, self.send(signal)).await;
        if !self.tty || !matches!(sent, Ok(Ok(()))) {
            return;
        }
        // Bash sleeps on after a SIGHUP that comes just before it waits for a key.
        let looked = self.execs.get(&self.exec, Some(HANG_UP_AGAIN));
        let looked = tokio::time::timeout(IMPATIENT, looked).await;
        if !matches!(looked, Ok(Ok(view)) if view.exit.is_some()) {
            let _nobody_to_tell = tokio::time::timeout(IMPATIENT, self.send(signal)).await;
        }
    }

    /// Tells it the size of our window.
    pub(super) async fn resize(&self) {
        let _the_next_change_tells_again = self.execs.resize(&self.exec, size()).await;
    }

    fn left(&self, how: &str) -> Failure {
        Failure::new(
            Exit::Interrupted,
            Fault::AnswerLost,
            format!("interrupted; {how}"),
        )
        .next(self.target.list_commands())
    }

    /// Gives up on a command that was signalled, if a full disk keeps its end from us.
    async fn end_waits(&self) -> Option<Failure> {
        tokio::time::sleep(IMPATIENT).await;
        let node = full_node(self.server, self.target).await?;
        Some(self.left(&format!(
            "the command received the signal; its output is blocked because the disk of node {node} is full"
        )))
    }

    /// Passes on what the keyboard and the window say.
    pub(super) async fn signals(&self) -> Failure {
        let kinds = [
            SignalKind::interrupt(),
            SignalKind::quit(),
            SignalKind::terminate(),
            SignalKind::window_change(),
        ];
        let [
            Ok(mut interrupt),
            Ok(mut quit),
            Ok(mut terminate),
            Ok(mut window),
        ] = kinds.map(signal)
        else {
            return Failure::failed(Fault::Output, "cannot receive signals");
        };
        let mut hangup = (!is_hangup_ignored())
            .then(|| signal(SignalKind::hangup()).ok())
            .flatten();
        // It may have changed before anybody listened: Docker sets it just after the start.
        if self.tty {
            self.resize().await;
        }
        let mut before: Option<Instant> = None;
        let mut unanswered = false;
        loop {
            let name = tokio::select! {
                Some(failure) = self.end_waits(), if std::mem::take(&mut unanswered) => return failure,
                _ = interrupt.recv() => "INT",
                _ = quit.recv() => "QUIT",
                _ = terminate.recv() => "TERM",
                Some(()) = async { hangup.as_mut()?.recv().await } => {
                    self.hang_up().await;
                    return self.left("the terminal was closed");
                }
                _ = window.recv(), if self.tty => {
                    self.resize().await;
                    continue;
                }
            };
            if !self.owns {
                return self.left("the command is still running in the sandbox");
            }
            match before.replace(Instant::now()).map(|at| at.elapsed()) {
                // `timeout` sends one to us and another to our group.
                Some(since) if since < Duration::from_millis(100) => {}
                Some(since) if since < IMPATIENT => {
                    return match tokio::time::timeout(IMPATIENT, self.send("KILL")).await {
                        Ok(Ok(())) => self.left("the command was killed"),
                        _ => self.left(&format!(
                            "the command may still run in the {}",
                            self.target.noun()
                        )),
                    };
                }
                _ => {
                    if let Err(e) = self.send(name).await {
                        return e.into();
                    }
                    // However long that took, one that came meanwhile is the same.
                    before = Some(Instant::now());
                    unanswered = true;
                }
            }
        }
    }
}

/// Standard input can only be read by blocking, so a thread of its own does; it ends with the process.
pub(crate) fn read_ahead() -> mpsc::Receiver<Bytes> {
    let (send, pieces) = mpsc::channel(AHEAD);
    std::thread::spawn(move || {
        let mut stdin = crate::stdio::stdin();
        let mut piece = vec![0; PIECE];
        loop {
            match stdin.read(&mut piece) {
                Ok(0) | Err(_) => return,
                Ok(n) => {
                    if send
                        .blocking_send(Bytes::copy_from_slice(&piece[..n]))
                        .is_err()
                    {
                        return;
                    }
                }
            }
        }
    });
    pieces
}
