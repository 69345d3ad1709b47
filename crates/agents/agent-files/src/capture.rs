//! Copies a frozen directory's new chunks to a spool file, and uploads them after the thaw.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use prism_agent_blobs::{
    BlobRef, EntryKind, FULL_BATCH, FileContent, MAX_DIRECTORY_BYTES, ManifestEntry, OBJECT_BYTES,
    Object, ObjectId, SAVED_MODE_BITS, batches,
};
use serde::{Deserialize, Serialize};

use crate::BlobClient;
use crate::error::Result;
use crate::index::{DirectoryIndex, IndexedFile};
use crate::listing::SelectedFiles;
use crate::paging::EncodedVersion;
use crate::scan::{ListedFile, check_limits, limit_error, read_chunks};
use crate::update::IndexUpdate;
use crate::watch::ChangeWatcher;
use crate::workdir::VersionSize;

/// A long upload touches its objects this often, so that the first ones are not collected.
const TOUCH_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SpooledObject {
    id: ObjectId,
    offset: u64,
    length: usize,
}

/// A consistent copy of a directory's changes. Dropping it frees its disk space.
#[derive(Debug)]
pub struct Capture {
    pub(crate) number: u64,
    pub(crate) last_upload: Arc<AtomicU64>,
    /// The number of the version that `update` applies to, or `None` for an empty directory.
    pub(crate) base: Option<u64>,
    /// The watcher's look that found the changes.
    pub(crate) look: u64,
    pub(crate) update: IndexUpdate,
    pub(crate) version: EncodedVersion,
    pub(crate) spool: File,
    pub(crate) chunks: Vec<SpooledObject>,
}

impl Capture {
    /// Stores the version on a majority of the servers. After a failure, a repeated call resumes.
    pub fn upload(&self, blobs: &BlobClient) -> Result<BlobRef> {
        self.last_upload.store(self.number, Ordering::Relaxed);
        let manifest = &self.version.objects;
        // The manifest joins the chunks' batch, so that a small save takes one round trip.
        let mut spool = SpoolWriter {
            file: &self.spool,
            objects: self.chunks.clone(),
        };
        for object in manifest {
            spool.append(object.id, &object.data)?;
        }
        let mut objects = spool.objects;
        let ids = Vec::from_iter(objects.iter().map(|object| object.id));
        let manifest_bytes: usize = manifest.iter().map(|object| object.data.len()).sum();
        if manifest_bytes > OBJECT_BYTES || objects.len() > FULL_BATCH {
            let missing: HashSet<_> = blobs.touch(&ids)?.into_iter().collect();
            objects.retain(|object| missing.contains(&object.id));
        }
        let mut touched = Instant::now();
        for batch in batches(&objects, |object| object.length) {
            let loaded = batch.iter().map(|object| self.load(object));
            blobs.put_batch(loaded.collect::<io::Result<_>>()?)?;
            if touched.elapsed() > TOUCH_INTERVAL {
                blobs.touch(&ids)?;
                touched = Instant::now();
            }
        }
        Ok(self.version.blob)
    }

    fn load(&self, object: &SpooledObject) -> io::Result<Object> {
        let mut data = vec![0; object.length];
        self.spool.read_exact_at(&mut data, object.offset)?;
        Ok(Object {
            id: object.id,
            data: data.into(),
        })
    }
}

struct SpoolWriter<'a> {
    file: &'a File,
    objects: Vec<SpooledObject>,
}

impl SpoolWriter<'_> {
    fn append(&mut self, id: ObjectId, data: &[u8]) -> io::Result<()> {
        let offset = self
            .objects
            .last()
            .map_or(0, |last| last.offset + last.length as u64);
        let length = data.len();
        self.objects.push(SpooledObject { id, offset, length });
        self.file.write_all_at(data, offset)
    }
}

struct ChunkCopier<'a> {
    files: &'a SelectedFiles,
    base: &'a DirectoryIndex,
    /// Absent for a fingerprint, during which the program runs.
    watcher: Option<&'a mut ChangeWatcher>,
    /// Chunks that are in the spool, or in the entries that the capture replaces.
    known: HashSet<ObjectId>,
    spool: SpoolWriter<'a>,
}

impl ChunkCopier<'_> {
    /// Returns a file's content and whether it is settled.
    fn copy(&mut self, listed: &ListedFile) -> Result<(FileContent, bool)> {
        // No spool has the chunks that a fingerprint has seen.
        let observed = self.base.observed.0.get(&listed.path);
        let observed = observed.filter(|_| self.watcher.is_none());
        let earlier = observed.map_or_else(|| self.base.get(&listed.path), Option::as_ref);
        let same_stamp = earlier.filter(|file| file.stamp == listed.stamp);
        if let Some(file) = same_stamp.filter(|file| file.is_settled)
            && let Some(content) = file.entry.content()
        {
            return Ok((content.clone(), true));
        }
        let (file, clock) = (self.files.open(listed)?, &self.files.clock);
        let watcher = self.watcher.as_mut();
        let is_settled = match watcher.is_some_and(|watcher| watcher.watch_file(listed, &file)) {
            true => clock.has_passed(&listed.stamp),
            // A file that changes with every save is not worth the wait for its writeback.
            false => same_stamp.is_some() && clock.settle(&file, &listed.stamp),
        };
        let content = read_chunks(&file, listed.stamp.size, |id, data| {
            match self.known.insert(id) {
                true => self.spool.append(id, data),
                false => Ok(()),
            }
        })?;
        Ok((content, is_settled))
    }
}

/// Finds how the files differ from `base`, and writes their new chunks to `spool`.
pub(crate) fn copy_changes(
    files: &SelectedFiles,
    base: &DirectoryIndex,
    watcher: Option<&mut ChangeWatcher>,
    spool: &File,
) -> Result<(IndexUpdate, Vec<SpooledObject>)> {
    check_size(files, base)?;
    let paths = files.listing.iter().map(|file| &file.path);
    let replaced = paths
        .chain(&files.removed)
        .filter_map(|path| base.get(path)?.entry.content());
    let mut copier = ChunkCopier {
        files,
        base,
        watcher,
        known: replaced.flat_map(FileContent::objects).collect(),
        spool: SpoolWriter {
            file: spool,
            objects: Vec::new(),
        },
    };
    let removed = files.removed.iter().map(|path| (path.clone(), None));
    let (mut update, mut first_names) = (IndexUpdate(removed.collect()), HashMap::new());
    for listed in &files.listing {
        let (path, stamp) = (&listed.path, listed.stamp);
        let first = *first_names.entry(stamp.inode).or_insert(path);
        let (kind, is_settled) = match listed.link_target.clone() {
            Some(target) => (EntryKind::Symlink(target), false),
            None if listed.is_directory() => (EntryKind::Directory, false),
            None if first != path => (EntryKind::HardLink(first.clone()), false),
            None => {
                let (content, is_settled) = copier.copy(listed)?;
                (EntryKind::File(content), is_settled)
            }
        };
        let entry = ManifestEntry {
            path: path.clone(),
            mode: stamp.mode & SAVED_MODE_BITS,
            modified: stamp.modified,
            kind,
        };
        let file = IndexedFile {
            entry,
            stamp,
            is_settled,
        };
        if base.get(path) != Some(&file) {
            update.0.insert(path.clone(), Some(file));
        }
    }
    update.check_parents(base)?;
    Ok((update, copier.spool.objects))
}

fn check_size(files: &SelectedFiles, base: &DirectoryIndex) -> Result<()> {
    let (mut inodes, mut total) = (HashSet::new(), files.unlisted_size(base));
    for file in &files.listing {
        let is_first_name = file.stamp.is_regular() && inodes.insert(file.stamp.inode);
        total = total.plus(VersionSize {
            bytes: if is_first_name { file.stamp.size } else { 0 },
            entries: 1,
            name_bytes: file.name_bytes(),
        });
        check_limits(total.entries, &file.path, total.name_bytes)?;
    }
    if total.bytes > MAX_DIRECTORY_BYTES {
        let (size, limit) = (total.bytes.div_ceil(1 << 20), MAX_DIRECTORY_BYTES >> 20);
        return Err(limit_error(&format!(
            "{size} MiB of files, and the limit is {limit} MiB"
        )));
    }
    Ok(())
}
