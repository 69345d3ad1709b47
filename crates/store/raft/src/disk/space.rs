//! Retries operations while the disk is full and reports that condition to callers. Never used for
//! syncs, which are unsafe to retry.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Delay between attempts while the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Tracks whether the disk is full.
#[derive(Debug, Default)]
pub struct DiskSpace {
    full: AtomicBool,
    closing: AtomicBool,
}

impl DiskSpace {
    /// Whether an operation is currently waiting for free space.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Makes current and future operations fail instead of waiting.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Whether the store is closing.
    pub(crate) fn is_closed(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    /// Runs an idempotent operation, retrying while the disk is full.
    pub fn retry_while_full<T>(
        &self,
        path: &Path,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            let result = operation();
            let full = result.as_ref().err().is_some_and(|e| {
                matches!(e.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
            });
            if !full || self.closing.load(Ordering::Relaxed) {
                if self.full.swap(false, Ordering::Relaxed) {
                    tracing::info!(file = %path.display(), "disk space is available again");
                }
                return result;
            }
            if !self.full.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    file = %path.display(),
                    "the disk is full: the store is waiting for free space; no data is lost and running work continues"
                );
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}
