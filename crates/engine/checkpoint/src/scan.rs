//! Lists and reads an untrusted directory. Nothing here follows a link or opens a special file.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use prism_blobs::{FileContent, MAX_ENTRIES, MAX_PATH_BYTES, OBJECT_BYTES, ObjectId};
use prism_sys::beneath::{open_beneath, reopen};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat};
use serde::{Deserialize, Serialize};

use crate::error::{CheckpointError, Result};

/// The most bytes of all paths and link targets, which bounds the manifest.
const MAX_NAME_BYTES: usize = 8 << 20;

static ZEROS: [u8; OBJECT_BYTES] = [0; OBJECT_BYTES];

/// The metadata that changes with a file. Programs cannot set `changed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileStamp {
    pub(crate) inode: (u64, u64),
    pub(crate) mode: u32,
    pub(crate) size: u64,
    pub(crate) modified: (i64, u32),
    pub(crate) changed: (i64, u32),
}

impl FileStamp {
    fn new(stat: &Stat) -> Self {
        Self {
            inode: (stat.st_dev, stat.st_ino),
            mode: stat.st_mode,
            size: stat.st_size.unsigned_abs(),
            modified: (stat.st_mtime, stat.st_mtime_nsec as u32),
            changed: (stat.st_ctime, stat.st_ctime_nsec as u32),
        }
    }

    pub(crate) fn file_type(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }
}

#[derive(Debug)]
pub(crate) struct ListedFile {
    pub(crate) path: Vec<u8>,
    pub(crate) stamp: FileStamp,
    pub(crate) link_target: Option<Vec<u8>>,
}

pub(crate) struct DirectoryTree(pub(crate) OwnedFd);

impl DirectoryTree {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::open(path, flags, Mode::empty())?))
    }

    pub(crate) fn open_at(&self, path: &[u8], flags: OFlags) -> io::Result<OwnedFd> {
        let path = if path.is_empty() { b"." } else { path };
        open_beneath(&self.0, OsStr::from_bytes(path), flags, Mode::empty())
    }

    /// Lists everything by path, except sockets, FIFOs and devices, which hold no data.
    pub(crate) fn list(&self) -> Result<Vec<ListedFile>> {
        let (mut files, mut pending) = (Vec::new(), vec![Vec::new()]);
        let (mut count, mut name_bytes) = (0, 0);
        while let Some(parent) = pending.pop() {
            let mut dir = Dir::new(self.open_at(&parent, OFlags::DIRECTORY)?)?;
            while let Some(entry) = dir.read().transpose()? {
                let name = entry.file_name();
                let path = match name.to_bytes() {
                    b"." | b".." => continue,
                    name if parent.is_empty() => name.to_vec(),
                    name => [&parent, name].join(&b'/'),
                };
                (count, name_bytes) = (count + 1, name_bytes + path.len());
                check_limits(count, &path, name_bytes)?;
                let stat = rustix::fs::statat(dir.fd()?, name, AtFlags::SYMLINK_NOFOLLOW)?;
                let (stamp, mut link_target) = (FileStamp::new(&stat), None);
                match stamp.file_type() {
                    FileType::RegularFile => {}
                    FileType::Directory => pending.push(path.clone()),
                    FileType::Symlink => {
                        let target = rustix::fs::readlinkat(dir.fd()?, name, [])?.into_bytes();
                        name_bytes += target.len();
                        link_target = Some(target);
                    }
                    _ => continue,
                }
                files.push(ListedFile {
                    path,
                    stamp,
                    link_target,
                });
            }
        }
        files.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        Ok(files)
    }

    /// Opens a listed regular file for reading, unless it was replaced since.
    pub(crate) fn open_file(&self, listed: &ListedFile) -> io::Result<File> {
        let handle = self.open_at(&listed.path, OFlags::PATH)?;
        let found = FileStamp::new(&rustix::fs::fstat(&handle)?);
        if found.file_type() != FileType::RegularFile || found.inode != listed.stamp.inode {
            return Err(io::Error::other(
                "a file was replaced while it was being read",
            ));
        }
        // A blocking open would wait for a frozen program to give up a file lease.
        reopen(handle, OFlags::RDONLY | OFlags::NONBLOCK)
    }
}

fn check_limits(count: usize, path: &[u8], name_bytes: usize) -> Result<()> {
    let excess = if count > MAX_ENTRIES {
        format!("more than {MAX_ENTRIES} files")
    } else if path.len() > MAX_PATH_BYTES {
        let start = String::from_utf8_lossy(&path[..60]);
        format!("a path longer than {MAX_PATH_BYTES} bytes, starting with {start:?}")
    } else if name_bytes > MAX_NAME_BYTES {
        format!("more than {} MiB of paths", MAX_NAME_BYTES >> 20)
    } else {
        return Ok(());
    };
    Err(limit_error(&excess))
}

pub(crate) fn limit_error(excess: &str) -> CheckpointError {
    CheckpointError::Limit(format!(
        "the agent's directory has {excess}; keep temporary files in /tmp and large data in a volume"
    ))
}

/// Hashes a file, and passes each chunk that is not all zeros to `visit`.
pub(crate) fn read_chunks(
    file: &File,
    size: u64,
    mut visit: impl FnMut(ObjectId, &[u8]) -> io::Result<()>,
) -> io::Result<FileContent> {
    let length_at = |offset: u64| (size - offset).min(OBJECT_BYTES as u64) as usize;
    let (mut buffer, mut chunks) = (vec![0; length_at(0)], Vec::new());
    for offset in (0..size).step_by(OBJECT_BYTES) {
        let data = &mut buffer[..length_at(offset)];
        file.read_exact_at(data, offset)?;
        let id = (!ZEROS.starts_with(data)).then(|| ObjectId::of(data));
        if let Some(id) = id {
            visit(id, data)?;
        }
        chunks.push(id);
    }
    Ok(FileContent { size, chunks })
}
