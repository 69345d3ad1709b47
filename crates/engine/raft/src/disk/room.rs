//! Retries operations while the disk is full and reports that condition to callers. Never used for
//! syncs, which are unsafe to retry.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How soon the disk is tried again.
const AGAIN: Duration = Duration::from_millis(200);

/// Whether there is room.
#[derive(Debug, Default)]
pub struct DiskSpace {
    full: AtomicBool,
    closing: AtomicBool,
}

impl DiskSpace {
    /// Whether something waits for room now.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// From now on nothing waits any more.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Takes a step that begins anew each time, as often as the disk is full.
    pub fn wait<T>(&self, path: &Path, mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            let done = step();
            let full = done.as_ref().err().is_some_and(|e| {
                matches!(e.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
            });
            if !full || self.closing.load(Ordering::Relaxed) {
                if self.full.swap(false, Ordering::Relaxed) {
                    tracing::info!(file = %path.display(), "disk space is available again");
                }
                return done;
            }
            if !self.full.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    file = %path.display(),
                    "the disk is full: the store is waiting for free space; no data is lost and running work continues"
                );
            }
            std::thread::sleep(AGAIN);
        }
    }
}
