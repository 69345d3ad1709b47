//! The table's side of moving disk keys into a database.
//!
//! A flush brings the database to the oldest readable revision. Every readable revision is then
//! the database plus the versions in memory, so the flushed entries can be dropped.

use std::sync::Arc;

use crate::entry::TableEntry;
use crate::pin::ENTRIES_PER_LOCK;
use crate::{
    DiskView, DiskWrite, Key, Revision, SharedTable, SnapshotPin, StoreError, Table, Value,
    is_disk_key,
};

/// Estimated memory of an entry besides its key and value, in bytes.
const ENTRY_COST: usize = 64;

pub(crate) fn backlog_cost(key: &[u8], value: Option<&Value>) -> usize {
    key.len() + value.map_or(0, Value::len) + ENTRY_COST
}

/// The writes that bring a database to `revision`.
#[derive(Debug)]
pub struct PendingFlush {
    /// The revision.
    pub revision: Revision,
    /// The writes, in key order.
    pub writes: Vec<DiskWrite>,
    identity: u64,
    backlog: usize,
}

impl Table {
    /// Declares that disk keys will be flushed, so that their tombstones stay until then. `disk` is
    /// the existing database, which may be ahead of the table while the log is replayed.
    pub fn enable_flushes(&mut self, disk: Option<Arc<dyn DiskView>>) {
        self.is_flushed = true;
        self.disk = disk;
    }

    /// The revision of the database, if there is one.
    pub fn disk_revision(&self) -> Option<Revision> {
        self.disk.as_ref().map(|disk| disk.stamp().revision)
    }

    /// Estimated memory in bytes that a flush would free.
    pub fn backlog_bytes(&self) -> usize {
        self.backlog
    }

    /// Whether the database has the changes that `revision` made to disk keys.
    pub(crate) fn is_on_disk(&self, revision: u64) -> bool {
        self.disk_revision().is_some_and(|disk| revision <= disk.0)
    }

    /// Inserts an entry from a snapshot, or its removal. The last call for a key wins.
    pub fn load_version(&mut self, key: &[u8], value: Option<&Value>, revision: Revision) {
        let is_flushed = self.is_flushed && is_disk_key(key);
        if is_flushed && self.is_on_disk(revision.0) {
            return;
        }
        let replaced = if is_flushed || value.is_some() {
            (self.entries).replace(TableEntry::new(key, revision.0, value))
        } else {
            self.entries.take(key)
        };
        self.live += usize::from(value.is_some());
        self.live -= usize::from(replaced.is_some_and(|old| !old.is_tombstone()));
        if is_flushed {
            self.backlog += backlog_cost(key, value);
        }
    }

    /// Removes the disk keys from a table that is being loaded, and returns them in key order.
    pub fn take_disk_keys(&mut self) -> Vec<DiskWrite> {
        let mut writes = Vec::new();
        for range in crate::KeyRange::on_disk() {
            let bound = |key: &Key| TableEntry::new(key, 0, None);
            let bounds = bound(&range.start)..bound(&range.end.unwrap_or_default());
            writes.extend(self.entries.extract_if(bounds, |_| true).map(DiskWrite));
        }
        self.live -= writes.iter().filter(|it| it.value().is_some()).count();
        self.backlog = 0;
        writes
    }

    fn evict(&mut self, key: &[u8], flushed: Revision) {
        let latest = self.entries.get(key);
        if let Some(latest) = latest.filter(|it| it.revision() <= flushed.0) {
            self.live -= usize::from(!latest.is_tombstone());
            self.entries.remove(key);
        }
    }
}

impl SharedTable {
    /// See [`Table::backlog_bytes`].
    pub fn backlog_bytes(&self) -> usize {
        self.read().backlog
    }

    /// The current view of the database, if there is one.
    pub fn disk(&self) -> Option<Arc<dyn DiskView>> {
        self.read().disk.clone()
    }

    /// Collects the writes of the next flush. Only one flush may run at a time. Returns `None` if
    /// the database is as new as the oldest readable revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if a snapshot has replaced the table meanwhile.
    pub fn start_flush(self: &Arc<Self>) -> Result<Option<PendingFlush>, StoreError> {
        let (pin, backlog) = {
            let mut table = self.write();
            let revision = table.oldest();
            if table.is_on_disk(revision.0) {
                return Ok(None);
            }
            table.pins.push(revision.0);
            let pin = SnapshotPin {
                table: Arc::clone(self),
                identity: table.identity,
                revision,
                fence: table.fence(),
            };
            (pin, table.backlog)
        };
        let (mut writes, stamp) = pin.unflushed()?;
        writes.retain(|write| stamp.is_none_or(|stamp| write.revision() > stamp.revision));
        Ok(Some(PendingFlush {
            revision: pin.revision,
            writes,
            identity: pin.identity,
            backlog,
        }))
    }

    /// Reads from `disk` from here on, and drops the entries that `flush` has written to it.
    pub fn finish_flush(&self, flush: &PendingFlush, disk: Arc<dyn DiskView>) {
        let previous = {
            let mut table = self.write();
            if table.identity != flush.identity {
                return;
            }
            table.backlog = table.backlog.saturating_sub(flush.backlog);
            table.disk.replace(disk)
        };
        drop(previous);
        for writes in flush.writes.chunks(ENTRIES_PER_LOCK) {
            let mut table = self.write();
            if table.identity != flush.identity {
                return;
            }
            for write in writes {
                table.evict(write.key(), flush.revision);
            }
            drop(table);
            // The lock is not fair, and a commit may be waiting for it.
            std::thread::yield_now();
        }
    }
}
