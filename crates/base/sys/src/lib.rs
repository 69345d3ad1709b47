//! Thin, safe wrappers for system calls that std and rustix lack. This is the only crate with
//! `unsafe`. Policy belongs in `prism-sandbox`. Only `interrupt` also builds for macOS.

#![expect(
    unsafe_code,
    reason = "the one place for it; every block says why it is sound"
)]

#[cfg(target_os = "linux")]
pub mod beneath;
#[cfg(target_os = "linux")]
pub mod creds;
#[cfg(target_os = "linux")]
pub mod datagram;
#[cfg(target_os = "linux")]
pub mod filter;
#[cfg(target_os = "linux")]
pub mod first;
#[cfg(target_os = "linux")]
pub mod guest;
#[cfg(target_os = "linux")]
pub mod init;
pub mod interrupt;
#[cfg(target_os = "linux")]
pub mod landlock;
#[cfg(target_os = "linux")]
pub mod lease;
#[cfg(target_os = "linux")]
pub mod memory;
#[cfg(target_os = "linux")]
pub mod mounts;
#[cfg(target_os = "linux")]
pub mod namespaces;
#[cfg(target_os = "linux")]
pub mod process;
#[cfg(target_os = "linux")]
pub mod processors;
#[cfg(target_os = "linux")]
pub mod programs;
#[cfg(target_os = "linux")]
mod raw;
#[cfg(target_os = "linux")]
pub mod sibling;
#[cfg(target_os = "linux")]
pub mod start_error;
#[cfg(target_os = "linux")]
pub mod stdio;
#[cfg(target_os = "linux")]
pub mod table;
#[cfg(target_os = "linux")]
pub mod termination;
#[cfg(target_os = "linux")]
pub mod tun;
#[cfg(target_os = "linux")]
pub mod unforked;
#[cfg(target_os = "linux")]
pub mod vfork;
#[cfg(target_os = "linux")]
pub mod virtualization;
#[cfg(target_os = "linux")]
pub mod writeback;

#[cfg(target_os = "linux")]
use std::io;

/// Turns the kernel's -1 into an error.
#[cfg(target_os = "linux")]
fn check(ret: libc::c_int) -> io::Result<libc::c_int> {
    if ret < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(ret)
    }
}

/// As [`check`], for raw system calls.
#[cfg(target_os = "linux")]
fn check_long(ret: libc::c_long) -> io::Result<libc::c_long> {
    if ret < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(ret)
    }
}

/// Converts a path to a NUL-terminated string.
#[cfg(target_os = "linux")]
fn c_path(path: &std::path::Path) -> io::Result<std::ffi::CString> {
    use std::os::unix::ffi::OsStrExt;
    std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(io::Error::from)
}

#[cfg(test)]
prism_test_kit::every_test!(group(sandbox), also_as_user);
