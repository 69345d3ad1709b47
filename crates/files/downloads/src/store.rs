//! The node's object store. Verified objects are in `SCOPE/objects/SHA256`. Those that arrive in
//! chunks stay in `SCOPE/partial/SHA256` until they are complete.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Duration;

use prism_fs::{FileLock, entries, private_dir};
use prism_objects::{INITIAL_MODE, ObjectDir, UseTime, start_writeback};
use prism_spec::{BATCH_BYTES, ContentRange, is_digest};

use crate::error::invalid;

/// How long unused objects are retained for reuse by later submissions.
pub(crate) const UNUSED_TTL: Duration = Duration::from_secs(24 * 3_600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);
/// A batch with more files gets one sync of the file system, which writes them more efficiently.
const EARLY_WRITEBACK_FILES_MAX: usize = 64;

/// Access to one scope's objects on the other nodes.
pub trait Peers: Sync {
    /// Returns an object's size in bytes.
    ///
    /// # Errors
    /// Fails if no node has the object.
    fn size(&self, sha256: &str) -> io::Result<u64>;

    /// Stores the missing objects, given by digest and size, and reports each batch's length.
    ///
    /// # Errors
    /// If no node has an intact copy of an object.
    fn fetch(
        &self,
        into: &Scope,
        wanted: &[(&str, u64)],
        progress: &dyn Fn(usize),
    ) -> io::Result<()>;
}

/// The store's root directory, which contains all scopes.
#[derive(Clone, Debug)]
pub struct Store(pub PathBuf);

/// The objects of one namespace. Scopes are separate so that knowing a digest gives no access to
/// another namespace's file.
#[derive(Clone, Debug)]
pub struct Scope(pub(crate) PathBuf);

impl Store {
    /// Returns the scope with this name.
    ///
    /// # Errors
    /// Fails if the name is empty or contains `/` or `.`.
    pub fn scope(&self, name: &str) -> io::Result<Scope> {
        match name.is_empty() || name.contains(['/', '.']) {
            true => Err(invalid("no such namespace")),
            false => Ok(Scope(self.0.join(name))),
        }
    }

    /// Removes objects that have been unused for a day. Runs at most hourly; failed removals are
    /// retried on the next run.
    pub fn sweep(&self) {
        let stamp = self.0.join(".swept");
        if UseTime::Changed
            .idle_for(&stamp)
            .is_some_and(|age| age < SWEEP_INTERVAL)
            || fs::write(&stamp, "\n").is_err()
        {
            return;
        }
        for (_, dir) in entries(&self.0) {
            Scope(dir.clone()).sweep_trees();
            for subdir in ["objects", "partial"] {
                let _ = ObjectDir::new(dir.join(subdir), UseTime::Changed).collect(UNUSED_TTL);
            }
        }
    }
}

impl Scope {
    /// The complete, verified objects.
    pub fn objects(&self) -> ObjectDir {
        ObjectDir::new(self.0.join("objects"), UseTime::Changed)
    }

    pub(crate) fn digest_path(&self, subdir: &str, sha256: &str) -> io::Result<PathBuf> {
        match is_digest(sha256) {
            true => Ok(self.0.join(subdir).join(sha256)),
            false => Err(invalid("a digest must be 64 lower-case hexadecimal digits")),
        }
    }

    /// Returns the path of a complete object.
    ///
    /// # Errors
    /// Fails if the digest is invalid.
    pub fn object(&self, sha256: &str) -> io::Result<PathBuf> {
        self.digest_path("objects", sha256)
    }

    /// Returns the offset at which an object's upload resumes. If the object is complete, returns
    /// `None` and retains it for another day.
    ///
    /// # Errors
    /// Fails if the digest is invalid.
    pub fn missing_from(&self, sha256: &str) -> io::Result<Option<u64>> {
        let partial = self.digest_path("partial", sha256)?;
        if self.objects().touch(sha256).is_ok() {
            return Ok(None);
        }
        Ok(Some(fs::metadata(partial).map_or(0, |meta| meta.len())))
    }

    /// Stores a batch of chunks. Concurrent uploads of one object and duplicate chunks are allowed.
    ///
    /// # Errors
    /// Returns `InvalidData` if a chunk would leave a gap, or if a completed object does not match
    /// its digest. Such an object is discarded.
    pub fn write(&self, batch: &[ContentRange], mut data: &[u8]) -> io::Result<()> {
        if ContentRange::checked_length(batch) != Some(data.len() as u64) {
            return Err(invalid(
                "the chunk lengths do not match the size of the data",
            ));
        }
        private_dir(&self.0.join("objects"))?;
        let (objects, mut staged, mut chunks) = (self.objects(), BTreeMap::new(), Vec::new());
        // Whole files are verified, written and synced without the lock, so that batches overlap.
        for piece in batch {
            let sha256 = piece.sha256.as_str();
            let bytes = data.split_off(..piece.length as usize).unwrap_or_default();
            if piece.length < piece.size {
                chunks.push((piece, bytes));
            } else if objects.touch(sha256).is_err() {
                prism_objects::verify_bytes(bytes, sha256)?;
                let (temporary, mut file) = objects.stage()?;
                file.write_all(bytes)?;
                if batch.len() <= EARLY_WRITEBACK_FILES_MAX {
                    start_writeback(&file);
                }
                staged.insert(sha256, temporary);
            }
        }
        prism_fs::sync_batch(&Vec::from_iter(staged.values().map(|path| &path.0)))?;
        let _lock = FileLock::directory(&self.0.join("partial"))?;
        for (sha256, mut temporary) in staged {
            // Replacing an object that a concurrent upload stored would detach it from its pins.
            if !objects.path(sha256).exists() {
                objects.publish_synced(sha256, &temporary.0)?;
                temporary.0.clear();
            }
        }
        self.write_chunks(&chunks)
    }

    /// Adds chunks to partial objects, and publishes the completed ones. The caller holds the lock.
    fn write_chunks(&self, chunks: &[(&ContentRange, &[u8])]) -> io::Result<()> {
        let mut completed = BTreeMap::new();
        for &(piece, bytes) in chunks {
            let sha256 = &piece.sha256;
            let Some(received) = self
                .missing_from(sha256)?
                .filter(|_| !completed.contains_key(sha256))
            else {
                continue;
            };
            if piece.offset > received {
                return Err(invalid(format!(
                    "received {received} bytes of {sha256}, but this chunk starts at offset {}",
                    piece.offset
                )));
            }
            let path = self.digest_path("partial", sha256)?;
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .mode(INITIAL_MODE)
                .open(&path)?;
            file.write_all_at(bytes, piece.offset)?;
            // The last chunk syncs the file under the lock, which stops all other chunks.
            start_writeback(&file);
            if piece.offset + piece.length == piece.size {
                prism_objects::verify(&path, sha256)?;
                completed.insert(sha256, path);
            }
        }
        let files = completed
            .iter()
            .map(|(name, path)| (name.as_str(), path.as_path()));
        self.objects().publish(&Vec::from_iter(files))
    }

    /// Reads a batch of ranges into one buffer.
    ///
    /// # Errors
    /// Returns `NotFound` if an object is missing.
    pub fn read(&self, batch: &[ContentRange]) -> io::Result<Vec<u8>> {
        let length = ContentRange::checked_length(batch).filter(|length| *length <= BATCH_BYTES);
        let mut data = Vec::with_capacity(
            length.ok_or_else(|| invalid("the batch is invalid or too large"))? as usize,
        );
        for piece in batch {
            let mut file = File::open(self.object(&piece.sha256)?)?;
            file.seek(SeekFrom::Start(piece.offset))?;
            file.take(piece.length).read_to_end(&mut data)?;
        }
        Ok(data)
    }

    /// Returns the missing ranges of objects, given by digest and size.
    ///
    /// # Errors
    /// If a digest is invalid.
    pub fn missing(&self, wanted: &[(&str, u64)]) -> io::Result<Vec<ContentRange>> {
        let mut missing = Vec::new();
        for (sha256, size) in BTreeMap::from_iter(wanted.iter().copied()) {
            missing.extend(
                self.missing_from(sha256)?
                    .map(|from| ContentRange::rest(sha256, size, from)),
            );
        }
        Ok(missing)
    }

    /// Reads the ranges in batches and stores them.
    ///
    /// # Errors
    /// If `read` or [`Self::write`] fails.
    pub fn fetch(
        &self,
        missing: Vec<ContentRange>,
        mut read: impl FnMut(&[ContentRange]) -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        ContentRange::batches(missing).try_for_each(|batch| self.write(&batch, &read(&batch)?))
    }

    /// Reads an object of at most `max_bytes`, fetching it from peers if necessary.
    pub(crate) fn document(
        &self,
        sha256: &str,
        max_bytes: u64,
        peers: &dyn Peers,
    ) -> io::Result<Vec<u8>> {
        let path = self.object(sha256)?;
        let size = fs::metadata(&path)
            .map(|meta| meta.len())
            .or_else(|_| peers.size(sha256))?;
        if size > max_bytes {
            return Err(invalid(format!(
                "{sha256} is {size} bytes; the limit is {max_bytes}"
            )));
        }
        peers.fetch(self, &[(sha256, size)], &|_| ())?;
        fs::read(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_resume_and_corrupt_ones_are_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let scope = Store(dir.path().into()).scope("a").unwrap();
        let (sha, size) = prism_objects::sha256_of(&b"abcdef"[..]).unwrap();
        let (first, rest) = (
            [ContentRange {
                length: 2,
                ..ContentRange::rest(&sha, size, 0)
            }],
            [ContentRange::rest(&sha, size, 2)],
        );
        assert!(scope.write(&rest, b"cdef").is_err());
        for (end, resume_at) in [(b"cdeX", Some(0)), (b"cdef", None)] {
            scope.write(&first, b"ab").unwrap();
            assert_eq!(scope.missing_from(&sha).unwrap(), Some(2));
            assert_eq!(scope.write(&rest, end).is_ok(), resume_at.is_none());
            assert_eq!(scope.missing_from(&sha).unwrap(), resume_at);
        }
        assert_eq!(scope.read(&rest).unwrap(), b"cdef");
    }

    #[test]
    fn whole_files_are_verified_and_leave_no_temporary_files() {
        let dir = tempfile::tempdir().unwrap();
        let scope = Store(dir.path().into()).scope("a").unwrap();
        let batch = ["ab", "cd", "ab", ""].map(|text| {
            let (sha, size) = prism_objects::sha256_of(text.as_bytes()).unwrap();
            ContentRange::rest(&sha, size, 0)
        });
        let stored = || entries(&dir.path().join("a/objects")).count();
        let error = scope.write(&batch, b"abcXab").unwrap_err();
        assert!(prism_objects::DigestMismatch::is_cause_of(&error));
        assert_eq!(stored(), 0);
        scope.write(&batch, b"abcdab").unwrap();
        assert_eq!(stored(), 3);
        assert_eq!(scope.read(&batch).unwrap(), b"abcdab");
    }

    #[test]
    fn batches_split_only_files_that_are_larger_than_a_batch() {
        let sizes = [BATCH_BYTES - 1, 2, BATCH_BYTES + 1];
        let lengths: Vec<Vec<u64>> =
            ContentRange::batches(sizes.map(|size| ContentRange::rest("", size, 0)))
                .map(|batch| batch.iter().map(|range| range.length).collect())
                .collect();
        assert_eq!(
            lengths,
            [vec![BATCH_BYTES - 1], vec![2, BATCH_BYTES - 2], vec![3]]
        );
    }
}
