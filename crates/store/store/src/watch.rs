//! Shares a table between one writer and many readers. Watches read from the table's history
//! instead of a queue, so a slow watcher uses no extra memory and gets an error if it falls behind.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use prism_types::Fence;
use tokio::sync::watch;

use crate::view::PageLimits;
use crate::{
    BoxFuture, Commit, Item, Key, KeyOrder, KeyRange, Leadership, Page, Revision, SnapshotPin,
    Status, StoreError, Table, Watch, Watcher,
};

/// Number of commits that a watch reads per batch.
const COMMITS_PER_READ: usize = 64;

/// A table that supports concurrent reads and watches.
#[derive(Debug)]
pub struct SharedTable {
    table: RwLock<Table>,
    revision_tx: watch::Sender<u64>,
    fence_tx: watch::Sender<u64>,
    stopped: OnceLock<String>,
}

impl SharedTable {
    /// Shares a table.
    pub fn new(table: Table) -> Arc<Self> {
        Arc::new(Self {
            revision_tx: watch::Sender::new(table.revision().0),
            fence_tx: watch::Sender::new(table.fence().0),
            table: RwLock::new(table),
            stopped: OnceLock::new(),
        })
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table
            .read()
            .expect("applying never panics half way, so the lock cannot be poisoned")
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.table
            .write()
            .expect("applying never panics half way, so the lock cannot be poisoned")
    }

    /// Modifies the table, then wakes the watchers.
    pub fn update<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let (result, revision, fence) = {
            let mut table = self.write();
            let result = change(&mut table);
            (result, table.revision().0, table.fence().0)
        };
        self.revision_tx.send_if_modified(|current| {
            let modified = *current != revision;
            *current = revision;
            modified
        });
        self.fence_tx.send_if_modified(|current| {
            let modified = *current != fence;
            *current = fence;
            modified
        });
        result
    }

    /// Reads a key; see [`Table::get`].
    ///
    /// # Errors
    /// As [`Table::get`], or [`StoreError::Stopped`].
    pub fn get(&self, key: &[u8], at: Option<Revision>) -> Result<Option<Item>, StoreError> {
        self.check_running()?;
        let read = self.read().start_get(key, at)?;
        read.finish(key)
    }

    /// Reads a range; see [`Table::range`].
    ///
    /// # Errors
    /// As [`Table::range`], or [`StoreError::Stopped`].
    pub fn range(
        &self,
        range: &KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> Result<Page, StoreError> {
        self.check_running()?;
        let (order, limits) = (KeyOrder::Ascending, PageLimits::items(limit));
        let read = self.read().start_range(range, at, order, limits)?;
        read.finish()
    }

    /// Returns the current status.
    pub fn status(&self, leader: bool) -> Status {
        let table = self.read();
        Status {
            revision: table.revision(),
            oldest: table.oldest(),
            fence: table.fence(),
            leader,
            keys: table.keys(),
        }
    }

    /// Opens a watch; see [`crate::Store::watch`].
    ///
    /// # Errors
    /// [`StoreError::Compacted`], [`StoreError::Ahead`] or [`StoreError::Stopped`].
    pub fn watch(self: &Arc<Self>, prefix: Key, after: Revision) -> Result<Watch, StoreError> {
        self.check_running()?;
        self.read().check(after)?;
        Ok(Watch::new(TableWatch {
            revision_rx: self.revision_tx.subscribe(),
            table: Arc::clone(self),
            prefix,
            seen: after,
            ready: VecDeque::new(),
        }))
    }

    /// Returns the leadership handle for a granted fencing token.
    pub fn leadership(&self, fence: Fence) -> Leadership {
        Leadership::new(fence, self.fence_tx.subscribe())
    }

    /// Marks the store as stopped, which ends all watches and leadership terms.
    pub fn stop(&self, reason: impl Into<String>) {
        // Only the first reason is retained.
        let _ = self.stopped.set(reason.into());
        self.revision_tx.send_modify(|_| {});
        self.fence_tx.send_modify(|fence| *fence = u64::MAX);
    }

    /// Checks that the store is running.
    ///
    /// # Errors
    /// [`StoreError::Stopped`].
    pub fn check_running(&self) -> Result<(), StoreError> {
        match self.stopped.get() {
            None => Ok(()),
            Some(reason) => Err(StoreError::Stopped(reason.clone())),
        }
    }

    /// Keeps the current revision readable until the pin is dropped.
    pub fn pin(self: &Arc<Self>) -> SnapshotPin {
        let (revision, fence, identity) = {
            let mut table = self.write();
            (table.pin(), table.fence(), table.identity)
        };
        SnapshotPin {
            table: Arc::clone(self),
            identity,
            revision,
            fence,
        }
    }
}

struct TableWatch {
    table: Arc<SharedTable>,
    revision_rx: watch::Receiver<u64>,
    prefix: Key,
    seen: Revision,
    ready: VecDeque<Commit>,
}

impl TableWatch {
    async fn wait(&mut self) -> Result<Commit, StoreError> {
        loop {
            if let Some(commit) = self.ready.pop_front() {
                return Ok(commit);
            }
            self.table.check_running()?;
            // Marked as seen before the read, so that a change during it wakes us again.
            let latest = *self.revision_rx.borrow_and_update();
            let (found, seen) =
                self.table
                    .read()
                    .commits_after(&self.prefix, self.seen, COMMITS_PER_READ)?;
            self.seen = seen;
            self.ready.extend(found);
            if self.ready.is_empty() && seen.0 >= latest {
                // Cannot fail: this watch holds the table that owns the sender.
                let _ = self.revision_rx.changed().await;
            }
        }
    }
}

impl Watcher for TableWatch {
    fn next(&mut self) -> BoxFuture<'_, Result<Commit, StoreError>> {
        Box::pin(self.wait())
    }
}
