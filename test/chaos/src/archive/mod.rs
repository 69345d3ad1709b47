//! A small volume with known contents, which shows whether backups restore and whether damaged ones are marked.

mod contents;
mod damage;
mod load;
mod trial;

pub use contents::{FileContents, files_of, version_of};
pub(crate) use damage::damage_repository;
pub(crate) use load::{ArchiveLoad, KnownBackup, VOLUME};
pub use trial::{BackupViolation, RestoreOutcome, RestoreTrial};
