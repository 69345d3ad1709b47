//! The preview of a recovery from one surviving server.

use std::path::PathBuf;
use std::time::SystemTime;

use prism_types::Name;

/// A server that the recovery removes from the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedServer {
    /// The server's ID in the Raft configuration.
    pub number: u64,
    /// The server's name, if the state has it.
    pub name: Option<Name>,
    /// The server's last known address.
    pub address: String,
    /// Whether the server is a voter.
    pub voter: bool,
}

/// A summary of the cluster data that survives on one server.
#[derive(Clone, Debug)]
pub struct RecoverySurvey {
    /// The data directory.
    pub data_dir: PathBuf,
    /// The cluster's ID.
    pub cluster: String,
    /// The server's name.
    pub name: Name,
    /// The server's ID in the Raft configuration.
    pub number: u64,
    /// Whether the server is a voter. A non-voter may be far behind.
    pub voter: bool,
    /// The index of the last log entry.
    pub last_index: u64,
    /// The Raft term of that entry.
    pub term: u64,
    /// The index of the last entry known to be committed.
    pub committed: u64,
    /// When the log was last written, by this machine's clock.
    pub written: Option<SystemTime>,
    /// The total number of jobs.
    pub jobs: usize,
    /// The number of active jobs.
    pub active_jobs: usize,
    /// The number of active sandboxes.
    pub sandboxes: usize,
    /// The other servers.
    pub others: Vec<DroppedServer>,
}
