//! A pin keeps one revision of a shared table readable.

use std::ops::Bound;
use std::sync::{Arc, RwLockReadGuard};

use prism_types::Fence;

use crate::entry::TableEntry;
use crate::view::PageLimits;
use crate::{
    DatabaseStamp, DiskWrite, HistoryLimits, Item, Key, KeyOrder, KeyRange, Page, Revision,
    SharedTable, StoreError, Table,
};

/// Number of entries that long operations handle before they release the table's lock.
pub(crate) const ENTRIES_PER_LOCK: usize = 512;

/// Protects a revision from compaction until dropped. Every later commit stays in memory meanwhile.
#[derive(Debug)]
pub struct SnapshotPin {
    pub(crate) table: Arc<SharedTable>,
    /// The [`Table::identity`] of the pinned table, which an installed snapshot replaces.
    pub(crate) identity: u64,
    /// The revision.
    pub revision: Revision,
    /// The fence at that revision.
    pub fence: Fence,
}

impl SnapshotPin {
    fn read(&self) -> Result<RwLockReadGuard<'_, Table>, StoreError> {
        let table = self.table.read();
        if table.identity != self.identity {
            let (requested, oldest) = (self.revision, table.oldest());
            return Err(StoreError::Compacted { requested, oldest });
        }
        Ok(table)
    }

    /// Reads a key at the pinned revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if a snapshot has replaced the table, or a failure of the database.
    pub fn get(&self, key: &[u8]) -> Result<Option<Item>, StoreError> {
        let read = self.read()?.start_get(key, Some(self.revision))?;
        read.finish(key)
    }

    /// Reads a page of the pinned revision.
    ///
    /// # Errors
    /// See [`SnapshotPin::get`].
    pub fn range(&self, range: &KeyRange, limit: usize) -> Result<Page, StoreError> {
        self.page(range, KeyOrder::Ascending, PageLimits::items(limit))
    }

    /// Reads a page in descending order, from the end of the range.
    ///
    /// # Errors
    /// See [`SnapshotPin::get`].
    pub fn range_back(&self, range: &KeyRange, limit: usize) -> Result<Page, StoreError> {
        self.page(range, KeyOrder::Descending, PageLimits::items(limit))
    }

    /// Like [`SnapshotPin::range`], but also ends the page once its values have reached `bytes`.
    ///
    /// # Errors
    /// See [`SnapshotPin::get`].
    pub fn range_within(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes: usize,
    ) -> Result<Page, StoreError> {
        let items = limit;
        self.page(range, KeyOrder::Ascending, PageLimits { items, bytes })
    }

    fn page(
        &self,
        range: &KeyRange,
        order: KeyOrder,
        limits: PageLimits,
    ) -> Result<Page, StoreError> {
        let at = Some(self.revision);
        let read = self.read()?.start_range(range, at, order, limits)?;
        read.finish()
    }

    /// Copies the disk keys that are in memory, in key order, and returns the database that they
    /// override. Together they are the disk keys at the pinned revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if a snapshot has replaced the table.
    pub fn unflushed(&self) -> Result<(Vec<DiskWrite>, Option<DatabaseStamp>), StoreError> {
        let mut writes = Vec::new();
        for range in KeyRange::on_disk() {
            let mut rest = Some(range);
            while let Some(range) = rest {
                rest = self.copy_some(range, &mut writes)?;
            }
        }
        // Read last, so that the database has the keys that left memory during the copy.
        let stamp = self.read()?.disk.as_ref().map(|disk| disk.stamp());
        Ok((writes, stamp))
    }

    /// Returns the part of the range that is left to copy.
    fn copy_some(
        &self,
        range: KeyRange,
        writes: &mut Vec<DiskWrite>,
    ) -> Result<Option<KeyRange>, StoreError> {
        let table = self.read()?;
        let end = range.end.as_deref();
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(range.start.as_bytes()), end);
        let mut entries = table.entries.range::<[u8], _>(bounds);
        for latest in entries.by_ref().take(ENTRIES_PER_LOCK) {
            if latest.revision() <= self.revision.0 {
                writes.push(DiskWrite(latest.clone()));
            } else if let Some(old) = table.version_at(latest, self.revision) {
                let entry = TableEntry::new(latest.key(), old.revision, old.value.as_ref());
                writes.push(DiskWrite(entry));
            }
        }
        let start = entries.next().map(|next| Key::from(next.key()));
        let end = range.end.clone();
        Ok(start.map(|start| KeyRange { start, end }))
    }

    /// Returns a pin of the same revision that has only the disk keys. That pin keeps no history in
    /// memory, so it suits a long read.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if a snapshot has replaced the table.
    pub fn detach_disk_keys(&self) -> Result<Self, StoreError> {
        let (writes, _) = self.unflushed()?;
        let mut copy = Table::restored(HistoryLimits::default(), self.revision, self.fence);
        copy.entries = writes.into_iter().map(|write| write.0).collect();
        copy.disk.clone_from(&self.read()?.disk);
        Ok(SharedTable::new(copy).pin())
    }
}

impl Drop for SnapshotPin {
    fn drop(&mut self) {
        let mut table = self.table.write();
        if table.identity == self.identity {
            table.unpin(self.revision);
        }
    }
}
