//! Reads the metadata of a tree's suspects. A directory gets its watch before it is listed, so
//! either the listing or an event has each of its entries.

use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use prism_agent_blobs::{MAX_ENTRIES, MAX_PATH_BYTES};
use prism_fs::if_found;
use prism_safe_files::walk::{children, join};
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags};

use super::tree::{DIRECTORY_EVENTS, FILE_EVENTS, KnownFile, WatchedTree};
use super::{Exclusion, PathChange, SuspectPath};
use crate::scan::{DirectoryTree, FileStamp, ListedFile, MAX_NAME_BYTES, below, parent};

/// A working directory also holds files that are not saved.
const PATHS_MAX: usize = 5 * MAX_ENTRIES;
const NAME_BYTES_MAX: usize = 2 * MAX_NAME_BYTES;

fn too_large() -> io::Error {
    io::Error::other("it has too many files, or too long paths")
}

impl WatchedTree {
    /// Returns the suspects in order, without the root. The files of new directories join them.
    pub(super) fn examine_suspects(
        &mut self,
        root: &DirectoryTree,
        is_excluded: Exclusion<'_>,
    ) -> io::Result<Vec<SuspectPath>> {
        self.tried.clear();
        let (mut found, mut bytes) = (Vec::<SuspectPath>::new(), 0);
        // The caller may have opened another directory than the watched one.
        self.examine(root.0.as_fd(), b"", &|_| false, &mut bytes)?;
        let mut open: Option<(Vec<u8>, Option<OwnedFd>)> = None;
        while let Some(path) = self.suspect_after(found.last().map_or(&[], |last| &last.path)) {
            let outer = parent(&path);
            if open.as_ref().is_none_or(|(path, _)| path != outer) {
                open = Some((outer.to_vec(), self.open_known(root, outer)?));
            }
            let file = match open.as_ref().and_then(|(_, directory)| directory.as_ref()) {
                Some(directory) => {
                    if_found(self.examine(directory.as_fd(), &path, is_excluded, &mut bytes))?
                }
                None => None,
            };
            let file = file.flatten();
            if file.is_none() {
                self.forget(&path);
            }
            self.count_work(&path);
            bytes += path.len();
            self.check_size(bytes)?;
            let change = self.suspects.get(&path).copied();
            let change = change.unwrap_or(PathChange::Replaced);
            found.push(SuspectPath { path, change, file });
        }
        self.queue.reserve(self.known.len())?;
        Ok(found)
    }

    fn suspect_after(&self, path: &[u8]) -> Option<Vec<u8>> {
        let mut later = self.suspects.range::<[u8], _>((Excluded(path), Unbounded));
        later.next().map(|(path, _)| path.clone())
    }

    /// The entries of any other directory count as absent, because it is excluded or gone.
    fn open_known(&self, root: &DirectoryTree, path: &[u8]) -> io::Result<Option<OwnedFd>> {
        match self.known.get(path) {
            Some(known) if known.stamp.is_directory() => {
                root.find(path, OFlags::PATH | OFlags::DIRECTORY)
            }
            _ => Ok(None),
        }
    }

    fn check_size(&self, suspect_bytes: usize) -> io::Result<()> {
        match self.known.len().max(self.suspects.len()) > PATHS_MAX
            || self.name_bytes.max(suspect_bytes) > NAME_BYTES_MAX
        {
            true => Err(too_large()),
            false => Ok(()),
        }
    }

    /// Returns `None` for an excluded file. `bytes` counts the paths of new suspects.
    fn examine(
        &mut self,
        directory: BorrowedFd<'_>,
        path: &[u8],
        is_excluded: Exclusion<'_>,
        bytes: &mut usize,
    ) -> io::Result<Option<ListedFile>> {
        let name = match path {
            [] => b".",
            _ => below(parent(path), path).unwrap_or(path),
        };
        let mut file = ListedFile {
            path: path.to_vec(),
            stamp: FileStamp::new(&fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?),
            link_target: None,
        };
        if is_excluded(&file) {
            return Ok(None);
        }
        if path.len() > MAX_PATH_BYTES {
            return Err(too_large());
        }
        let is_link = file.stamp.file_type() == FileType::Symlink;
        if !self.record(path, file.stamp) && (is_link || file.is_directory()) {
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let pinned = fs::openat(directory, name, flags, Mode::empty())?;
            file.stamp = self.watch_pinned(&file, &pinned, bytes)?;
        }
        if is_link {
            file.link_target = Some(fs::readlinkat(directory, name, Vec::new())?.into_bytes());
        }
        Ok(Some(file))
    }

    /// Returns whether the file has a watch.
    fn record(&mut self, path: &[u8], stamp: FileStamp) -> bool {
        match self.known.get_mut(path) {
            Some(known) if known.stamp.is_same_file(&stamp) => {
                let has_watch = known.watch.is_some();
                if std::mem::replace(&mut known.stamp, stamp) != stamp {
                    self.suspect(path, PathChange::Modified);
                }
                has_watch
            }
            _ => {
                self.forget(path);
                self.name_bytes += path.len();
                let known = KnownFile {
                    stamp,
                    watch: None,
                    is_busy: false,
                };
                self.known.insert(path.to_vec(), known);
                false
            }
        }
    }

    /// Watches a directory or a symbolic link, and returns its stamp from after that.
    fn watch_pinned(
        &mut self,
        file: &ListedFile,
        pinned: &OwnedFd,
        bytes: &mut usize,
    ) -> io::Result<FileStamp> {
        let events = match file.is_directory() {
            true => DIRECTORY_EVENTS,
            false => FILE_EVENTS,
        };
        self.queue.reserve_at_least(self.known.len())?;
        self.set_watch(&file.path, Some(self.queue.add(pinned, events)?));
        let stamp = FileStamp::new(&fs::fstat(pinned)?);
        if !stamp.is_same_file(&file.stamp) {
            return Err(io::Error::other(
                "a file was replaced while it was being read",
            ));
        }
        self.record(&file.path, stamp);
        if file.is_directory() {
            let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
            for entry in children(fs::openat(pinned, ".", flags, Mode::empty())?)? {
                let path = join(&file.path, entry?.file_name().to_bytes());
                self.suspect(&path, PathChange::Replaced);
                *bytes += path.len();
                self.check_size(*bytes)?;
            }
        }
        Ok(stamp)
    }
}
