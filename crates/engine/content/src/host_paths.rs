//! Examines the host paths behind the relative binds of stacks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};

/// Returns `BOOT_ID:DEVICE:INODE`. Another machine has another boot ID, whatever its name or
/// address, and a container's own directory at the same path has another device or inode.
///
/// # Errors
/// If the path or the boot ID cannot be read.
pub fn path_identity(path: &Path) -> io::Result<String> {
    let meta = path.metadata()?;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    Ok(format!("{}:{}:{}", boot.trim(), meta.dev(), meta.ino()))
}

/// Opens a directory if it is empty and belongs to this account. Follows no links, because a
/// service that mounts a parent can replace any part of the path.
pub fn open_unused_directory(path: &Path) -> Option<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory =
        File::from(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS).ok()?);
    let is_own = directory.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    (is_own && fs::read_dir(path).ok()?.next().is_none()).then_some(directory)
}
