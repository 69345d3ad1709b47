//! Errors from opening the Raft store.

use std::io;
use std::path::{Path, PathBuf};

use prism_store_disk::DatabaseFault;

/// Why the store could not be opened. The attempt changed nothing on disk, except that a torn write
/// may have been truncated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A file cannot be read or written.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The system error.
        source: io::Error,
    },
    /// A file is corrupt.
    #[error(
        "{} is damaged at offset {offset}: {why}; the store was not opened; restore \
         the directory from a backup, or remove it to start empty",
        path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte offset of the corruption.
        offset: u64,
        /// A description of the corruption.
        why: String,
    },
    /// The database of disk keys is missing, corrupt or not the one that the snapshot names.
    #[error(
        "{} is damaged: {why}; the store was not opened; restore the cluster from a backup",
        path.display()
    )]
    Database {
        /// The file.
        path: PathBuf,
        /// The finding.
        why: String,
    },
    /// The directory was written by a newer version.
    #[error(
        "{} has format {found}, but this version reads up to {known}; use the version that wrote it",
        path.display()
    )]
    Newer {
        /// The file with the newer format.
        path: PathBuf,
        /// The stored format version.
        found: u64,
        /// The newest supported format version.
        known: u64,
    },
    /// Another process has the store open.
    #[error("{} is in use by process {holder}; stop that process, or use another directory", dir.display())]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// The PID in the lock file.
        holder: String,
    },
    /// The store belongs to another server.
    #[error("{} belongs to server {found}, but this is server {asked}; correct the configuration", dir.display())]
    WrongServer {
        /// The directory.
        dir: PathBuf,
        /// The server that created the store.
        found: u64,
        /// The configured server.
        asked: u64,
    },
    /// Consensus did not start.
    #[error("consensus did not start on {}: {why}", dir.display())]
    Consensus {
        /// The directory.
        dir: PathBuf,
        /// The error from Raft.
        why: String,
    },
}

impl From<DatabaseFault> for OpenError {
    fn from(fault: DatabaseFault) -> Self {
        match fault {
            DatabaseFault::Damaged { path, why } => Self::Database { path, why },
            DatabaseFault::Unwritable { path, source } => {
                Self::io("write", &path)(io::Error::new(source.kind(), source))
            }
            DatabaseFault::Closed => {
                Self::io("use", Path::new("the database"))(io::Error::other(fault))
            }
        }
    }
}

impl OpenError {
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { what, path, source }
    }

    pub(crate) fn corrupt(path: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self::Corrupt {
            path: path.to_owned(),
            offset,
            why: why.into(),
        }
    }
}
