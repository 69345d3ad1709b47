//! The store directory and durable file replacement.
//!
//! ```text
//! format    one line; written last, so its absence means the store is uninitialized
//! lock      held by the process that has the store open
//! vote      this server's vote; replaced atomically
//! tail      known durable end of the log; overwritten in place, never synced separately
//! floor     a committed entry beyond the end of the log; optional, never synced
//! snapshot  state up to a log entry; replaced atomically
//! records-* the database of disk keys that the snapshot names; optional
//! log/      log segments
//! damage, rebuild, damaged/  see the `rebuild` module
//! ```

mod fatal;
mod format;
pub(crate) mod lock;
pub(crate) mod space;
mod vote_and_tail;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use fatal::StoreDamage;
pub(crate) use fatal::{WriterPanicGuard, fatal};
pub(crate) use format::prepare;
pub(crate) use lock::DirLock;
pub(crate) use space::DiskSpace;
pub(crate) use vote_and_tail::{
    Tail, TailFile, decode_with_crc, encode_with_crc, read_vote, write_vote,
};

use prism_failpoints::{Id, id, point};

use crate::{Config, OpenError};

pub(crate) const FLOOR_FILE: &str = "floor";
pub(crate) const SNAPSHOT_FILE: &str = "snapshot";
pub(crate) const TERMS_FILE: &str = "terms";

/// The function that flushes a file to disk.
pub(crate) type SyncFn = fn(&File) -> io::Result<()>;

/// The production sync (`fdatasync`): flushes data and the metadata needed to read it.
pub fn sync_file(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// A sync that takes longer than this is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// Any busy disk has a slow sync now and then. One this long makes requests time out.
const STALLED_SYNC: Duration = Duration::from_secs(10);

/// The failpoints of one atomic file replacement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplaceFailpoints {
    before_write: Id,
    before_sync: Id,
    before_rename: Id,
    after: Id,
}

/// Failpoints for writing `format`.
pub(crate) const FORMAT: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.format.before_write"),
    before_sync: id!("raft.format.before_sync"),
    before_rename: id!("raft.format.before_rename"),
    after: id!("raft.format.after"),
};

/// Failpoints for creating `tail`.
pub(crate) const TAIL: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.tail_file.before_write"),
    before_sync: id!("raft.tail_file.before_sync"),
    before_rename: id!("raft.tail_file.before_rename"),
    after: id!("raft.tail_file.after"),
};

/// Failpoints for creating a segment.
pub(crate) const SEGMENT: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.segment.before_write"),
    before_sync: id!("raft.segment.before_sync"),
    before_rename: id!("raft.segment.before_rename"),
    after: id!("raft.segment.after"),
};

/// Failpoints for replacing `vote`.
pub(crate) const VOTE: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.vote.before_write"),
    before_sync: id!("raft.vote.before_sync"),
    before_rename: id!("raft.vote.before_rename"),
    after: id!("raft.vote.after"),
};

/// Failpoints for replacing `snapshot`.
pub(crate) const SNAPSHOT: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.snapshot.before_write"),
    before_sync: id!("raft.snapshot.before_sync"),
    before_rename: id!("raft.snapshot.before_rename"),
    after: id!("raft.snapshot.after"),
};

/// Failpoints for writing `damage` and `rebuild`.
pub(crate) const REBUILD: ReplaceFailpoints = ReplaceFailpoints {
    before_write: id!("raft.rebuild.before_write"),
    before_sync: id!("raft.rebuild.before_sync"),
    before_rename: id!("raft.rebuild.before_rename"),
    after: id!("raft.rebuild.after"),
};

/// The directory of one open store.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    dir: Arc<Path>,
    sync: SyncFn,
    /// Bytes preallocated for a new log segment.
    pub(crate) preallocate_bytes: u64,
    /// Tracks whether writes are waiting for free space.
    pub(crate) space: Arc<DiskSpace>,
    /// Held as long as anything may write to the directory.
    pub(crate) lock: Arc<DirLock>,
}

impl Disk {
    /// Locks the directory of a store.
    pub(crate) fn open(config: &Config, sync: SyncFn) -> Result<Self, OpenError> {
        let dir = &config.dir;
        point!("raft.dir.before_make")
            .and_then(|()| fs::create_dir_all(dir))
            .and_then(|()| point!("raft.dir.after_make"))
            .map_err(OpenError::io("create", dir))?;
        Ok(Self {
            dir: Arc::from(dir.as_path()),
            sync,
            preallocate_bytes: config.segment_bytes,
            space: Arc::new(DiskSpace::default()),
            lock: Arc::new(DirLock::acquire(dir)?),
        })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Syncs a file. Exits the process on failure.
    pub(crate) fn sync(&self, file: &File, path: &Path) {
        self.sync_after(Ok(()), file, path);
    }

    /// Like [`Disk::sync`], but treats an error from `failpoint` as a failed sync.
    pub(crate) fn sync_after(&self, failpoint: io::Result<()>, file: &File, path: &Path) {
        let started = Instant::now();
        failpoint
            .and_then(|()| (self.sync)(file))
            .unwrap_or_else(|error| fatal("sync", path, &error));
        let took = started.elapsed();
        let (file, took_ms) = (path.display(), took.as_millis());
        if took > STALLED_SYNC {
            tracing::warn!(%file, took_ms, "the disk is slow: one sync delayed all writes; move the data directory to a faster or less busy disk");
        } else if took > SLOW_SYNC {
            tracing::info!(%file, took_ms, "the disk is slow: one sync delayed all writes");
        }
    }

    /// Syncs a directory's entries. Exits the process on failure.
    pub(crate) fn sync_dir(&self, dir: &Path) {
        let opened = File::open(dir).unwrap_or_else(|error| fatal("open", dir, &error));
        self.sync(&opened, dir);
    }

    /// Replaces a file atomically: `fill` writes a temporary file, which is synced and renamed.
    /// Exits the process on failure.
    pub(crate) fn replace<T>(
        &self,
        failpoints: &ReplaceFailpoints,
        path: &Path,
        fill: impl FnOnce(&mut File) -> io::Result<T>,
    ) -> T {
        let temporary = path.with_extension("tmp");
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        let written = failpoints
            .before_write
            .pass()
            .and_then(|()| options.open(&temporary))
            .and_then(|mut file| Ok((fill(&mut file)?, file)));
        let (output, file) = written.unwrap_or_else(|error| fatal("write", &temporary, &error));
        self.sync_after(failpoints.before_sync.pass(), &file, &temporary);
        failpoints
            .before_rename
            .pass()
            .and_then(|()| fs::rename(&temporary, path))
            .unwrap_or_else(|error| fatal("rename", path, &error));
        let dir = path.parent().unwrap_or(&self.dir);
        self.sync_dir(dir);
        let after = failpoints.after.pass();
        after.unwrap_or_else(|error| fatal("sync", dir, &error));
        output
    }

    /// Like [`Disk::replace`], for content that is already in memory.
    pub(crate) fn replace_with(&self, failpoints: &ReplaceFailpoints, path: &Path, content: &[u8]) {
        self.replace(failpoints, path, |file| file.write_all(content));
    }
}
