//! Configuration of the Raft store.

use std::path::PathBuf;
use std::sync::Arc;

use prism_store::HistoryLimits;

use crate::{Dial, DiskLimits, StoreDamage};

/// Settings for opening a Raft store.
#[derive(Clone, Debug)]
pub struct Config {
    /// The store's directory, created if missing. Only one process may use it at a time.
    pub dir: PathBuf,
    /// This server's replica number. It is fixed when the store is created.
    pub server: u64,
    /// Whether an empty directory starts a new cluster. Otherwise the store stays empty until a
    /// cluster adds it. Ignored for an existing store.
    pub bootstrap: bool,
    /// Connects to other servers. Without it, the store is single-node.
    pub dial: Option<Arc<dyn Dial>>,
    /// How much history is available to reads and watches.
    pub window: HistoryLimits,
    /// Limits on the memory that disk keys use.
    pub disk_limits: DiskLimits,
    /// Called when the running store finds its database damaged, and can read it no more. By
    /// default, this exits the process.
    pub on_damage: fn(&StoreDamage),
    /// The store takes a snapshot and purges the log once the log exceeds both this many bytes and
    /// twice the size of the last snapshot.
    pub log_bytes: u64,
    /// The log rotates to a new segment once the current one exceeds this many bytes.
    pub segment_bytes: u64,
    /// The leader's lease. When it expires, a follower waits another 60 to 100% of it and starts an election.
    pub election_timeout_ms: u64,
}

impl Config {
    /// The defaults, for a store in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            server: 1,
            election_timeout_ms: 500,
            bootstrap: true,
            dial: None,
            window: HistoryLimits::default(),
            disk_limits: DiskLimits::default(),
            on_damage: |damage| damage.exit(),
            log_bytes: 64 * 1024 * 1024,
            segment_bytes: 16 * 1024 * 1024,
        }
    }

    /// Scales the store down to flushes of `flush_bytes`, so that a short test gets a database and snapshots.
    pub fn scale_down(&mut self, flush_bytes: usize) {
        self.disk_limits.flush_bytes = flush_bytes;
        self.window.bytes = self.window.bytes.min(flush_bytes.saturating_mul(16));
        self.log_bytes = self.log_bytes.min((flush_bytes as u64).saturating_mul(16));
        self.segment_bytes = self.segment_bytes.min(self.log_bytes / 4);
    }

    /// Caps the sizes for a small disk: a segment at 1/16 of the disk and the log at 1/4.
    pub(crate) fn fit_to_disk(mut self) -> Self {
        let existing = self.dir.ancestors().find(|dir| dir.exists());
        let Some(disk) = existing.and_then(|dir| rustix::fs::statvfs(dir).ok()) else {
            return self;
        };
        let total = disk.f_blocks.saturating_mul(disk.f_frsize);
        self.segment_bytes = self.segment_bytes.min(total / 16);
        self.log_bytes = self.log_bytes.min(total / 4);
        self
    }
}
