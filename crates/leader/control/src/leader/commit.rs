//! Runs and commits one round. Readers get its changes only once they are durable.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use prism_store::{Batch, StoreError};
use prism_telemetry::{catalog, global};
use prism_types::{Reason, Rejection};

use super::host::DaemonHost;
use crate::cold_source::PinnedSource;
use crate::handle::Request;
use crate::{ControlError, Leader};

impl Leader {
    /// Runs one round, and removes the requests that it answered from the front of `batch`.
    pub(super) async fn round(&mut self, batch: &mut Vec<Request>) -> Result<(), ControlError> {
        let shared = &self.control.shared;
        let now = shared.clock.now();
        let round_guard = shared.state.begin_round(&*shared.store).await;
        let mut host = DaemonHost::new(&self.control, self.server_id);
        let round = self
            .runner
            .run(&mut self.working, &mut host, batch.as_slice(), now);
        let (handled, mut committed_source) = (round.answers.len(), None);
        self.check_cold_reads().await?;
        if !round.changes.is_empty() {
            let committed = self.commit(round.batch(self.working.data_format())).await;
            if let Err(why) = &committed {
                // Set before readers resume, because the store may have applied the changes.
                shared.stopped.store(true, Ordering::SeqCst);
                if let Some(rejection) = not_applied(why) {
                    for request in batch.drain(..handled) {
                        // The caller may have stopped waiting.
                        let _ = request.reply_to.send(Err(rejection.clone()));
                    }
                }
            }
            committed_source = Some(committed?);
        }
        let mut state = shared.state.write(&*shared.store).await;
        state.set_time(now);
        state.release_cold();
        if let Some(source) = committed_source {
            state.apply(&round.changes);
            state.attach_cold(source.clone());
            self.working.attach_cold(source.clone());
            self.cold_source.replace(source);
            shared.model_calls.after_commit(&state, &round.changes);
            self.control.record_activity(&state, &round.changes);
            self.control.wake_agent_waiters(&state, &round.changes);
            self.control
                .change_services(|p| p.after_commit(&state, &round.changes, &round.actions));
        }
        drop(state);
        drop(round_guard);
        host.publish();
        self.control.announce(round, batch.drain(..handled)).await;
        Ok(())
    }

    /// Stops the leader after a failed read of a cold record, which a decision may have taken for absent.
    async fn check_cold_reads(&self) -> Result<(), ControlError> {
        let Some(fault) = self.working.cold_fault() else {
            return Ok(());
        };
        let shared = &self.control.shared;
        shared.stopped.store(true, Ordering::SeqCst);
        // A deposed leader's reads fail once its store has installed a snapshot.
        let confirmed = shared.store.confirm(self.leadership.fence).await;
        Err(confirmed.map_or_else(ControlError::Store, |()| ControlError::Corrupt(fault)))
    }

    /// Makes a round durable, and returns the store's view of the cold records after it.
    async fn commit(&self, write: Batch) -> Result<Arc<PinnedSource>, ControlError> {
        let counters = &self.control.shared.counters;
        counters
            .bytes
            .fetch_add(write.bytes() as u64, Ordering::Relaxed);
        let start = Instant::now();
        let store = &self.control.shared.store;
        store
            .commit(self.leadership.fence, write)
            .await
            .map_err(ControlError::Store)?;
        global().observe(&catalog::COMMIT_DURATION, [], start.elapsed());
        let us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        counters.commit_us.fetch_add(us, Ordering::Relaxed);
        counters.rounds.fetch_add(1, Ordering::Relaxed);
        let pin = store.snapshot().map_err(ControlError::Store)?;
        Ok(PinnedSource::new(store, pin))
    }
}

/// The rejection for a round's requests, if the store guarantees that it wrote nothing.
fn not_applied(why: &ControlError) -> Option<Rejection> {
    let ControlError::Store(error) = why else {
        return None;
    };
    let reason = match error {
        StoreError::Full { .. } => Reason::Pressure,
        StoreError::Unavailable { .. } => Reason::NotLeader,
        _ => return None,
    };
    let message = format!("{error}; running work continues");
    Some(Rejection::retryable(reason, message))
}
