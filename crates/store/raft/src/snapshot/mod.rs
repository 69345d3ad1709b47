//! The snapshot file, which is replaced atomically. Renaming it also switches to a new database.

mod format;
mod load;
mod schedule;
mod write;

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::RaftSnapshotBuilder;
use openraft::alias::SnapshotOf;
use parking_lot::Mutex;
use prism_failpoints::point;
use prism_store::HistoryLimits;
use prism_store_disk::TieredTable;

pub(crate) use self::load::OpenSnapshot;
pub(crate) use self::schedule::snapshot_loop;
pub(crate) use self::write::PinnedState;
use crate::OpenError;
use crate::disk::{Disk, SNAPSHOT, SNAPSHOT_FILE, WriterPanicGuard, fatal};
use crate::raft::{SnapshotMeta, Types};

/// The content of a snapshot.
#[derive(Debug)]
pub struct SnapshotFile {
    /// This server's snapshot, or one that it has received.
    pub(crate) path: PathBuf,
    /// The state to send to another server. The file is not enough, because it lacks the database.
    pub(crate) state: Option<PinnedState>,
}

pub(crate) type Snapshot = SnapshotOf<Types, SnapshotFile>;

/// The snapshot of an open store.
#[derive(Debug)]
pub(crate) struct Snapshots {
    disk: Disk,
    pub(crate) tiered: Arc<TieredTable>,
    /// The latest snapshot and its size in bytes.
    latest: Mutex<Option<(SnapshotMeta, u64)>>,
    /// Locked while a snapshot is written or installed. Holds whether the store has closed.
    writer: Mutex<bool>,
    /// Whether Raft has started. From then on, it asks for a snapshot only to send one.
    has_started: AtomicBool,
}

impl Snapshots {
    pub(crate) fn new(
        disk: &Disk,
        tiered: Arc<TieredTable>,
        found: Option<&OpenSnapshot>,
    ) -> Arc<Self> {
        Arc::new(Self {
            disk: disk.clone(),
            tiered,
            latest: Mutex::new(found.map(|it| (it.head.meta(), it.bytes()))),
            writer: Mutex::new(false),
            has_started: AtomicBool::new(false),
        })
    }

    fn path(&self) -> PathBuf {
        self.disk.path(SNAPSHOT_FILE)
    }

    fn meta(&self) -> Option<SnapshotMeta> {
        self.latest.lock().as_ref().map(|(meta, _)| meta.clone())
    }

    fn describe(&self, meta: SnapshotMeta, state: Option<PinnedState>) -> Snapshot {
        let path = self.path();
        let snapshot = SnapshotFile { path, state };
        Snapshot { meta, snapshot }
    }

    pub(crate) fn mark_started(&self) {
        self.has_started.store(true, Ordering::Release);
    }

    /// Returns the snapshot on disk while Raft starts, which tells it how much of the log it may purge.
    /// Afterwards it returns the `applied` state, because the database has moved on since that snapshot.
    pub(crate) fn current(&self, applied: impl FnOnce() -> PinnedState) -> Option<Snapshot> {
        let on_disk = self.meta()?;
        if !self.has_started.load(Ordering::Acquire) {
            return Some(self.describe(on_disk, None));
        }
        let state = applied();
        Some(self.describe(state.head.meta(), Some(state)))
    }

    /// Size of the latest snapshot, in bytes.
    fn bytes(&self) -> u64 {
        self.latest.lock().as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Whether a write is waiting for disk space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.disk.space.is_full()
    }

    /// Makes writes fail on a full disk instead of waiting for space.
    pub(crate) fn stop_waiting(&self) {
        self.disk.space.close();
    }

    /// Waits for any snapshot write or flush in progress, prevents new ones and closes the database.
    pub(crate) fn close(&self) {
        *self.writer.lock() = true;
        self.tiered.close();
    }

    fn as_writer<T>(&self, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _panic_guard = WriterPanicGuard("the snapshot writer");
        let is_closed = self.writer.lock();
        if *is_closed {
            return Err(io::Error::other("the store is closing"));
        }
        write()
    }

    /// Replaces the state with a snapshot from another server. After a crash, the store has the
    /// old state or the new one.
    pub(crate) fn install(&self, from: &Path, window: HistoryLimits) -> io::Result<SnapshotMeta> {
        self.as_writer(|| {
            let received = OpenSnapshot::open(from).map_err(io::Error::other)?;
            let mut received = (received.filter(|it| it.database.is_none()))
                .ok_or_else(|| io::Error::other("the received snapshot is not complete"))?;
            let loaded = match received.load(self.tiered.home(), window) {
                Err(OpenError::Io { what, path, source }) => fatal(what, &path, &source),
                loaded => loaded.map_err(io::Error::other)?,
            };
            let retired = self.tiered.replace(loaded);
            let (pin, head) = (self.tiered.table().pin(), received.head);
            let meta = self.replace_file(&PinnedState::new(pin, head.last, head.membership));
            retired.remove();
            Ok(meta)
        })
    }

    /// Writes a snapshot, unless a newer one was installed meanwhile. Returns the latest.
    pub(crate) fn write(&self, state: &PinnedState) -> io::Result<SnapshotMeta> {
        self.as_writer(|| {
            let newer = self.meta().filter(|it| it.last_log_id > state.head.last);
            Ok(newer.unwrap_or_else(|| self.replace_file(state)))
        })
    }

    /// Every commit of the database is synced, so the log may be purged once this returns.
    fn replace_file(&self, state: &PinnedState) -> SnapshotMeta {
        let fill = |file: &mut File| {
            self.disk.space.retry_while_full(&self.path(), || {
                file.set_len(0)?;
                file.rewind()?;
                state.write_local(&mut BufWriter::new(&mut *file))?;
                file.metadata()
            })
        };
        let bytes = self.disk.replace(&SNAPSHOT, &self.path(), fill).len();
        *self.latest.lock() = Some((state.head.meta(), bytes));
        state.head.meta()
    }
}

/// Writes one snapshot of a pinned revision.
pub struct Builder {
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) state: Arc<PinnedState>,
}

prism_types::opaque_debug!(Builder);

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (snapshots, state) = (Arc::clone(&self.snapshots), Arc::clone(&self.state));
        let meta = prism_spawn::blocking(move || snapshots.write(&state))
            .await
            .map_err(io::Error::other)??;
        Ok(self.snapshots.describe(meta, None))
    }
}

/// Removes temporary files left by an interrupted file replacement.
pub(crate) fn remove_temp_files(disk: &Disk) -> Result<(), OpenError> {
    for dir in [disk.path(""), disk.log_dir()] {
        let Ok(entries) = fs::read_dir(&dir) else {
            continue;
        };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.extension().is_some_and(|extension| extension == "tmp") {
                point!("raft.sweep.before_remove")
                    .and_then(|()| fs::remove_file(&path))
                    .map_err(OpenError::io("remove", &path))?;
            }
        }
    }
    Ok(())
}
