//! Lets two processes find out whether a path is the same file for both.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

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
