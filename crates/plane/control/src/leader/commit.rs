//! Runs and commits one round. The state stays locked until the commit is durable, so readers
//! never see changes that could be lost.

use std::sync::atomic::Ordering;
use std::time::Instant;

use prism_store::{Batch, StoreError};
use prism_telemetry::{catalog, global};
use prism_types::{Reason, Rejection};

use super::host::DaemonHost;
use crate::handle::Request;
use crate::{ControlError, Leader};

impl Leader {
    /// Runs one round, and removes the requests that it answered from the front of `batch`.
    pub(super) async fn round(&mut self, batch: &mut Vec<Request>) -> Result<(), ControlError> {
        let shared = &self.control.shared;
        let now = shared.clock.now();
        let mut state = shared.state.write().await;
        let mut host = DaemonHost::new(&self.control, self.server_id);
        let round = self
            .runner
            .run(&mut state, &mut host, batch.as_slice(), now);
        let taken = round.answers.len();
        if !round.changes.is_empty() {
            let committed = self.commit(round.batch(state.data_format())).await;
            if let Err(why) = &committed {
                // Set before unlocking the state, which now contains uncommitted changes.
                shared.over.store(true, Ordering::SeqCst);
                if let Some(refusal) = undone(why) {
                    for request in batch.drain(..taken) {
                        // A caller that is gone does not change what was decided.
                        let _gone = request.answer.send(Err(refusal.clone()));
                    }
                }
            }
            committed?;
            self.control.record_activity(&state, &round.changes);
            self.control.wake_agent_waiters(&state, &round.changes);
            self.control
                .change_services(|p| p.after_commit(&state, &round.changes, &round.actions));
        }
        drop(state);
        host.publish();
        self.control.announce(round, batch.drain(..taken)).await;
        Ok(())
    }

    async fn commit(&self, write: Batch) -> Result<(), ControlError> {
        let numbers = &self.control.shared.numbers;
        numbers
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
        numbers.commit_us.fetch_add(us, Ordering::Relaxed);
        numbers.rounds.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// The answer to a round's requests if the store guarantees that it wrote nothing.
fn undone(why: &ControlError) -> Option<Rejection> {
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
