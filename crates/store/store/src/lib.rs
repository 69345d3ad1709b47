//! The interface of the versioned key-value store: fenced atomic commits, historical reads, watches
//! and leadership. Backends implement [`Store`] and must pass the suite in `prism-store-kit`.
//! [`SharedTable`] provides their in-memory state, over a [`DiskView`] of the keys that have left
//! memory.

mod data;
mod disk_keys;
mod entry;
mod error;
mod flush;
mod gaps;
mod pin;
mod store;
mod table;
mod view;
mod watch;

pub use data::{Batch, Change, Commit, Item, Key, KeyRange, Page, Revision, Value};
pub use disk_keys::{
    DISK_PREFIXES, DatabaseStamp, DiskView, DiskVisitor, DiskWrite, KeyOrder, is_disk_key,
};
pub use error::StoreError;
pub use flush::PendingFlush;
pub use pin::SnapshotPin;
pub use store::{BoxFuture, Leadership, Status, Store, Watch, Watcher};
pub use table::{HistoryLimits, Table, TableRejection};
pub use watch::SharedTable;

/// Maximum size of a batch's keys and values in bytes. It fits the largest request (64 MiB with
/// files as text) plus the rest of one leader round.
pub const MAX_BATCH_BYTES: usize = 160 * 1024 * 1024;
/// Maximum key length in bytes.
pub const MAX_KEY_BYTES: usize = 4096;
