//! Writes to standard output and error with a timeout, since a pager, terminal or log collector may stop
//! reading.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::pipe::PIPE_BUF;

/// Maximum time that a stalled reader may block a thread. This is well below the leader election timeout.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// Writes `text` and returns the number of bytes written. Stops early if the descriptor stays
/// unwritable for `timeout` or the reader is gone.
pub(crate) fn write(fd: BorrowedFd<'_>, text: &[u8], timeout: Duration) -> usize {
    let timeout = Timespec::try_from(timeout).ok();
    let mut written = 0;
    while written < text.len() {
        // A writable pipe accepts `PIPE_BUF` bytes without blocking.
        let part = &text[written..text.len().min(written + PIPE_BUF)];
        let ready = poll(&mut [PollFd::new(&fd, PollFlags::OUT)], timeout.as_ref());
        match ready.and_then(|n| (n > 0).then(|| rustix::io::write(fd, part)).transpose()) {
            Ok(Some(n)) if n > 0 => written += n,
            Err(Errno::INTR) => {}
            _ => break,
        }
    }
    written
}

/// Prints the startup banner to standard output. Write failures are ignored so that they cannot stop the daemon.
pub(crate) fn print_banner(text: &str) {
    write(
        std::io::stdout().as_fd(),
        format!("{text}\n").as_bytes(),
        WRITE_TIMEOUT,
    );
}
