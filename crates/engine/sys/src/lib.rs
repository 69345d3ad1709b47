//! Thin, safe wrappers for system calls that std and rustix lack. This is the only crate with
//! `unsafe`. Policy belongs in `prism-sandbox`.

#![expect(
    unsafe_code,
    reason = "the one place for it; every block says why it is sound"
)]

pub mod beneath;
pub mod creds;
pub mod datagram;
pub mod filter;
pub mod first;
pub mod guest;
pub mod init;
pub mod interrupt;
pub mod landlock;
pub mod memory;
pub mod mounts;
pub mod namespaces;
pub mod process;
pub mod processors;
mod raw;
pub mod sibling;
pub mod start_error;
pub mod stdio;
pub mod table;
pub mod termination;
pub mod tun;
pub mod unforked;
pub mod vfork;
pub mod virtualization;
pub mod writeback;

use std::io;

/// Turns the kernel's -1 into an error.
fn check(ret: libc::c_int) -> io::Result<libc::c_int> {
    if ret < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(ret)
    }
}

/// As [`check`], for raw system calls.
fn check_long(ret: libc::c_long) -> io::Result<libc::c_long> {
    if ret < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(ret)
    }
}

/// Converts a path to a NUL-terminated string.
fn c_path(path: &std::path::Path) -> io::Result<std::ffi::CString> {
    use std::os::unix::ffi::OsStrExt;
    std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(io::Error::from)
}
