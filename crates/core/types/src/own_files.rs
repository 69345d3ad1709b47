//! The files that an instance has written outside its volumes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The suffixes of a SQLite database's file names. A volume for one file keeps all of them.
pub const DATABASE_SUFFIXES: [&str; 4] = ["", "-wal", "-shm", "-journal"];

/// The format of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants are product names")]
pub enum DatabaseKind {
    Sqlite,
    DuckDb,
    Bolt,
    Lmdb,
    Redis,
    H2,
    Postgres,
    MySql,
    MongoDb,
    LevelDb,
    /// A directory that was too large or too deep to search, and so may hold any of the others.
    Unsearched,
}

impl DatabaseKind {
    /// The name for messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sqlite => "SQLite",
            Self::DuckDb => "DuckDB",
            Self::Bolt => "bbolt",
            Self::Lmdb => "LMDB",
            Self::Redis => "Redis",
            Self::H2 => "H2",
            Self::Postgres => "PostgreSQL",
            Self::MySql => "MySQL",
            Self::MongoDb => "MongoDB",
            Self::LevelDb => "LevelDB or RocksDB",
            Self::Unsearched => "possible",
        }
    }

    /// Whether the database is a directory rather than a file.
    pub const fn is_directory(self) -> bool {
        matches!(
            self,
            Self::Postgres | Self::MySql | Self::MongoDb | Self::LevelDb | Self::Unsearched
        )
    }

    /// Whether all writes follow a symbolic link at the database's path. Other formats replace the
    /// link by a rename, or keep their log beside it.
    pub const fn works_through_link(self) -> bool {
        matches!(self, Self::Sqlite | Self::Bolt)
    }
}

/// A database that an instance has created or modified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnDatabase {
    /// Its format.
    pub kind: DatabaseKind,
    /// Its absolute path in the instance.
    pub path: String,
    /// The directory that holds it, unless that has other files of the image.
    pub directory: Option<String>,
}

/// A number of files, with the paths of the first few.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSample {
    /// The number of files.
    pub count: usize,
    /// Up to [`Self::EXAMPLES_MAX`] paths.
    pub examples: Vec<String>,
}

impl FileSample {
    /// The most paths that a message names.
    pub const EXAMPLES_MAX: usize = 3;

    /// Counts a file.
    pub fn add(&mut self, path: &str) {
        self.count += 1;
        if self.examples.len() < Self::EXAMPLES_MAX {
            self.examples.push(path.to_owned());
        }
    }
}

/// What an instance has written outside its volumes, without temporary files and caches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnFiles {
    /// The databases, sorted by path.
    pub databases: Vec<OwnDatabase>,
    /// The other files, by the requested path that contains them, or else under the empty string.
    pub others: BTreeMap<String, FileSample>,
    /// Whether the search stopped at its limit.
    pub is_partial: bool,
    /// Whether the instance could still write when the search began.
    pub may_change: bool,
}
