//! Finds when the programs of the image `host` last changed, for the pipelines' cache (blocking).
//! A walk of `/usr` would take seconds, so this looks only where installers leave a trace.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use prism_types::Millis;

/// Directories on the `PATH`. A removal leaves no trace but their own modification time.
const PROGRAM_DIRS: [&str; 4] = ["usr/bin", "usr/sbin", "usr/local/bin", "usr/local/sbin"];

/// Other paths below the root, each with the number of directory levels to visit.
const INSTALL_PLACES: [(&str, u8); 8] = [
    ("var/lib/dpkg/status", 0),
    ("var/lib/rpm/rpmdb.sqlite", 0),
    ("var/lib/rpm/Packages", 0),
    ("usr/lib/sysimage/rpm/rpmdb.sqlite", 0),
    ("var/lib/pacman/local", 1),
    ("lib/apk/db/installed", 0),
    // Deep enough for packages such as `python3.13/site-packages/NAME` and `R/site-library/NAME`.
    ("usr/local/lib", 3),
    ("usr/local/lib64", 3),
];

/// The time since the last installation on this node. An age does not depend on whether the node's
/// clock agrees with the leader's.
pub fn age() -> Millis {
    let age = last_install(Path::new("/")).elapsed().unwrap_or_default();
    Millis(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}

/// When a program or library was last installed below `root`.
pub fn last_install(root: &Path) -> SystemTime {
    let places = INSTALL_PLACES
        .into_iter()
        .chain(PROGRAM_DIRS.map(|path| (path, 1)));
    let installs = places.filter_map(|(path, levels)| newest_change(&root.join(path), levels));
    let modified = |path: &&str| fs::metadata(root.join(path)).ok()?.modified().ok();
    let now = SystemTime::now();
    let removals = PROGRAM_DIRS
        .iter()
        .filter_map(modified)
        .filter(|time| *time <= now);
    installs
        .chain(removals)
        .max()
        .unwrap_or(SystemTime::UNIX_EPOCH)
}

fn newest_change(path: &Path, levels: u8) -> Option<SystemTime> {
    let own = fs::symlink_metadata(path).ok()?;
    let target = own.is_symlink().then(|| fs::metadata(path).ok()).flatten();
    let is_listed = levels > 0 && target.as_ref().unwrap_or(&own).is_dir();
    let children = is_listed.then(|| prism_fs::entries(path));
    // Python writes these while it runs.
    let children = (children.into_iter().flatten()).filter(|(name, _)| name != "__pycache__");
    let below = children.filter_map(|(_, child)| newest_change(&child, levels - 1));
    let entries = [Some(own), target].into_iter().flatten();
    entries.map(|it| installed_at(&it)).chain(below).max()
}

/// Installers, `mv` and `cp -p` keep a file's modification time, so its change time counts. That
/// also rises with a new hard link, or with a cache in a directory, so those count by creation.
fn installed_at(entry: &Metadata) -> SystemTime {
    let seconds = u64::try_from(entry.ctime()).unwrap_or(0);
    let nanos = u32::try_from(entry.ctime_nsec()).unwrap_or(0);
    let changed = SystemTime::UNIX_EPOCH + Duration::new(seconds, nanos);
    let created = entry.created().unwrap_or(changed);
    match entry.modified() {
        _ if entry.is_file() && entry.nlink() == 1 => changed,
        Ok(modified) if !entry.is_dir() => created.max(modified.min(changed)),
        _ => created,
    }
}
