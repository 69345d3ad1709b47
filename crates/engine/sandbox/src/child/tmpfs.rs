//! Mounts in-memory file systems in a root that is not entered yet.

use std::io;
use std::path::Path;

use prism_runtime::{Launch, MemoryMount};
use prism_sys::mounts;

use super::SlotHandles;
use super::root::NO_POWERS;
use crate::slots::IDS;

/// Mounts `tmpfs` on the existing directory `target`.
pub fn mount(
    place: &SlotHandles<'_>,
    launch: &Launch,
    tmpfs: &MemoryMount,
    target: &Path,
) -> io::Result<()> {
    let highest_id = tmpfs.uid.max(tmpfs.gid);
    if highest_id >= IDS {
        return Err(io::Error::other(format!("uid and gid must be below {IDS}")));
    }
    let size = tmpfs.size.filter(|size| size.0 != 0);
    let size = match size.unwrap_or(launch.limits.memory).0 {
        0 => String::new(),
        bytes => format!("size={bytes},"),
    };
    let (uid, gid) = (place.base + tmpfs.uid, place.base + tmpfs.gid);
    let options = format!("{size}mode={:o},uid={uid},gid={gid}", tmpfs.mode);
    let flags = NO_POWERS | if tmpfs.exec { 0 } else { libc::MS_NOEXEC };
    match mounts::mount("tmpfs", target, "tmpfs", flags, &options) {
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) && highest_id != 0 => {
            Err(io::Error::other(format!(
                "sandboxes on this node lack the ID {highest_id} (prismctl doctor shows how to enable other users)"
            )))
        }
        mounted => mounted,
    }
}
