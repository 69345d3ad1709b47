//! The directory, limits and owner of a store's databases.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use prism_failpoints::point;
use prism_store::DatabaseStamp;

use crate::DatabaseFault;

const FILE_PREFIX: &str = "records-";
const FILE_SUFFIX: &str = ".db";

/// Limits on the memory that disk keys use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLimits {
    /// A flush starts once it would free this many bytes. A smaller store never gets a database.
    pub flush_bytes: usize,
    /// Commits slow down while this many bytes wait for a flush.
    pub backlog_bytes: usize,
    /// Size of the database's cache in bytes. It includes the pages that a flush has changed.
    pub cache_bytes: usize,
}

impl Default for DiskLimits {
    fn default() -> Self {
        Self {
            flush_bytes: 8 << 20,
            backlog_bytes: 32 << 20,
            cache_bytes: 32 << 20,
        }
    }
}

/// The backend that a database belongs to. Its methods may block, and run on any thread.
pub trait DatabaseOwner: Send + Sync + Debug {
    /// Receives the first fault of a database that is in use. All later reads of it fail.
    fn on_fault(&self, fault: &DatabaseFault);

    /// Waits until all applied commits are durable in the backend's log, so that the database is
    /// never ahead of it. Returns false to cancel the flush.
    fn wait_for_log(&self) -> bool {
        true
    }

    /// Handles a write that found the disk full. `retry` repeats the write.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    fn wait_for_space(
        &self,
        _path: &Path,
        retry: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        retry()
    }
}

/// The place where a store keeps its databases.
#[derive(Clone, Debug)]
pub struct DatabaseHome {
    /// The directory. It must exist by the first flush.
    pub dir: PathBuf,
    /// The limits.
    pub limits: DiskLimits,
    /// The backend.
    pub owner: Arc<dyn DatabaseOwner>,
}

impl DatabaseHome {
    /// The file of a database.
    pub fn path(&self, id: u64) -> PathBuf {
        self.dir
            .join(format!("{FILE_PREFIX}{id:016x}{FILE_SUFFIX}"))
    }

    /// The files of all databases in the directory.
    pub fn databases(&self) -> Vec<PathBuf> {
        let is_database = |name: &str| name.starts_with(FILE_PREFIX) && name.ends_with(FILE_SUFFIX);
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let found = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_database));
        found.map(|entry| entry.path()).collect()
    }

    /// Removes all databases except `keep`. Call this before the table is in use.
    ///
    /// # Errors
    /// [`DatabaseFault::Unwritable`].
    pub fn remove_databases(&self, keep: Option<DatabaseStamp>) -> Result<(), DatabaseFault> {
        self.remove_listed(self.databases(), keep)
    }

    /// Like [`DatabaseHome::remove_databases`], for the files of an earlier listing.
    ///
    /// # Errors
    /// [`DatabaseFault::Unwritable`].
    pub fn remove_listed(
        &self,
        files: Vec<PathBuf>,
        keep: Option<DatabaseStamp>,
    ) -> Result<(), DatabaseFault> {
        let keep = keep.map(|stamp| self.path(stamp.id));
        for path in files {
            if Some(&path) != keep.as_ref()
                && let Err(error) = remove_file(&path)
            {
                let source = Arc::new(error);
                return Err(DatabaseFault::Unwritable { path, source });
            }
        }
        Ok(())
    }
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    point!("database.before_remove").and_then(|()| fs::remove_file(path))
}
