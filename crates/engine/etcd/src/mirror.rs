//! In-memory copy of the state in etcd. Applies local and watched entries in order, exactly once,
//! without I/O.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prism_store::{Batch, HistoryLimits, Key, Revision, SharedTable, Table};
use prism_types::Fence;
use tokio::sync::watch;

use crate::layout::{ChunkSet, HeadOperation, HeadRecord, WriteId};

/// Why etcd may hold less than the mirror, and what helps.
pub(crate) const SET_BACK: &str = "it was restored from an older backup or Prism's keys were deleted; newer \
    writes are lost; restart to continue from the remaining data";

/// Entries of which it is remembered who wrote them.
const RECENT: usize = 256;

/// How far the mirror is, and what else of the state has no place in the table.
#[derive(Clone, Debug, Default)]
pub struct Position {
    /// Entries applied: the version of `head`.
    pub version: i64,
    /// The revision of etcd up to which nothing is missing.
    pub etcd: i64,
    /// The last entry.
    pub head: HeadRecord,
    /// Keys whose value lies in pieces.
    pub parted: BTreeMap<Key, ChunkSet>,
}

/// One entry, ready to be applied.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its place: the version that `head` has with it.
    pub version: i64,
    #[doc(hidden)]
    pub head: HeadRecord,
    /// Its commits, in order.
    pub batches: Vec<Batch>,
    /// Which of their keys lie in pieces.
    pub parted: Vec<(Key, ChunkSet)>,
}

/// What became of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// It is in the table now, or was.
    Yes,
    /// Entries before it are missing.
    Gap,
}

/// The mirror.
#[derive(Debug)]
pub struct Mirror {
    #[doc(hidden)]
    pub table: Arc<SharedTable>,
    position: Mutex<Position>,
    recent: Mutex<VecDeque<(i64, WriteId)>>,
    /// Entries applied, for who waits for one.
    applied: watch::Sender<i64>,
    /// What a leadership compares its fence with: greater means lost.
    fences: watch::Sender<u64>,
    window: HistoryLimits,
}

impl Mirror {
    #[doc(hidden)]
    pub fn new(window: HistoryLimits, table: Table, position: Position) -> Self {
        Self {
            applied: watch::Sender::new(position.version),
            fences: watch::Sender::new(table.fence().0),
            table: SharedTable::new(table),
            position: Mutex::new(position),
            recent: Mutex::default(),
            window,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Position> {
        self.position.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How far it is.
    pub fn version(&self) -> i64 {
        self.lock().version
    }

    #[doc(hidden)]
    pub fn etcd(&self) -> i64 {
        self.lock().etcd
    }

    pub(crate) fn head(&self) -> (i64, HeadRecord) {
        let at = self.lock();
        (at.version, at.head.clone())
    }

    /// Looks at what lies in pieces.
    pub(crate) fn parted<T>(&self, look: impl FnOnce(&BTreeMap<Key, ChunkSet>) -> T) -> T {
        look(&self.lock().parted)
    }

    pub(crate) fn window(&self) -> HistoryLimits {
        self.window
    }

    pub(crate) fn fences(&self) -> watch::Receiver<u64> {
        self.fences.subscribe()
    }

    /// Says that a fence is dead, or that a greater one was granted.
    pub(crate) fn outdate(&self, below: u64) {
        self.fences.send_if_modified(|now| {
            let grows = *now < below;
            *now = below.max(*now);
            grows
        });
    }

    /// Ends the store for good, and with it a leadership: an idle leader would not hear of it otherwise.
    pub(crate) fn stop(&self, why: String) {
        self.table.stop(why);
        self.outdate(u64::MAX);
    }

    /// Applies an entry that etcd holds since its revision `etcd`.
    pub fn apply(&self, etcd: i64, entry: &Entry) -> ApplyOutcome {
        let mut at = self.lock();
        if entry.version <= at.version {
            return ApplyOutcome::Yes;
        }
        if entry.version != at.version + 1 {
            return ApplyOutcome::Gap;
        }
        for batch in &entry.batches {
            let keys = batch.puts.iter().map(|(key, _)| key).chain(&batch.deletes);
            for key in keys {
                at.parted.remove(key);
            }
        }
        at.parted.extend(entry.parted.iter().cloned());
        at.version = entry.version;
        at.etcd = at.etcd.max(etcd);
        at.head = entry.head.clone();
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
        self.remember(entry);
        drop(at);
        self.outdate(entry.head.fence);
        self.applied.send_replace(entry.version);
        ApplyOutcome::Yes
    }

    fn remember(&self, entry: &Entry) {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() == RECENT {
            recent.pop_front();
        }
        recent.push_back((entry.version, entry.head.stamp));
    }

    /// Who wrote an entry, if that is still known.
    pub(crate) fn author(&self, version: i64) -> Option<WriteId> {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        let found = recent.iter().find(|(v, _)| *v == version);
        found.map(|(_, stamp)| *stamp)
    }

    /// Takes a state that was read anew in place of what is here. An older one is refused: etcd was set back.
    pub fn replace(&self, fresh: Table, position: Position) -> Result<(), String> {
        let mut at = self.lock();
        let (now, new) = (at.head.revision, position.head.revision);
        if position.version < at.version || new < now || position.head.fence < at.head.fence {
            return Err(format!(
                "etcd went back from revision {now} to {new}: {SET_BACK}"
            ));
        }
        if position.version == at.version {
            at.etcd = at.etcd.max(position.etcd);
            return Ok(());
        }
        let (version, fence) = (position.version, position.head.fence);
        *at = position;
        self.table.update(|table| *table = fresh);
        drop(at);
        self.outdate(fence);
        self.applied.send_replace(version);
        Ok(())
    }

    /// Notes that nothing was missing at this revision of etcd, which had `version` entries.
    pub fn current(&self, version: i64, etcd: i64) {
        let mut at = self.lock();
        if at.version == version {
            at.etcd = at.etcd.max(etcd);
        }
    }

    /// Waits until an entry is applied; the caller sets the deadline.
    pub(crate) async fn reached(&self, version: i64) {
        let mut applied = self.applied.subscribe();
        // The sender is here, so it cannot be gone.
        let _applied = applied.wait_for(|now| *now >= version).await;
    }

    /// The latest fence granted, as far as is known.
    pub(crate) fn fence(&self) -> Fence {
        Fence(self.lock().head.fence)
    }
}
