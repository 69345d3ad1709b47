//! Separates the leader's state from the store's cold records.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::ColdSource;

use crate::Leader;

/// The source of a cluster that has no cold records.
pub(crate) fn empty_source() -> Arc<dyn ColdSource> {
    Arc::new(BTreeMap::<String, Vec<u8>>::new())
}

impl Leader {
    /// Prepares the leader of an empty cluster for a restore, after which it must stop. Its pin would
    /// keep every restored value in memory, and its readers must not see a partial restore.
    pub(crate) async fn detach_cold(&mut self) {
        let shared = &self.control.shared;
        let mut committed = shared.state.write(&*shared.store).await;
        committed.attach_cold(empty_source());
        self.working.attach_cold(empty_source());
        self.cold_source.0.unpin();
    }
}
