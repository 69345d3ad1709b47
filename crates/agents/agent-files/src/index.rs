//! The entries of a version, with the local metadata that shows whether they have changed.
//!
//! Unchanged metadata (a file's *stamp*) does not prove unchanged content. Timestamps stay the same
//! after a write in the same clock tick, or an `mmap` write to a page that is already dirty.
//!
//! A file is therefore compared by content until it is *settled*, which means that its stamp can be
//! trusted. That requires a ctime in an earlier tick, and a read at a time when the next `mmap` write
//! would update the ctime: after a writeback, or while nothing has the file open for writing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use prism_agent_blobs::{Manifest, PageEntry};
use rustix::fs::SeekFrom;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::listing::SelectedFiles;
use crate::paging::PageTable;
use crate::scan::{DirectoryTree, FileStamp, Inode, ListedFile, inside, read_chunks};
use crate::update::IndexUpdate;
use crate::workdir::VersionSize;

/// `statfs` magic numbers of ext4, XFS, Btrfs and F2FS, which write-protect pages at writeback. On
/// other file systems, such as tmpfs, files never settle.
pub(crate) const TRACKING_FILE_SYSTEMS: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexedFile {
    pub(crate) entry: PageEntry,
    pub(crate) stamp: FileStamp,
    pub(crate) is_settled: bool,
}

impl IndexedFile {
    pub(crate) fn size(&self) -> VersionSize {
        VersionSize {
            bytes: self.entry.content().map_or(0, |content| content.size),
            entries: 1,
            name_bytes: self.entry.path.len() + self.entry.link_target().map_or(0, Vec::len),
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DirectoryIndex {
    files: BTreeMap<Vec<u8>, IndexedFile>,
    /// The paths of the regular files, which finds a file's hard links.
    names: BTreeSet<(Inode, Vec<u8>)>,
    size: VersionSize,
    pub(crate) pages: PageTable,
    /// The differences at the last fingerprint, so that the next one reads only changed files.
    pub(crate) observed: IndexUpdate,
}

impl DirectoryIndex {
    /// Indexes a version that is not on disk yet, and so has no stamps.
    pub(crate) fn new(manifest: &Manifest, pages: PageTable) -> Self {
        let mut index = Self {
            pages,
            ..Self::default()
        };
        for entry in manifest.page_entries() {
            let (path, stamp) = (entry.path.clone(), FileStamp::default());
            let file = IndexedFile {
                entry,
                stamp,
                is_settled: false,
            };
            index.set(path, Some(file));
        }
        index
    }

    pub(crate) fn files(&self) -> &BTreeMap<Vec<u8>, IndexedFile> {
        &self.files
    }

    pub(crate) fn get(&self, path: &[u8]) -> Option<&IndexedFile> {
        self.files.get(path)
    }

    pub(crate) fn size(&self) -> VersionSize {
        self.size
    }

    /// The paths at any depth inside a directory.
    pub(crate) fn paths_inside(
        &self,
        directory: &[u8],
    ) -> impl Iterator<Item = &Vec<u8>> + use<'_> {
        self.files.range(inside(directory)).map(|(path, _)| path)
    }

    /// The paths of the regular file with this inode.
    pub(crate) fn names_of(&self, inode: Inode) -> impl Iterator<Item = &Vec<u8>> {
        let later = self.names.range((inode, Vec::new())..);
        later.map_while(move |(other, path)| (*other == inode).then_some(path))
    }

    pub(crate) fn manifest(&self) -> Manifest {
        Manifest::from_entries(&Vec::from_iter(self.files.values().map(|file| &file.entry)))
    }

    /// Replaces, adds or removes an entry.
    pub(crate) fn set(&mut self, path: Vec<u8>, file: Option<IndexedFile>) {
        if let Some(old) = self.files.remove(&path) {
            self.size = self.size.minus(old.size());
            self.names.remove(&(old.stamp.inode, old.entry.path));
        }
        if let Some(file) = file {
            self.size = self.size.plus(file.size());
            if file.stamp.is_regular() {
                self.names.insert((file.stamp.inode, path.clone()));
            }
            self.files.insert(path, file);
        }
    }

    /// Whether the directory of a running program differs from the index. Also marks the files that have settled.
    pub(crate) fn differs(&mut self, files: &SelectedFiles) -> Result<bool> {
        let is_indexed = |listed: &ListedFile| {
            self.get(&listed.path).is_some_and(|file| {
                file.stamp == listed.stamp
                    && file.entry.link_target() == listed.link_target.as_ref()
            })
        };
        if !files.removed.is_empty() || !files.listing.iter().all(is_indexed) {
            return Ok(true);
        }
        for listed in &files.listing {
            if let Some(indexed) = self.files.get_mut(&listed.path)
                && let Some(content) = indexed.entry.content().filter(|_| !indexed.is_settled)
            {
                let file = files.open(listed)?;
                let is_settled = files.clock.settle(&file, &listed.stamp);
                if read_chunks(&file, content.size, |_, _| Ok(()))? != *content {
                    return Ok(true);
                }
                indexed.is_settled = is_settled;
            }
        }
        Ok(false)
    }
}

/// The coarse clock time at the start of a scan, or `None` on a file system where files cannot settle.
pub(crate) struct SettleClock(Option<(i64, u32)>);

impl SettleClock {
    pub(crate) fn read(tree: &DirectoryTree) -> Result<Self> {
        let kind = rustix::fs::fstatfs(&tree.0)?.f_type as u32;
        let now = clock_gettime(ClockId::RealtimeCoarse);
        let can_settle = TRACKING_FILE_SYSTEMS.contains(&kind);
        Ok(Self(can_settle.then_some((now.tv_sec, now.tv_nsec as u32))))
    }

    /// Whether a later write gets a different change time.
    pub(crate) fn has_passed(&self, stamp: &FileStamp) -> bool {
        self.0.is_some_and(|now| match stamp.changed {
            // The file system may store whole seconds only.
            (seconds, 0) => seconds < now.0,
            changed => changed < now,
        })
    }

    /// Writes back the file's dirty pages. Returns true if any later change to its content will also change its stamp.
    pub(crate) fn settle(&self, file: &File, stamp: &FileStamp) -> bool {
        // A write sets the times before it copies data. This seek waits for its inode lock.
        let _ = rustix::fs::seek(file, SeekFrom::Data(0));
        self.has_passed(stamp) && prism_sys::writeback::finish(file).is_ok()
    }
}
