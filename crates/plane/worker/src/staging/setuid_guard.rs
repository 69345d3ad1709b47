//! Keeps work from giving the node's other accounts a setuid-root program.
//!
//! On a root node, the files that work creates in a volume belong to root, and work chooses their
//! modes and capabilities. Its own `nosuid` mount does not affect the host's view of them.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{StatVfsMountFlags, statvfs};

/// Checks that work without host rights may write to a directory that the node offers.
pub(super) fn check_writable(dir: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let dir = dir.canonicalize()?;
    if has_private_ancestor(&dir) || ignores_setuid(&dir)? {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "work could leave setuid-root programs in {}; use the volume read-only, mount it \
         nosuid on the node, or move it below a directory that only root can enter",
        dir.display()
    )))
}

/// The directory's own mode is no protection, because work can change it.
fn has_private_ancestor(dir: &Path) -> bool {
    dir.ancestors().skip(1).any(|ancestor| {
        fs::metadata(ancestor).is_ok_and(|it| it.uid() == 0 && it.mode() & 0o011 == 0)
    })
}

/// Whether the directory's mount and all mounts below it are `nosuid` or read-only.
fn ignores_setuid(dir: &Path) -> io::Result<bool> {
    let safe = StatVfsMountFlags::NOSUID | StatVfsMountFlags::RDONLY;
    if !statvfs(dir)?.f_flag.intersects(safe) {
        return Ok(false);
    }
    let mut escaped = dir.to_string_lossy().into_owned();
    for special in ['\\', ' ', '\t', '\n'] {
        escaped = escaped.replace(special, &format!("\\{:03o}", u32::from(special)));
    }
    let table = fs::read("/proc/self/mountinfo")?;
    let table = String::from_utf8_lossy(&table);
    Ok(table.lines().all(|line| {
        let mut fields = line.split(' ').skip(4);
        let point = fields.next().unwrap_or_default();
        let mut options = fields.next().unwrap_or_default().split(',');
        let is_below = point != escaped && Path::new(point).starts_with(&escaped);
        !is_below || options.any(|it| matches!(it, "nosuid" | "ro"))
    }))
}
