//! The local copy of the state in etcd. Applies local and watched entries in order, exactly once, in memory.
//!
//! An entry is one etcd transaction, which also rewrites the `head` key. A fence is a fencing token
//! that increases with each new leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use prism_store::{Batch, HistoryLimits, Key, Revision, SharedTable};
use prism_store_disk::{DatabaseHome, LoadedTable, TieredTable};
use prism_types::Fence;
use tokio::sync::watch;

use crate::layout::{ChunkSet, HeadOperation, HeadRecord, WriteId};

/// Explanation and advice for when etcd is behind the mirror.
pub(crate) const ROLLBACK_ADVICE: &str = "it was restored from an older backup or Prism's keys were deleted; newer \
    writes are lost; restart to continue from the remaining data";

/// The number of recent entries whose write IDs are remembered.
const RECENT_ENTRIES_MAX: usize = 256;

/// The mirror's progress, and the state that is not stored in the table.
#[derive(Clone, Debug, Default)]
pub struct Position {
    /// The number of applied entries, which equals the etcd version of the `head` key.
    pub version: i64,
    /// The etcd revision up to which all changes have been applied.
    pub etcd_revision: i64,
    /// The `head` record of the last applied entry.
    pub head: HeadRecord,
    /// Keys whose values are stored as chunks.
    pub chunked: BTreeMap<Key, ChunkSet>,
}

/// One entry, ready to be applied.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The entry's sequence number: the version of `head` after it is written.
    pub version: i64,
    #[doc(hidden)]
    pub head: HeadRecord,
    /// Its commits, in order.
    pub batches: Vec<Batch>,
    /// The keys in `batches` whose values are stored as chunks.
    pub chunked: Vec<(Key, ChunkSet)>,
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// The entry was applied, now or earlier.
    Applied,
    /// Entries before it are missing.
    Gap,
}

/// The local copy of the state in etcd.
#[derive(Debug)]
pub struct Mirror {
    #[doc(hidden)]
    pub table: Arc<SharedTable>,
    /// Moves the table's disk keys into the database.
    pub(crate) tiers: Arc<TieredTable>,
    position: Mutex<Position>,
    recent: Mutex<VecDeque<(i64, WriteId)>>,
    /// Publishes the number of applied entries to waiters.
    applied: watch::Sender<i64>,
    /// The lowest valid fence. A leadership is lost once this exceeds its own fence.
    fences: watch::Sender<u64>,
    window: HistoryLimits,
}

impl Mirror {
    #[doc(hidden)]
    pub fn new(
        window: HistoryLimits,
        home: DatabaseHome,
        table: LoadedTable,
        position: Position,
    ) -> Self {
        let tiers = TieredTable::new(home, table);
        Self {
            applied: watch::Sender::new(position.version),
            fences: watch::Sender::new(position.head.fence),
            table: Arc::clone(tiers.table()),
            tiers,
            position: Mutex::new(position),
            recent: Mutex::default(),
            window,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Position> {
        self.position.lock()
    }

    /// The number of applied entries.
    pub fn version(&self) -> i64 {
        self.lock().version
    }

    #[doc(hidden)]
    pub fn etcd_revision(&self) -> i64 {
        self.lock().etcd_revision
    }

    pub(crate) fn head(&self) -> (i64, HeadRecord) {
        let position = self.lock();
        (position.version, position.head.clone())
    }

    /// Calls `read` with the map of chunked keys.
    pub(crate) fn with_chunked<T>(&self, read: impl FnOnce(&BTreeMap<Key, ChunkSet>) -> T) -> T {
        read(&self.lock().chunked)
    }

    pub(crate) fn window(&self) -> HistoryLimits {
        self.window
    }

    pub(crate) fn fences(&self) -> watch::Receiver<u64> {
        self.fences.subscribe()
    }

    /// Invalidates all fences lower than `below`.
    pub(crate) fn invalidate_fences(&self, below: u64) {
        self.fences.send_if_modified(|current| {
            let grows = *current < below;
            *current = below.max(*current);
            grows
        });
    }

    /// Stops the store permanently. Also ends leadership, because an idle leader would not notice otherwise.
    pub(crate) fn stop(&self, why: String) {
        self.table.stop(why);
        self.invalidate_fences(u64::MAX);
    }

    /// Applies an entry that was written at `etcd_revision`.
    pub fn apply(&self, etcd_revision: i64, entry: &Entry) -> ApplyOutcome {
        let mut position = self.lock();
        if entry.version <= position.version {
            return ApplyOutcome::Applied;
        }
        if entry.version != position.version + 1 {
            return ApplyOutcome::Gap;
        }
        for batch in &entry.batches {
            let keys = batch.puts.iter().map(|(key, _)| key).chain(&batch.deletes);
            for key in keys {
                position.chunked.remove(key);
            }
        }
        position.chunked.extend(entry.chunked.iter().cloned());
        position.version = entry.version;
        position.etcd_revision = position.etcd_revision.max(etcd_revision);
        position.head = entry.head.clone();
        self.table.update(|table| {
            for batch in &entry.batches {
                let applied = table.apply(table.fence(), batch);
                debug_assert!(applied.is_ok(), "its own fence is the latest");
            }
            if entry.head.what == HeadOperation::Granted {
                table.grant();
            }
            let floor = Revision(entry.head.floor);
            if floor > table.oldest() {
                let compacted = table.compact(floor);
                debug_assert!(compacted.is_ok(), "a floor is never ahead");
            }
        });
        self.record_write_id(entry);
        drop(position);
        self.invalidate_fences(entry.head.fence);
        self.applied.send_replace(entry.version);
        ApplyOutcome::Applied
    }

    fn record_write_id(&self, entry: &Entry) {
        let mut recent = self.recent.lock();
        if recent.len() == RECENT_ENTRIES_MAX {
            recent.pop_front();
        }
        recent.push_back((entry.version, entry.head.stamp));
    }

    /// The write ID of an entry, if it is recent enough to be remembered.
    pub(crate) fn write_id(&self, version: i64) -> Option<WriteId> {
        let recent = self.recent.lock();
        let found = recent.iter().find(|(v, _)| *v == version);
        found.map(|(_, stamp)| *stamp)
    }

    /// Replaces the mirror with a state whose load began when the mirror had `began_at` entries. Blocks.
    /// Fails if that state is older, which means that etcd was rolled back.
    pub fn replace(
        &self,
        fresh: LoadedTable,
        position: Position,
        began_at: i64,
    ) -> Result<(), String> {
        let mut mirrored = self.lock();
        if (began_at..mirrored.version).contains(&position.version) {
            // This server became the leader during the load, and has written newer entries.
            return Ok(());
        }
        let (current, new) = (mirrored.head.revision, position.head.revision);
        if position.version < mirrored.version
            || new < current
            || position.head.fence < mirrored.head.fence
        {
            return Err(format!(
                "etcd went back from revision {current} to {new}: {ROLLBACK_ADVICE}"
            ));
        }
        if position.version == mirrored.version {
            mirrored.etcd_revision = mirrored.etcd_revision.max(position.etcd_revision);
            return Ok(());
        }
        let (version, fence) = (position.version, position.head.fence);
        *mirrored = position;
        let retired = self.tiers.replace(fresh);
        drop(mirrored);
        self.invalidate_fences(fence);
        self.applied.send_replace(version);
        retired.remove();
        Ok(())
    }

    /// Advances to `etcd_revision` if the mirror has exactly the `version` entries that existed then.
    pub fn confirm_revision(&self, version: i64, etcd_revision: i64) {
        let mut position = self.lock();
        if position.version == version {
            position.etcd_revision = position.etcd_revision.max(etcd_revision);
        }
    }

    /// Waits until an entry is applied; the caller sets the deadline.
    pub(crate) async fn wait_for_version(&self, version: i64) {
        let mut applied = self.applied.subscribe();
        // The channel cannot close, because `self` owns the sender.
        let _applied = applied.wait_for(|current| *current >= version).await;
    }

    /// The latest fence known to have been granted.
    pub(crate) fn fence(&self) -> Fence {
        Fence(self.lock().head.fence)
    }
}
