//! Answers a build step's `chown` to an ID that the sandbox lacks.
//!
//! Such a call cannot take effect, so it fails with `EINVAL`, as it would without a filter. The
//! exception is `tar`. As root it restores the owners of the machine that created the archive, which
//! nobody has asked for, and it fails if it cannot. Its arguments are those of `chown -R`, so a
//! seccomp filter alone cannot tell the two apart.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::state::Supervisor;
use super::token::{Token, unwatch, watch};

/// The source of a build step's calls.
#[derive(Debug)]
pub enum ChownListener {
    /// The socket on which the step sends its listener.
    Awaited(OwnedFd),
    Open(OwnedFd),
}

impl ChownListener {
    /// Returns the supervisor's end and the step's socket.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (own, child) = UnixStream::pair()?;
        Ok((Self::Awaited(own.into()), child.into()))
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        let (Self::Awaited(fd) | Self::Open(fd)) = self;
        fd.as_fd()
    }
}

/// A program can choose its name, but gains only a call that reports success and does nothing.
fn errno_for(thread: u32) -> i32 {
    match std::fs::read(format!("/proc/{thread}/comm")).as_deref() {
        Ok(b"tar\n" | b"gtar\n") => 0,
        _ => libc::EINVAL,
    }
}

/// The events of `fd` now. An epoll event may be out of date, and receiving a call would then block.
fn current_events(fd: BorrowedFd<'_>) -> PollFlags {
    let mut fds = [PollFd::new(&fd, PollFlags::IN)];
    let _else_no_events = poll(&mut fds, Some(&Timespec::default()));
    fds[0].revents()
}

impl Supervisor {
    /// Receives a run's listener, or answers one of its calls.
    pub(super) fn serve_chown(&mut self, index: usize) {
        let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut) else {
            return;
        };
        let Some(source) = &run.chown_listener else {
            return;
        };
        let (epoll, events) = (self.epoll.as_fd(), current_events(source.fd()));
        let next = match source {
            _ if events.is_empty() => return,
            ChownListener::Open(listener) if events.contains(PollFlags::IN) => {
                // An interrupted call is either repeated or no longer needs an answer.
                let _ = prism_sys::filter::answer_call(listener.as_fd(), errno_for);
                return;
            }
            ChownListener::Open(_) => None,
            ChownListener::Awaited(socket) => {
                prism_sys::stdio::receive_fd(socket.as_fd()).ok().flatten()
            }
        };
        unwatch(epoll, source.fd());
        if let Some(listener) = &next {
            watch(epoll, listener.as_fd(), Token::Chown(index), EventFlags::IN);
        }
        run.chown_listener = next.map(ChownListener::Open);
    }
}
