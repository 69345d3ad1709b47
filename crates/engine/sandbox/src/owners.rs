//! File ownership for sandboxes started by root. With ID-mapped mounts (Linux 5.19), each sandbox
//! has its own ID range and files on disk use the range from 0. Otherwise all sandboxes share one
//! range and [`give`] changes the owners on disk.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use prism_sys::beneath::{chmod_path_fd, open_beneath_same_mount};
use prism_sys::mounts::{self, DetachedMount};
use prism_sys::process::{self, Fork, SingleThread};
use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat, Uid};

/// How files come to be a sandbox's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnershipMode {
    /// There is one user only, who is root inside.
    Same,
    /// Mounts show them through the sandbox's ids. `in_memory` says whether those of a tmpfs do so too (Linux 6.3).
    Shown {
        /// Whether those of a tmpfs do so too.
        in_memory: bool,
    },
    /// They are given to the one range that begins here.
    Given(u32),
}

/// The part of an id that says which range it is of.
const RANGE: u32 = 0xffff_0000;

/// Finds out, in a child that is thrown away, how it has to be here: whether an overlay can be mounted over what is seen through
/// `ids`, of this directory's file system and of one in memory. `range` begins at `base`, for the other way.
pub fn choose(proof: SingleThread, home: &Path, ids: BorrowedFd<'_>, base: u32) -> OwnershipMode {
    match process::fork(proof, 0, None) {
        Ok(Fork::Child) => {
            let shown = process::unshare(proof, libc::CLONE_NEWNS)
                .and_then(|()| try_overlays(home, ids))
                .unwrap_or(0);
            process::exit(shown)
        }
        Ok(Fork::Parent(pid)) => match process::reap(Some(pid), true) {
            Ok(Some(ended)) if libc::WIFEXITED(ended.status) => {
                match libc::WEXITSTATUS(ended.status) {
                    0 => OwnershipMode::Given(base),
                    shown => OwnershipMode::Shown {
                        in_memory: shown == 2,
                    },
                }
            }
            _ => OwnershipMode::Given(base),
        },
        Err(_) => OwnershipMode::Given(base),
    }
}

/// How many of the two can be shown: none, that of the disk, or both.
fn try_overlays(home: &Path, ids: BorrowedFd<'_>) -> io::Result<i32> {
    let at = home.join("t");
    std::fs::create_dir_all(&at)?;
    let disk = mounts::clone_tree(home, false)?;
    mounts::mount("tmpfs", &at, "tmpfs", 0, "size=1m")?;
    std::env::set_current_dir(&at)?;
    for dir in ["1", "2", "memory", "upper", "work", "merged"] {
        std::fs::create_dir(dir)?;
    }
    let mut shown = 0;
    for (tree, lower) in [
        (disk, "1"),
        (mounts::clone_tree(Path::new("memory"), false)?, "2"),
    ] {
        if overlay(tree, lower, ids).is_err() {
            break;
        }
        shown += 1;
    }
    Ok(shown)
}

fn overlay(mut tree: DetachedMount, lower: &str, ids: BorrowedFd<'_>) -> io::Result<()> {
    tree.restrict(true, Some(ids))?;
    tree.attach(Path::new(lower))?;
    let options = format!("lowerdir={lower},upperdir=upper,workdir=work");
    let at = Path::new("merged");
    mounts::mount("overlay", at, "overlay", 0, &options)?;
    mounts::unmount(at)
}

/// The first id of the range that a file's owner is of.
pub fn base_of(owner: u32) -> u32 {
    owner & RANGE
}

/// The first id of the range that a directory, such as an upper layer, belongs to.
///
/// # Errors
/// The disk's.
pub fn base_of_dir(dir: &Path) -> io::Result<u32> {
    Ok(base_of(rustix::fs::stat(dir)?.st_uid))
}

/// Makes a directory, with all that is in it, belong to the same ids of the range that begins at `base`. What is there already is
/// left alone, and the directory itself is last: so one that belongs to the range is done.
///
/// # Errors
/// The disk's; called again it goes on.
pub fn give(dir: &Path, base: u32) -> io::Result<()> {
    if base_of_dir(dir)? == base {
        return Ok(());
    }
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let handle = rustix::fs::open(dir, flags, Mode::empty())?;
    give_within(&handle, base)?;
    own(&handle, &rustix::fs::fstat(&handle)?, base)
}

fn give_within(dir: &OwnedFd, base: u32) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let opened = File::from(rustix::fs::openat(dir, ".", flags, Mode::empty())?);
    let mut names = Vec::new();
    for entry in Dir::read_from(&opened)? {
        let name = entry?.file_name().to_owned();
        if name.as_bytes() != b"." && name.as_bytes() != b".." {
            names.push(name);
        }
    }
    for name in names {
        let flags = OFlags::PATH | OFlags::NOFOLLOW;
        let name = OsStr::from_bytes(name.as_bytes());
        let entry = match open_beneath_same_mount(&opened, name, flags) {
            // Another launch of the same files may have removed what it made here.
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            entry => entry?,
        };
        let stat = rustix::fs::fstat(&entry)?;
        if FileType::from_raw_mode(stat.st_mode).is_dir() {
            give_within(&entry, base)?;
        }
        own(&entry, &stat, base)?;
    }
    Ok(())
}

/// Moves one owner and group into the range.
fn own(entry: &OwnedFd, stat: &Stat, base: u32) -> io::Result<()> {
    let moved = |id: u32| base | id & !RANGE;
    if (moved(stat.st_uid), moved(stat.st_gid)) == (stat.st_uid, stat.st_gid) {
        return Ok(());
    }
    let (user, group) = (
        Uid::from_raw(moved(stat.st_uid)),
        Gid::from_raw(moved(stat.st_gid)),
    );
    rustix::fs::chownat(
        entry.as_fd(),
        "",
        Some(user),
        Some(group),
        AtFlags::EMPTY_PATH,
    )?;
    // A change of owner takes these away.
    let special = stat.st_mode & 0o6000 != 0 && FileType::from_raw_mode(stat.st_mode).is_file();
    if special {
        chmod_path_fd(entry, stat.st_mode & 0o7777)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};

    #[test]
    fn a_tree_is_moved_from_range_to_range_whole_and_nothing_outside_it() {
        if !rustix::process::geteuid().is_root() {
            prism_test_kit::skip_optional!("needs root");
        }
        let at = tempfile::tempdir().unwrap();
        let (dir, outside) = (at.path().join("upper"), at.path().join("outside"));
        fs::create_dir_all(dir.join("a/b")).unwrap();
        fs::write(&outside, "x").unwrap();
        fs::write(dir.join("a/b/tool"), "x").unwrap();
        fs::hard_link(dir.join("a/b/tool"), dir.join("again")).unwrap();
        lchown(dir.join("a/b/tool"), Some(7), Some(8)).unwrap();
        fs::set_permissions(dir.join("a/b/tool"), fs::Permissions::from_mode(0o4755)).unwrap();
        symlink(&outside, dir.join("a/link")).unwrap();
        let base = 0x1234_0000;
        for to in [base, base, 0x1777_0000, 0] {
            give(&dir, to).unwrap();
            let owner = |name: &str| {
                let meta = fs::symlink_metadata(dir.join(name)).unwrap();
                (meta.uid(), meta.gid(), meta.mode() & 0o7777)
            };
            assert_eq!(owner("a/b/tool"), (to + 7, to + 8, 0o4755));
            assert_eq!(owner("again"), (to + 7, to + 8, 0o4755));
            assert_eq!(owner("a/b").0, to);
            assert_eq!(owner("a/link").0, to);
            assert_eq!(base_of_dir(&dir).unwrap(), to);
        }
        assert_eq!(fs::metadata(&outside).unwrap().uid(), 0);
    }
}
