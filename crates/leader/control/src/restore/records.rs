//! Builds the records of a restore on a blocking thread, where a panic cannot take down the leader.
//! The thread never commits, so nothing is written once the leader has stopped.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::{
    BackupSource, ColdCommitter, ColdSource, KeyValue, Origin, RestoredRecords, State,
};
use prism_types::{Rejection, TimeMs};
use tokio::sync::{mpsc, oneshot};

use super::staging::{StagedRestore, check_size};
use super::{RestoreFailure, RestoreWarnings, internal_error};
use crate::handle::stopped_in_flight;

/// Cold keys to commit, and the receiver of the store's view afterwards.
type ColdBatch = (Vec<KeyValue>, oneshot::Sender<Arc<dyn ColdSource>>);

/// The arguments of [`prism_state::restore`].
pub(super) struct RestoreInputs {
    pub backup: State,
    pub events: BTreeMap<Vec<u8>, Vec<u8>>,
    pub target: State,
    pub source: BackupSource,
    pub origin: Option<Origin>,
    pub now: TimeMs,
    pub warnings: RestoreWarnings,
}

impl RestoreInputs {
    /// Returns the records and the warnings. `staged` has the backup's cold keys, if there are any.
    pub(super) async fn build(
        self,
        staged: Option<&StagedRestore>,
    ) -> Result<(RestoredRecords, Vec<String>), RestoreFailure> {
        let cold = staged.map(StagedRestore::cold_keys).transpose()?;
        let (sender, mut batches) = mpsc::channel::<ColdBatch>(1);
        let built = prism_spawn::blocking(move || self.decide(cold, sender));
        while let Some(staged) = staged
            && let Some((writes, reply_to)) = batches.recv().await
        {
            staged.write(writes).await?;
            // The thread's result reports why it has stopped waiting.
            let _ = reply_to.send(staged.cold_keys()?);
        }
        Ok(built.await.unwrap_or_else(|_| Err(internal_error()))?)
    }

    fn decide(
        mut self,
        cold: Option<Arc<dyn ColdSource>>,
        batches: mpsc::Sender<ColdBatch>,
    ) -> Result<(RestoredRecords, Vec<String>), Rejection> {
        let committer = cold.map(|source| {
            self.backup.attach_cold(Arc::clone(&source));
            cold_committer(source, batches)
        });
        let warnings = (self.warnings)(&self.backup);
        let records = prism_state::restore(
            self.backup,
            self.events,
            &self.target,
            &self.source,
            self.origin.as_ref(),
            self.now,
            committer,
        )?;
        check_size(&records)?;
        Ok((records, warnings))
    }
}

fn cold_committer(
    mut stored: Arc<dyn ColdSource>,
    batches: mpsc::Sender<ColdBatch>,
) -> ColdCommitter {
    Box::new(move |mut writes| {
        // An agent that warms and cools again rewrites its index keys with the values they have.
        writes.retain(|(key, value)| {
            let old = str::from_utf8(key).ok().map(|key| stored.get(key));
            !matches!(old, Some(Ok(old)) if old == *value)
        });
        let (reply_to, committed) = oneshot::channel();
        let sent = batches.blocking_send((writes, reply_to));
        sent.map_err(|_| stopped_in_flight())?;
        stored = committed.blocking_recv().map_err(|_| stopped_in_flight())?;
        Ok(Arc::clone(&stored))
    })
}
