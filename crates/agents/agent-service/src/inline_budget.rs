//! Bounds the large results that the leader holds inline.

use std::sync::atomic::{AtomicU64, Ordering};

use prism_agents::limits::{INLINE_RESULTS_KEPT, INLINE_RESULTS_MAX};
use tokio::sync::Notify;

/// Estimates the size of those results, because a read of the state would wait for the commit in
/// progress. The archive loop corrects the estimate in each round.
#[derive(Debug, Default)]
pub struct InlineBudget {
    bytes: AtomicU64,
    pressure: Notify,
}

impl InlineBudget {
    /// Counts a result, unless it must go into a blob because packing has fallen behind.
    pub fn admit(&self, size: usize) -> bool {
        let before = self.bytes.fetch_add(size as u64, Ordering::Relaxed);
        let total = before + size as u64;
        if total > INLINE_RESULTS_KEPT {
            self.pressure.notify_one();
        }
        total <= INLINE_RESULTS_MAX
    }

    /// Replaces the estimate with the size in the committed state.
    pub fn correct(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// Waits until results should be packed without a delay.
    pub(crate) async fn pressure(&self) {
        self.pressure.notified().await;
    }
}
