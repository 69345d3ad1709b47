//! Lists and reads an untrusted directory. Nothing here follows a link or opens a special file.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::ops::Bound;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use prism_agent_blobs::{FileContent, MAX_ENTRIES, MAX_PATH_BYTES, OBJECT_BYTES, ObjectId};
use prism_safe_files::walk::{TreeWalk, WalkEntry, WalkLimits, WalkOrder};
use prism_sys::beneath::{open_beneath, reopen};
use rustix::fs::{FileType, Mode, OFlags, Stat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::error::{CheckpointError, Result};

/// The most bytes of all paths and link targets, which bounds the manifest.
pub(crate) const MAX_NAME_BYTES: usize = 8 << 20;

static ZEROS: [u8; OBJECT_BYTES] = [0; OBJECT_BYTES];

/// A device and an inode number.
pub(crate) type Inode = (u64, u64);

/// The metadata that changes with a file. Programs cannot set `changed`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileStamp {
    pub(crate) inode: Inode,
    pub(crate) mode: u32,
    pub(crate) size: u64,
    pub(crate) modified: (i64, u32),
    pub(crate) changed: (i64, u32),
}

impl FileStamp {
    pub(crate) fn new(stat: &Stat) -> Self {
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

    pub(crate) fn is_regular(&self) -> bool {
        self.file_type() == FileType::RegularFile
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.file_type() == FileType::Directory
    }

    /// Whether this is a socket, FIFO or device, which holds no data.
    pub(crate) fn is_special(&self) -> bool {
        !self.is_regular() && !self.is_directory() && self.file_type() != FileType::Symlink
    }

    pub(crate) fn is_same_file(&self, other: &Self) -> bool {
        self.inode == other.inode && self.file_type() == other.file_type()
    }
}

#[derive(Debug)]
pub(crate) struct ListedFile {
    pub(crate) path: Vec<u8>,
    pub(crate) stamp: FileStamp,
    pub(crate) link_target: Option<Vec<u8>>,
}

impl ListedFile {
    /// A link or a directory that exists only in the saved version.
    pub(crate) fn synthetic(path: Vec<u8>, link_target: Option<&[u8]>) -> Self {
        let mode = link_target.map_or(0o040_755, |_| 0o120_777);
        Self {
            path,
            stamp: FileStamp {
                mode,
                ..FileStamp::default()
            },
            link_target: link_target.map(<[u8]>::to_vec),
        }
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.stamp.is_directory()
    }

    pub(crate) fn is_special(&self) -> bool {
        self.stamp.is_special()
    }

    pub(crate) fn name_bytes(&self) -> usize {
        self.path.len() + self.link_target.as_ref().map_or(0, Vec::len)
    }
}

pub(crate) fn parent(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
}

/// The path and its parents, innermost first, without the root.
pub(crate) fn ancestors(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(path), |path| Some(parent(path))).take_while(|path| !path.is_empty())
}

/// The rest of a path that lies inside `directory`.
pub(crate) fn below<'a>(directory: &[u8], path: &'a [u8]) -> Option<&'a [u8]> {
    path.strip_prefix(directory)?.strip_prefix(b"/")
}

/// The range of the paths inside a directory, at any depth.
pub(crate) fn inside(directory: &[u8]) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let followed_by = |byte: u8| Bound::Excluded([directory, &[byte]].concat());
    match directory {
        [] => (Bound::Excluded(Vec::new()), Bound::Unbounded),
        _ => (followed_by(b'/'), followed_by(b'/' + 1)),
    }
}

/// How a walk continues after an entry.
pub(crate) enum WalkControl {
    Continue,
    SkipContents,
    Stop,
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

    /// Returns `None` if the path is missing or leads through a link.
    pub(crate) fn find(&self, path: &[u8], flags: OFlags) -> io::Result<Option<OwnedFd>> {
        match self.open_at(path, flags) {
            Ok(found) => Ok(Some(found)),
            Err(error) => match Errno::from_io_error(&error) {
                Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG) => Ok(None),
                _ => Err(error),
            },
        }
    }

    /// Visits the entries breadth first.
    pub(crate) fn walk(
        &self,
        mut visit: impl FnMut(ListedFile) -> Result<WalkControl>,
    ) -> Result<()> {
        // One more name than a manifest allows, so that `list` can explain the limit.
        let limits = WalkLimits {
            path_max: MAX_PATH_BYTES + 256,
            ..WalkLimits::NONE
        };
        let mut walk = TreeWalk::new(&self.0, WalkOrder::BreadthFirst, limits);
        walk.enter(&WalkEntry::ROOT).map_err(io::Error::from)?;
        while let Some(entry) = walk.next_entry().map_err(io::Error::from)? {
            let stamp = FileStamp::new(&walk.stat(&entry)?);
            let is_link = stamp.file_type() == FileType::Symlink;
            let file = ListedFile {
                path: entry.path().to_vec(),
                stamp,
                link_target: is_link.then(|| walk.read_link(&entry)).transpose()?,
            };
            let is_directory = file.is_directory();
            match visit(file)? {
                WalkControl::Continue if is_directory => {
                    walk.enter(&entry).map_err(io::Error::from)?
                }
                WalkControl::Continue | WalkControl::SkipContents => {}
                WalkControl::Stop => break,
            }
        }
        Ok(())
    }

    /// Lists everything by path, except special and excluded files.
    pub(crate) fn list(
        &self,
        is_excluded: impl Fn(&ListedFile) -> bool,
    ) -> Result<Vec<ListedFile>> {
        let (mut files, mut count, mut name_bytes) = (Vec::<ListedFile>::new(), 0, 0);
        self.walk(|file| {
            if is_excluded(&file) {
                return Ok(WalkControl::SkipContents);
            }
            (count, name_bytes) = (count + 1, name_bytes + file.name_bytes());
            check_limits(count, &file.path, name_bytes)?;
            if !file.is_special() {
                files.push(file);
            }
            Ok(WalkControl::Continue)
        })?;
        files.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        Ok(files)
    }

    /// Opens a listed regular file for reading, unless it was replaced since.
    pub(crate) fn open_file(&self, path: &[u8], stamp: &FileStamp) -> io::Result<File> {
        let handle = self.open_at(path, OFlags::PATH)?;
        let found = FileStamp::new(&rustix::fs::fstat(&handle)?);
        if found.file_type() != FileType::RegularFile || found.inode != stamp.inode {
            return Err(io::Error::other(
                "a file was replaced while it was being read",
            ));
        }
        // A blocking open would wait for a frozen program to give up a file lease.
        reopen(handle, OFlags::RDONLY | OFlags::NONBLOCK)
    }
}

pub(crate) fn check_limits(count: usize, path: &[u8], name_bytes: usize) -> Result<()> {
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
        "the agent's directory has {excess}; list temporary files in `ignore`, and keep large data in a volume"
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
