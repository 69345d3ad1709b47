//! Key and range reads on a table, at the latest or an earlier revision.
//!
//! A read has two steps. The first copies from memory under the table's lock. The second merges
//! that copy over an immutable view of the database, and needs no lock.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use crate::entry::TableEntry;
use crate::gaps::{GAP_TOMBSTONES_MIN, KeyGap, KnownGaps};
use crate::table::Table;
use crate::{
    DiskView, Item, Key, KeyOrder, KeyRange, Page, Revision, StoreError, Value, is_disk_key,
};

/// A page ends at this many items, or once its values have reached this many bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageLimits {
    pub items: usize,
    pub bytes: usize,
}

impl PageLimits {
    pub fn items(items: usize) -> Self {
        let bytes = usize::MAX;
        Self { items, bytes }
    }

    /// Counts an item. Returns false if the page has no room for it.
    fn admit(&mut self, item: &Item) -> bool {
        let has_room = self.items > 0 && self.bytes > 0;
        self.items = self.items.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(item.value.len());
        has_room
    }
}

/// The result of a key read's first step.
pub(crate) enum KeyRead {
    Done(Option<Item>),
    OnDisk(Arc<dyn DiskView>),
}

impl KeyRead {
    pub fn finish(self, key: &[u8]) -> Result<Option<Item>, StoreError> {
        match self {
            Self::Done(item) => Ok(item),
            Self::OnDisk(disk) => disk.get(key),
        }
    }
}

/// The result of a range read's first step.
pub(crate) struct RangeRead {
    /// The items in memory, including the first that does not fit in the page.
    items: Vec<Item>,
    /// The keys among those items that are removed in memory, and may still be on disk.
    removed: Vec<Key>,
    disk: Option<Arc<dyn DiskView>>,
    /// The range without the gap at its start.
    range: KeyRange,
    order: KeyOrder,
    limits: PageLimits,
    at: Revision,
    /// The start of the requested range, if the read may have found a gap there.
    gap_start: Option<(Key, Arc<KnownGaps>)>,
}

fn precedes(order: KeyOrder, one: &[u8], other: &[u8]) -> bool {
    match order {
        KeyOrder::Ascending => one < other,
        KeyOrder::Descending => one > other,
    }
}

impl RangeRead {
    fn collect<'a>(&mut self, table: &Table, entries: impl Iterator<Item = &'a TableEntry>) {
        let mut room = self.limits;
        for latest in entries {
            let Some(version) = table.version_at(latest, self.at) else {
                continue;
            };
            if let Some(item) = version.into_item(latest.key()) {
                let is_last = !room.admit(&item);
                self.items.push(item);
                if is_last {
                    return;
                }
            } else if self.disk.is_some() {
                self.removed.push(latest.key().into());
            }
        }
    }

    pub fn finish(mut self) -> Result<Page, StoreError> {
        let mut items = match self.disk.take() {
            Some(disk) => self.merge(&*disk)?,
            None => std::mem::take(&mut self.items),
        };
        self.record_gap(items.first());
        let fitting = items.iter().take_while(|it| self.limits.admit(it)).count();
        let more = fitting < items.len();
        items.truncate(fitting);
        let revision = self.at;
        Ok(Page {
            items,
            revision,
            more,
        })
    }

    /// Returns the items of the page, and at least one more if the range has one.
    fn merge(&mut self, disk: &dyn DiskView) -> Result<Vec<Item>, StoreError> {
        let (order, mut room) = (self.order, self.limits);
        let mut in_memory = std::mem::take(&mut self.items).into_iter().peekable();
        let mut removed = self.removed.iter().peekable();
        let mut merged = Vec::new();
        let mut add = |item: Item| {
            let has_room = room.admit(&item);
            merged.push(item);
            match has_room {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        };
        disk.scan(&self.range, order, &mut |key, value, revision| {
            while let Some(item) = in_memory.next_if(|it| precedes(order, &it.key, key)) {
                add(item)?;
            }
            if let Some(newer) = in_memory.next_if(|it| *it.key == *key) {
                return add(newer);
            }
            while removed.next_if(|it| precedes(order, it, key)).is_some() {}
            if removed.peek().is_some_and(|it| it.as_bytes() == key) {
                return ControlFlow::Continue(());
            }
            add(Item {
                key: key.into(),
                value: Value::copy_from_slice(value),
                revision,
            })
        })?;
        merged.extend(in_memory);
        Ok(merged)
    }

    fn record_gap(&mut self, first: Option<&Item>) {
        let end = first.map(|item| &item.key).or(self.range.end.as_ref());
        if let (Some((start, gaps)), Some(end)) = (self.gap_start.take(), end)
            && self.removed[GAP_TOMBSTONES_MIN - 1] < *end
        {
            let (end, at) = (end.clone(), self.at);
            gaps.record(KeyGap { start, end, at });
        }
    }
}

impl Table {
    /// Reads a key at the given or latest revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`], [`StoreError::Ahead`] or a failure of the database.
    pub fn get(&self, key: &[u8], at: Option<Revision>) -> Result<Option<Item>, StoreError> {
        self.start_get(key, at)?.finish(key)
    }

    /// Reads up to `limit` items in key order at the given or latest revision.
    ///
    /// # Errors
    /// See [`Table::get`].
    pub fn range(
        &self,
        range: &KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> Result<Page, StoreError> {
        let read = self.start_range(range, at, KeyOrder::Ascending, PageLimits::items(limit))?;
        read.finish()
    }

    pub(crate) fn start_get(
        &self,
        key: &[u8],
        at: Option<Revision>,
    ) -> Result<KeyRead, StoreError> {
        let at = at.unwrap_or(self.revision());
        self.check(at)?;
        let latest = self.entries.get(key);
        Ok(match latest.and_then(|it| self.version_at(it, at)) {
            Some(version) => KeyRead::Done(version.into_item(key)),
            None if !is_disk_key(key) => KeyRead::Done(None),
            None => (self.disk_at(at)?).map_or(KeyRead::Done(None), KeyRead::OnDisk),
        })
    }

    pub(crate) fn start_range(
        &self,
        range: &KeyRange,
        at: Option<Revision>,
        order: KeyOrder,
        limits: PageLimits,
    ) -> Result<RangeRead, StoreError> {
        let at = at.unwrap_or(self.revision());
        self.check(at)?;
        let mut read = RangeRead {
            items: Vec::new(),
            removed: Vec::new(),
            disk: None,
            range: range.clone(),
            order,
            limits,
            at,
            gap_start: None,
        };
        if self.disk.is_some() && range.may_hold_disk_keys() {
            read.disk = self.disk_at(at)?;
            if let Some(start) = self.gaps.skip(self, &range.start, at) {
                read.range.start = start;
            }
        }
        let end = range.end.as_deref();
        if end.is_some_and(|end| *end <= *read.range.start) {
            read.disk = None;
            return Ok(read);
        }
        let start = Bound::Included(read.range.start.as_bytes());
        let bounds = (start, end.map_or(Bound::Unbounded, Bound::Excluded));
        let entries = self.entries.range::<[u8], _>(bounds);
        match order {
            KeyOrder::Ascending => read.collect(self, entries),
            KeyOrder::Descending => read.collect(self, entries.rev()),
        }
        if order == KeyOrder::Ascending && read.removed.len() >= GAP_TOMBSTONES_MIN {
            read.gap_start = Some((range.start.clone(), Arc::clone(&self.gaps)));
        }
        Ok(read)
    }

    /// The database for a read at `at`. After a restart, it can be newer than that revision.
    fn disk_at(&self, at: Revision) -> Result<Option<Arc<dyn DiskView>>, StoreError> {
        match self.disk_revision() {
            Some(oldest) if oldest > self.revision() => Err(StoreError::Unavailable {
                why: format!("this server has not caught up with revision {oldest} yet"),
                advice: "try again".to_owned(),
            }),
            Some(oldest) if oldest > at => Err(StoreError::Compacted {
                requested: at,
                oldest,
            }),
            _ => Ok(self.disk.clone()),
        }
    }
}
