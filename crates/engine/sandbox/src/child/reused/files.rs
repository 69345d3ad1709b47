//! Checks that a sandbox's files are unchanged after cleaning up a task. Every change to the tmpfs
//! upper layer either alters an initial entry or uses an inode, so comparing those entries and
//! counting inodes is enough.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use prism_sys::beneath::{open_beneath_same_mount, remove_tree};
use rustix::fs::{AtFlags, CWD, Dir, FileType, OFlags, StatxFlags, Timespec, Timestamps};

use crate::child::hosts;

/// With more entries than these, looking takes longer than building anew: in the upper layer at first, added by a task, and in one folder.
const WRITTEN_MAX: usize = 24;
const ADDED_MAX: u64 = 64;
const NAMES_MAX: usize = 1_000;

const HOSTS: &str = "/etc/hosts";

/// All that a task may change outside of the overlay and its volumes.
const TERMINALS: [&str; 2] = ["/dev/pts", "/dev/pts/ptmx"];

/// What is to stay the same of an entry.
#[derive(PartialEq, Eq)]
struct Status {
    inode: (u32, u32, u64),
    mode: u16,
    owner: (u32, u32),
    flags: u64,
}

/// An entry of the upper layer, seen through the overlay.
struct UpperEntry {
    path: PathBuf,
    /// Open, it keeps its inode and that one's number.
    file: File,
    status: Status,
    /// The length of the list of its extended attributes.
    attributes: usize,
    modified: (i64, u32),
    /// Of a folder from which additions are removed.
    names: Option<BTreeSet<OsString>>,
}

/// The files before the first task.
pub struct Baseline {
    root: File,
    written: Vec<UpperEntry>,
    terminals: Vec<Status>,
    /// Blocks and inodes.
    free: (u64, u64),
}

/// The paths of all that is in an upper layer, itself first.
pub fn names_beneath(upper: BorrowedFd<'_>) -> io::Result<Vec<PathBuf>> {
    let (mut found, mut folders) = (Vec::new(), vec![PathBuf::from(".")]);
    while let Some(folder) = folders.pop() {
        let open = open_beneath_same_mount(upper, folder.as_os_str(), OFlags::DIRECTORY)?;
        for (name, kind) in list(&open)? {
            match kind.is_dir() {
                true => folders.push(folder.join(name)),
                false => found.push(folder.join(name)),
            }
        }
        found.push(folder);
        if found.len() > WRITTEN_MAX {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
    }
    found.sort();
    Ok(found)
}

impl Baseline {
    /// Taken in the working directory; `written` is of [`names_beneath`].
    pub fn take(written: &[PathBuf]) -> io::Result<Self> {
        let (root, here) = (File::open("/")?, std::env::current_dir()?);
        let mut seen = Vec::new();
        for name in written {
            let path: PathBuf = Path::new("/").join(name).components().collect();
            let way = match path == Path::new(HOSTS) {
                true => OFlags::WRONLY,
                false => OFlags::DIRECTORY,
            };
            match open_beneath_same_mount(&root, name.as_os_str(), way) {
                // Covered by a mount it cannot change; and what is seen there, as a volume's files, is not ours to touch.
                Err(e) if e.kind() == io::ErrorKind::CrossesDevices => {}
                file => seen.push(UpperEntry::of(path, file?, &here)?),
            }
        }
        Ok(Self {
            free: free(&root)?,
            terminals: terminals()?,
            written: seen,
            root,
        })
    }

    /// Writes `/etc/hosts` for the next task, whatever the last one has made of it.
    pub fn name_host(&self, name: &str) -> io::Result<()> {
        let Some(hosts) = self.written.iter().find(|it| it.path == Path::new(HOSTS)) else {
            return Ok(());
        };
        let text = hosts::render(name, None, None);
        hosts.file.write_all_at(text.as_bytes(), 0)?;
        hosts.file.set_len(text.len() as u64)
    }

    /// Removes what was added, and says whether all is as it was then.
    pub fn restore(&mut self) -> io::Result<bool> {
        for entry in &mut self.written {
            if !entry.restore()? {
                return Ok(false);
            }
        }
        let mut now = free(&self.root)?;
        if now != self.free && self.free.1.saturating_sub(now.1) <= ADDED_MAX {
            self.written.iter().try_for_each(UpperEntry::remove_added)?;
            now = free(&self.root)?;
        }
        Ok(now == self.free && terminals()? == self.terminals)
    }
}

impl UpperEntry {
    fn of(path: PathBuf, file: OwnedFd, here: &Path) -> io::Result<Self> {
        let is_usual = [here, Path::new("/tmp"), Path::new("/work")].contains(&&*path);
        let names = is_usual.then(|| list(&file)).transpose()?;
        let (status, modified) = status(&path)?;
        Ok(Self {
            attributes: attributes(&file)?,
            names: names.map(|all| all.into_iter().map(|(name, _)| name).collect()),
            file: file.into(),
            path,
            status,
            modified,
        })
    }

    /// Whether it is what it was. Its time becomes the present if it has changed: a task can set any.
    fn restore(&mut self) -> io::Result<bool> {
        let (now, modified) = status(&self.path)?;
        if now != self.status || attributes(&self.file)? != self.attributes {
            return Ok(false);
        }
        if modified != self.modified && self.path != Path::new(HOSTS) {
            let now = Timespec {
                tv_sec: 0,
                tv_nsec: rustix::fs::UTIME_NOW,
            };
            let times = Timestamps {
                last_access: now,
                last_modification: now,
            };
            rustix::fs::futimens(&self.file, &times)?;
            self.modified = status(&self.path)?.1;
        }
        Ok(true)
    }

    fn remove_added(&self) -> io::Result<()> {
        let Some(names) = &self.names else {
            return Ok(());
        };
        let mut added = list(&self.file)?
            .into_iter()
            .filter(|(name, _)| !names.contains(name));
        added.try_for_each(|(name, _)| remove_tree(&self.file, &name))
    }
}

/// With when it was modified.
fn status(path: &Path) -> io::Result<(Status, (i64, u32))> {
    let it = rustix::fs::statx(
        CWD,
        path,
        AtFlags::SYMLINK_NOFOLLOW,
        StatxFlags::BASIC_STATS,
    )?;
    let status = Status {
        inode: (it.stx_dev_major, it.stx_dev_minor, it.stx_ino),
        mode: it.stx_mode,
        owner: (it.stx_uid, it.stx_gid),
        flags: it.stx_attributes.bits(),
    };
    Ok((status, (it.stx_mtime.tv_sec, it.stx_mtime.tv_nsec)))
}

fn attributes(file: impl AsFd) -> io::Result<usize> {
    // Asked for the length alone, an overlay counts its own too.
    Ok(rustix::fs::flistxattr(file, &mut [0u8; 256][..])?)
}

fn terminals() -> io::Result<Vec<Status>> {
    TERMINALS
        .iter()
        .map(|path| Ok(status(Path::new(path))?.0))
        .collect()
}

fn free(root: &File) -> io::Result<(u64, u64)> {
    let room = rustix::fs::fstatvfs(root)?;
    Ok((room.f_bfree, room.f_ffree))
}

fn list(folder: impl AsFd) -> io::Result<Vec<(OsString, FileType)>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            names.push((name.to_owned(), entry.file_type()));
        }
        if names.len() > NAMES_MAX {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
    }
    Ok(names)
}
