//! Failures of a database. The first one is final, and is reported to the database's owner.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use prism_store::StoreError;

use crate::DatabaseOwner;

/// Why a database cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DatabaseFault {
    /// The file is missing, unreadable or corrupt, or is not the expected one.
    #[error("{} is damaged: {why}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The finding.
        why: String,
    },
    /// The file cannot be opened, written or synced. Its committed content may be intact.
    #[error("cannot write {}: {source}", path.display())]
    Unwritable {
        /// The file.
        path: PathBuf,
        /// The system error.
        source: Arc<io::Error>,
    },
    /// The store has stopped, or has replaced the database.
    #[error("its database was closed")]
    Closed,
}

impl From<DatabaseFault> for StoreError {
    fn from(fault: DatabaseFault) -> Self {
        Self::Stopped(fault.to_string())
    }
}

/// The health of one database, shared by its file, its writer and its views.
#[derive(Debug)]
pub(crate) struct DatabaseHealth {
    pub path: PathBuf,
    pub owner: Arc<dyn DatabaseOwner>,
    fault: OnceLock<DatabaseFault>,
    /// Set while a table reads from the database and no fault has been reported. Before that, a
    /// fault is only returned to the caller that opens or fills the database.
    is_in_use: AtomicBool,
}

impl DatabaseHealth {
    pub fn new(path: PathBuf, owner: Arc<dyn DatabaseOwner>) -> Arc<Self> {
        Arc::new(Self {
            path,
            owner,
            fault: OnceLock::new(),
            is_in_use: AtomicBool::new(false),
        })
    }

    pub fn set_in_use(&self, is_in_use: bool) {
        self.is_in_use.store(is_in_use, Ordering::Relaxed);
    }

    pub fn check(&self) -> Result<(), DatabaseFault> {
        self.fault.get().cloned().map_or(Ok(()), Err)
    }

    /// Records a fault, and returns the first one.
    pub fn fail(&self, fault: DatabaseFault) -> DatabaseFault {
        self.fault.get_or_init(|| fault).clone()
    }

    pub fn damaged(&self, why: impl Into<String>) -> DatabaseFault {
        let (path, why) = (self.path.clone(), why.into());
        self.fail(DatabaseFault::Damaged { path, why })
    }

    pub fn unwritable(&self, error: io::Error) -> DatabaseFault {
        let (path, source) = (self.path.clone(), Arc::new(error));
        self.fail(DatabaseFault::Unwritable { path, source })
    }

    /// Runs an operation of redb, which may panic on content that it does not expect.
    pub fn guard<T>(
        &self,
        operation: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, DatabaseFault> {
        let fault = match self.fault.get() {
            Some(fault) => fault.clone(),
            None => match catch_unwind(AssertUnwindSafe(operation)) {
                Ok(Ok(output)) => return Ok(output),
                Ok(Err(redb::Error::DatabaseClosed)) => DatabaseFault::Closed,
                // The file has recorded the cause of an I/O error already.
                Ok(Err(error)) => self.damaged(error.to_string()),
                Err(_) => self.damaged("the database library panicked on its content"),
            },
        };
        if !matches!(fault, DatabaseFault::Closed) && self.is_in_use.swap(false, Ordering::Relaxed)
        {
            self.owner.on_fault(&fault);
        }
        Err(fault)
    }
}
