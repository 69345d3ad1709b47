//! Disk keys: the keys that leave a table's memory once no readable revision needs an older value.

use std::fmt::Debug;
use std::ops::ControlFlow;

use crate::entry::TableEntry;
use crate::{Item, Key, KeyRange, Revision, StoreError};

/// The prefixes of the disk keys, in order. Data directories depend on this list.
pub const DISK_PREFIXES: [&str; 4] = ["blobs/", "cold/", "events/", "results/"];

/// Whether a key may leave memory.
pub fn is_disk_key(key: &[u8]) -> bool {
    (DISK_PREFIXES.iter()).any(|prefix| key.starts_with(prefix.as_bytes()))
}

impl KeyRange {
    /// The ranges of the disk keys, in order.
    pub fn on_disk() -> Vec<Self> {
        DISK_PREFIXES.map(Self::prefix).into()
    }

    /// The ranges of all other keys, in order.
    pub fn resident() -> Vec<Self> {
        let mut ranges = Vec::new();
        let mut start = Key::default();
        for on_disk in Self::on_disk() {
            let end = Some(on_disk.start);
            ranges.push(Self { start, end });
            start = on_disk.end.unwrap_or_default();
        }
        ranges.push(Self { start, end: None });
        ranges
    }

    pub(crate) fn may_hold_disk_keys(&self) -> bool {
        DISK_PREFIXES.iter().map(|it| it.as_bytes()).any(|prefix| {
            let starts_in_time = *self.start < *prefix || self.start.starts_with(prefix);
            starts_in_time && self.end.as_ref().is_none_or(|end| **end > *prefix)
        })
    }
}

/// The end of a range at which a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    /// From the first key.
    Ascending,
    /// From the last key.
    Descending,
}

/// Receives a key, its value and the revision that set it.
pub type DiskVisitor<'a> = dyn FnMut(&[u8], &[u8], Revision) -> ControlFlow<()> + 'a;

/// All disk keys as they were at one revision. A view never changes.
pub trait DiskView: Send + Sync + Debug {
    /// Identifies the view's database and revision.
    fn stamp(&self) -> DatabaseStamp;

    /// Number of keys.
    fn keys(&self) -> usize;

    /// Reads a key.
    ///
    /// # Errors
    /// Fails if the database is damaged or closed.
    fn get(&self, key: &[u8]) -> Result<Option<Item>, StoreError>;

    /// Visits the keys of a range that is not empty, until `visit` breaks.
    ///
    /// # Errors
    /// See [`DiskView::get`].
    fn scan(
        &self,
        range: &KeyRange,
        order: KeyOrder,
        visit: &mut DiskVisitor<'_>,
    ) -> Result<(), StoreError>;
}

/// A database and the revision that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DatabaseStamp {
    /// A random number that identifies the database and never changes.
    pub id: u64,
    /// The revision.
    pub revision: Revision,
}

/// The new version of a disk key.
#[derive(Clone, Debug)]
pub struct DiskWrite(pub(crate) TableEntry);

impl DiskWrite {
    /// The key.
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// The value, or `None` if the key was removed.
    pub fn value(&self) -> Option<&[u8]> {
        self.0.value()
    }

    /// The revision that set or removed the key.
    pub fn revision(&self) -> Revision {
        Revision(self.0.revision())
    }
}
