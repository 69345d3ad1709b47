//! Loads a seccomp filter, and answers the calls that it passes to a listener. `prism-sandbox` defines the policy.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use crate::{check, check_long};

/// One instruction of classic BPF, as the kernel lays it out.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instruction {
    /// Operation.
    pub code: u16,
    /// Instructions to skip when a comparison holds.
    pub jump_true: u8,
    /// Instructions to skip when it does not.
    pub jump_false: u8,
    /// Operand.
    pub value: u32,
}

#[repr(C)]
struct Program {
    length: u16,
    filter: *const Instruction,
}

/// Installs a permanent seccomp filter for this process. Requires `no_new_privs`.
///
/// # Errors
/// `EINVAL` for a malformed program, or `ENOSYS` if the kernel lacks seccomp.
pub fn load(program: &[Instruction]) -> io::Result<()> {
    install(program, 0).map(drop)
}

/// Like [`load`], and returns the listener for the calls that the filter answers with
/// `SECCOMP_RET_USER_NOTIF`. Once the listener is closed, those calls fail with `ENOSYS`.
///
/// # Errors
/// Also `EBUSY` if an earlier filter of this process has a listener.
pub fn load_with_listener(program: &[Instruction]) -> io::Result<OwnedFd> {
    let fd = install(program, libc::SECCOMP_FILTER_FLAG_NEW_LISTENER)?;
    let fd = i32::try_from(fd).map_err(io::Error::other)?;
    // SAFETY: with this flag, the call returns a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Answers one waiting call without running it. `errno_for` gets the ID of the calling thread, and
/// returns 0 for success. This blocks unless `listener` is readable.
///
/// # Errors
/// `ENOENT` if a signal has interrupted the call meanwhile.
pub fn answer_call(listener: BorrowedFd<'_>, errno_for: impl FnOnce(u32) -> i32) -> io::Result<()> {
    let fd = listener.as_raw_fd();
    // SAFETY: a seccomp_notif is plain data, and the kernel requires it to be zeroed.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes one seccomp_notif, and the pointer is to a live local.
    check(unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
    let answer = libc::seccomp_notif_resp {
        id: call.id,
        val: 0,
        error: -errno_for(call.pid),
        flags: 0,
    };
    // SAFETY: the request reads one seccomp_notif_resp, and the pointer is to a live local.
    check(unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw const answer) }).map(drop)
}

fn install(program: &[Instruction], flags: libc::c_ulong) -> io::Result<libc::c_long> {
    let program = Program {
        length: u16::try_from(program.len()).map_err(io::Error::other)?,
        filter: program.as_ptr(),
    };
    // SAFETY: SECCOMP_SET_MODE_FILTER reads `length` instructions at `filter`, which are alive across the call.
    check_long(unsafe {
        libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            flags,
            &raw const program,
        )
    })
}
