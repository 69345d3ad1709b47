//! Restores a backup into an empty cluster atomically, between two leader rounds. It commits a
//! marker, then the bulk data in batches, then the remaining state together with the marker's
//! removal. A new leader that finds the marker deletes the partial data.

mod records;
mod staging;

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prism_state::{BackupSource, Origin, State};
use prism_state_file::BackupHeader;
use prism_store::BoxFuture;
use prism_types::{Reason, Rejection};
use tokio::sync::oneshot;

use crate::handle::{already_stopped, stopped_in_flight};
use crate::leader::Leader;
use crate::leader::detach::empty_source;
use crate::{Control, ControlError};
use records::RestoreInputs;
use staging::StagedRestore;

pub use staging::ITEM_BYTES_MAX;
pub(crate) use staging::clean_up_interrupted;

/// Computes [`RestoreOutcome::warnings`] from the backup's state, once its cold records are readable.
pub type RestoreWarnings = Box<dyn FnOnce(&State) -> Vec<String> + Send>;

/// A seekable backup, which a restore reads more than once.
pub trait SeekableBackup: Read + Seek + Send {}

impl<T: Read + Seek + Send> SeekableBackup for T {}

/// The summary of a completed restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOutcome {
    /// The backup's header.
    pub header: BackupHeader,
    /// The number of jobs restored.
    pub jobs: u32,
    /// The number of tasks that were on nodes and will be retried.
    pub retried: u32,
    /// The number of sandboxes that were running and are now finished.
    pub ended: u32,
    /// The number of events restored.
    pub events: u32,
    /// Data that the backup refers to but does not contain, and other risks.
    pub warnings: Vec<String>,
}

/// A restore queued for the leader loop.
pub(crate) struct RestoreRequest {
    backup: VerifiedBackup,
    origin: Option<Origin>,
    _suspension: Box<dyn Send>,
    reply_to: oneshot::Sender<Result<RestoreOutcome, Rejection>>,
}

/// A backup that has been read and validated in full.
pub struct VerifiedBackup {
    /// The file, from which results, job files and cold records are read again.
    pub source: Box<dyn SeekableBackup>,
    /// The file's header.
    pub header: BackupHeader,
    /// The decoded state, without its cold records.
    pub state: State,
    /// Whether the file has cold records.
    pub has_cold: bool,
    /// The encoded events by key.
    pub events: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The warnings to report.
    pub warnings: RestoreWarnings,
}

prism_types::opaque_debug!(VerifiedBackup);

/// The rejection of a backup that cannot be restored.
pub fn invalid(why: impl std::fmt::Display) -> Rejection {
    Rejection::new(
        Reason::Invalid,
        format!("the backup cannot be used: {why}; nothing was changed"),
    )
}

/// The rejection after a panic while a backup was loaded.
pub fn internal_error() -> Rejection {
    let why = "loading the state in the backup caused an internal error; nothing was changed";
    Rejection::new(Reason::Internal, why)
}

impl Control {
    /// Restores a backup into this cluster, which must be empty. This handle then stops working,
    /// because the leader restarts with the restored state.
    ///
    /// `suspension` keeps the backup's blobs from being collected. The leader holds it, because a
    /// restore continues after its caller has stopped waiting.
    ///
    /// # Errors
    /// Fails without changes if the backup is too large or the cluster is not empty. If this server
    /// stops midway, the cluster ends up either empty or fully restored.
    pub fn restore(
        &self,
        backup: VerifiedBackup,
        origin: Option<Origin>,
        suspension: Box<dyn Send>,
    ) -> BoxFuture<'_, Result<RestoreOutcome, Rejection>> {
        Box::pin(async move {
            let (reply_to, result) = oneshot::channel();
            let request = RestoreRequest {
                backup,
                origin,
                _suspension: suspension,
                reply_to,
            };
            let sent = self.shared.restores.send(request).await;
            sent.map_err(|_| already_stopped())?;
            result.await.unwrap_or_else(|_| Err(stopped_in_flight()))
        })
    }
}

impl Leader {
    /// Performs a restore and replies. If it is rejected before its first write, the leader
    /// continues. Otherwise the leader stops, and the next one removes an incomplete restore.
    pub(crate) async fn restore(&mut self, request: RestoreRequest) -> Result<(), ControlError> {
        let mut has_written = false;
        let result = self.install(request.backup, request.origin, &mut has_written);
        let (reply, next) = match result.await {
            Ok(outcome) => (Ok(outcome), ControlError::Replaced),
            Err(RestoreFailure::Refused(why)) => (Err(why), ControlError::Replaced),
            Err(RestoreFailure::Store(why)) => (Err(stopped_in_flight()), why),
        };
        if has_written {
            // Whatever the result, the in-memory state no longer matches the store.
            self.control.shared.stopped.store(true, Ordering::SeqCst);
        }
        // The caller may have stopped waiting.
        let _ = request.reply_to.send(reply);
        if has_written { Err(next) } else { Ok(()) }
    }

    async fn install(
        &mut self,
        backup: VerifiedBackup,
        origin: Option<Origin>,
        has_written: &mut bool,
    ) -> Result<RestoreOutcome, RestoreFailure> {
        let target = self.control.read(|own| {
            prism_state::is_restorable(own)?;
            Ok::<_, Rejection>(own.clone())
        });
        let mut target = target.await?;
        target.attach_cold(empty_source());
        let header = backup.header;
        let inputs = RestoreInputs {
            now: self.control.now().max(backup.state.latest_time()),
            backup: backup.state,
            events: backup.events,
            target,
            source: BackupSource {
                cluster: header.cluster.chars().take(100).collect(),
                revision: header.revision,
            },
            origin,
            warnings: backup.warnings,
        };
        // Cold records are read from the store, so they are written before the state is checked.
        let ((records, warnings), staged) = if backup.has_cold {
            let staged = self.stage(backup.source, has_written).await?;
            (inputs.build(Some(&staged)).await?, staged)
        } else {
            let built = inputs.build(None).await?;
            (built, self.stage(backup.source, has_written).await?)
        };
        let outcome = RestoreOutcome {
            header,
            jobs: records.jobs,
            retried: records.retried,
            ended: records.ended,
            events: records.events,
            warnings,
        };
        staged.finish(records).await?;
        Ok(outcome)
    }

    async fn stage(
        &mut self,
        source: Box<dyn SeekableBackup>,
        has_written: &mut bool,
    ) -> Result<StagedRestore, RestoreFailure> {
        *has_written = true;
        self.detach_cold().await;
        let store = Arc::clone(&self.control.shared.store);
        StagedRestore::begin(store, self.leadership.fence, source).await
    }
}

/// Why a restore did not complete.
enum RestoreFailure {
    Refused(Rejection),
    Store(ControlError),
}

impl From<Rejection> for RestoreFailure {
    fn from(why: Rejection) -> Self {
        Self::Refused(why)
    }
}

impl From<ControlError> for RestoreFailure {
    fn from(why: ControlError) -> Self {
        Self::Store(why)
    }
}
