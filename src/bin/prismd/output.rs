//! Writes to standard output and error with a timeout, since a pager, terminal or log collector may stop
//! reading.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::pipe::PIPE_BUF;

/// So long a reader may hold up a thread, well below the time after which servers choose another leader.
pub(crate) const PATIENCE: Duration = Duration::from_millis(500);

/// Answers how much was written; it stops where no room came in time, or nobody is there.
pub(crate) fn write(to: BorrowedFd<'_>, text: &[u8], patience: Duration) -> usize {
    let patience = Timespec::try_from(patience).ok();
    let mut done = 0;
    while done < text.len() {
        // What has room at all has it for so much.
        let part = &text[done..text.len().min(done + PIPE_BUF)];
        let ready = poll(&mut [PollFd::new(&to, PollFlags::OUT)], patience.as_ref());
        match ready.and_then(|n| (n > 0).then(|| rustix::io::write(to, part)).transpose()) {
            Ok(Some(n)) if n > 0 => done += n,
            Err(Errno::INTR) => {}
            _ => break,
        }
    }
    done
}

/// Says on standard output that the daemon is ready. That nobody listens is no reason to end.
pub(crate) fn greet(text: &str) {
    write(
        std::io::stdout().as_fd(),
        format!("{text}\n").as_bytes(),
        PATIENCE,
    );
}
