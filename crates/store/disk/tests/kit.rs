//! A directory for databases, with an owner that records their faults.

use std::sync::Arc;

use parking_lot::Mutex;
use prism_store::{Batch, HistoryLimits, Revision, Table};
use prism_store_disk::{DatabaseFault, DatabaseHome, DatabaseOwner, DiskLimits, TieredTable};
use prism_types::Fence;

/// A history of no revisions: every commit can be flushed at once.
pub const NO_HISTORY: HistoryLimits = HistoryLimits {
    revisions: 0,
    bytes: 0,
};
pub const FENCE: Fence = Fence(1);

#[derive(Debug, Default)]
pub struct RecordingOwner {
    pub faults: Mutex<Vec<DatabaseFault>>,
    /// A flush waits while a test holds this lock.
    pub log: Mutex<()>,
}

impl DatabaseOwner for RecordingOwner {
    fn on_fault(&self, fault: &DatabaseFault) {
        self.faults.lock().push(fault.clone());
    }

    fn wait_for_log(&self) -> bool {
        drop(self.log.lock());
        true
    }
}

pub struct TestHome {
    pub home: DatabaseHome,
    pub owner: Arc<RecordingOwner>,
    _dir: tempfile::TempDir,
}

impl TestHome {
    pub fn new(flush_bytes: usize) -> Self {
        let (dir, owner) = (
            tempfile::tempdir().unwrap(),
            Arc::<RecordingOwner>::default(),
        );
        let home = DatabaseHome {
            dir: dir.path().to_owned(),
            limits: DiskLimits {
                flush_bytes,
                backlog_bytes: flush_bytes * 4,
                cache_bytes: 64 << 10,
            },
            owner: owner.clone(),
        };
        Self {
            home,
            owner,
            _dir: dir,
        }
    }

    pub fn empty_table(&self, window: HistoryLimits) -> Arc<TieredTable> {
        let table = Table::restored(window, Revision(0), FENCE);
        TieredTable::new(self.home.clone(), table.into())
    }
}

pub fn commit(tiered: &TieredTable, batch: &Batch) -> Revision {
    let applied = tiered.table().update(|table| table.apply(FENCE, batch));
    applied.unwrap()
}

pub fn cold_key(n: usize) -> String {
    format!("cold/{n:05}")
}

/// Sets these keys to values of `length` bytes.
pub fn puts(keys: std::ops::Range<usize>, length: usize) -> Batch {
    keys.fold(Batch::new(), |batch, n| {
        batch.put(cold_key(n), vec![n as u8; length])
    })
}
