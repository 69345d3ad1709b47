//! Keeps a table's disk keys in a redb database, for any backend of the store.
//!
//! Commits apply to the table in memory and never wait for the database. [`TieredTable`] flushes
//! disk keys in the background, in one transaction for many commits. The backend's own log must be
//! able to repeat everything after the database's revision.

mod checked_file;
mod database;
mod fault;
mod home;
mod loader;
mod tiered;
mod view;

pub use fault::DatabaseFault;
pub use home::{DatabaseHome, DatabaseOwner, DiskLimits};
pub use loader::{LoadedTable, TableLoader};
pub use tiered::{RetiredDatabase, TieredTable};
