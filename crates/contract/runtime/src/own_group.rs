//! Creates directories whose contents belong to this user's group.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use rustix::process::{getegid, geteuid};

/// Makes a directory in which all that is made has this account's group. A shared folder, or a pod's volume, hands down another, which a
/// sandbox has no number for.
///
/// # Errors
/// The disk's.
pub fn make_own(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let meta = std::fs::metadata(dir)?;
    if meta.mode() & SETGID == 0 {
        return Ok(());
    }
    if !geteuid().is_root() && meta.gid() != getegid().as_raw() {
        regroup(dir, meta.gid());
    }
    std::fs::set_permissions(dir, Permissions::from_mode(meta.mode() & !SETGID))
}

const SETGID: u32 = 0o2000;

/// Takes back what Kubernetes gives to a pod's group at each start. What cannot be changed is named by the sandbox that needs it.
fn regroup(top: &Path, given: u32) {
    let mut dirs = vec![top.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let Some(meta) = entry.metadata().ok().filter(|meta| meta.gid() == given) else {
                continue;
            };
            let _ = lchown(entry.path(), None, Some(getegid().as_raw()));
            if meta.is_dir() {
                dirs.push(entry.path());
            }
        }
    }
}
