//! Protects a node's files from other users when an existing data directory is readable by them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Closes the node's own folders. The directory itself stays as it is: it may be a mount point, or hold other things.
pub(crate) fn close_own_folders(data: &Path) {
    let open_mode = |dir: &Path| {
        let mode = fs::metadata(dir).ok()?.permissions().mode();
        (mode & 0o077 != 0).then_some(mode)
    };
    if open_mode(data).is_none() {
        return;
    }
    // The store makes its own. Whoever needs the others says why they cannot be made.
    for name in ["images", "worker"] {
        let _ = fs::create_dir(data.join(name));
    }
    for dir in ["images", "store", "worker"].map(|name| data.join(name)) {
        if let Some(mode) = open_mode(&dir)
            && let Err(why) = fs::set_permissions(&dir, Permissions::from_mode(mode & !0o077))
        {
            tracing::warn!(dir = %dir.display(), %why, "cannot change this directory's mode to 700, so other users can read its jobs and files");
        }
    }
}
