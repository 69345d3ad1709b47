//! Reads one commit of a database. A stored value is its revision followed by its content.

use std::ops::Bound;
use std::sync::Arc;

use prism_store::{
    DatabaseStamp, DiskView, DiskVisitor, Item, KeyOrder, KeyRange, Revision, StoreError, Value,
};
use redb::{ReadOnlyTable, ReadableTable};

use crate::fault::DatabaseHealth;

pub(crate) type StoredBytes = &'static [u8];

/// An open read transaction. The database cannot reuse its pages until the view is dropped.
pub(crate) struct DatabaseView {
    pub table: ReadOnlyTable<StoredBytes, StoredBytes>,
    pub stamp: DatabaseStamp,
    pub keys: usize,
    pub health: Arc<DatabaseHealth>,
}

prism_types::opaque_debug!(DatabaseView, stamp, keys);

pub(crate) fn encode(value: &[u8], revision: Revision, buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.extend_from_slice(&revision.0.to_le_bytes());
    buffer.extend_from_slice(value);
}

fn decode(stored: &[u8]) -> Result<(&[u8], Revision), redb::Error> {
    let too_short = || redb::Error::Corrupted("a value has no revision".to_owned());
    let (revision, value) = stored.split_first_chunk().ok_or_else(too_short)?;
    Ok((value, Revision(u64::from_le_bytes(*revision))))
}

impl DiskView for DatabaseView {
    fn stamp(&self) -> DatabaseStamp {
        self.stamp
    }

    fn keys(&self) -> usize {
        self.keys
    }

    fn get(&self, key: &[u8]) -> Result<Option<Item>, StoreError> {
        let found = self.health.guard(|| {
            let Some(stored) = self.table.get(key)? else {
                return Ok(None);
            };
            let (value, revision) = decode(stored.value())?;
            Ok(Some(Item {
                key: key.into(),
                value: Value::copy_from_slice(value),
                revision,
            }))
        });
        Ok(found?)
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: KeyOrder,
        visit: &mut DiskVisitor<'_>,
    ) -> Result<(), StoreError> {
        let end = range.end.as_deref();
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(range.start.as_bytes()), end);
        let scanned = self.health.guard(|| {
            let mut entries = self.table.range(bounds)?;
            while let Some(entry) = match order {
                KeyOrder::Ascending => entries.next(),
                KeyOrder::Descending => entries.next_back(),
            } {
                let (key, stored) = entry?;
                let (value, revision) = decode(stored.value())?;
                if visit(key.value(), value, revision).is_break() {
                    break;
                }
            }
            Ok(())
        });
        Ok(scanned?)
    }
}
