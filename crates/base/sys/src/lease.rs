//! Asks the kernel whether a file is open for writing, through a file lease.

use std::io;
use std::os::fd::{AsFd, AsRawFd};

/// Selects the signal that reports the break of a lease. The `libc` crate lacks it.
const F_SETSIG: libc::c_int = 10;

/// Whether any process has the file open for writing. A shared mapping counts, even after its
/// descriptor was closed. `file` must be open for reading only.
///
/// The call holds a read lease for a moment. Meanwhile, another process's open for writing waits,
/// or fails if it has `O_NONBLOCK`.
///
/// # Errors
/// `EACCES` unless the caller owns the file or has `CAP_LEASE`, and `EINVAL` if leases are disabled.
pub fn has_writer(file: impl AsFd) -> io::Result<bool> {
    let control = |command: libc::c_int, argument: libc::c_int| {
        // SAFETY: these commands take an integer, and the descriptor stays open for the call.
        crate::check(unsafe { libc::fcntl(file.as_fd().as_raw_fd(), command, argument) })
    };
    // The default signal, SIGIO, would kill this process. SIGURG is ignored.
    control(F_SETSIG, libc::SIGURG)?;
    match control(libc::F_SETLEASE, libc::F_RDLCK) {
        Ok(_) => control(libc::F_SETLEASE, libc::F_UNLCK).map(|_| false),
        Err(error) if error.raw_os_error() == Some(libc::EAGAIN) => Ok(true),
        Err(error) => Err(error),
    }
}
