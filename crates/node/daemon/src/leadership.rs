//! Runs the control plane while this server is the leader, and otherwise publishes the leader's address.

use std::path::PathBuf;

use prism_control::{Control, ControlError, Leader, LeaderState};
use prism_store::StoreError;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::store_backend::{ElectionState, ElectionWatch, StoreBackend};

/// Whether the error is a non-fatal loss of leadership: another server leads, or the store is unavailable or full.
pub(crate) fn is_leadership_loss(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::NotLeader { .. }
            | StoreError::Fenced { .. }
            | StoreError::Unanswered(_)
            | StoreError::Unavailable { .. }
            | StoreError::Full { .. }
    )
}

/// Runs the leader loop whenever this server is elected, until `stop` is cancelled. `first` is a
/// leadership that was already acquired.
///
/// # Errors
/// Returns the fatal error that forced a stop. Every acknowledged change is durable.
pub(crate) async fn lead(
    store_backend: StoreBackend,
    first: Option<(Control, Leader)>,
    leader_tx: watch::Sender<LeaderState>,
    server_id: prism_types::NodeId,
    (timeouts, weights, spool): (crate::ClusterTimeouts, crate::ScoreWeights, PathBuf),
    stop: CancellationToken,
) -> Result<(), ControlError> {
    let mut elections = store_backend.elections();
    let mut acquired = first;
    loop {
        let (control, leader) = match acquired.take() {
            Some(acquired) => acquired,
            None => match wait_elected(&store_backend, &mut elections, &leader_tx, &stop).await? {
                Some(acquired) => acquired,
                None => return Ok(()),
            },
        };
        let mut leader = leader
            .with_node_lease(timeouts.node_lease)
            .with_cool_after(timeouts.cool_after)
            .with_score_weights(weights)
            .with_spool(spool.clone())
            .with_server_id(server_id);
        // Requests must not see the data format from before the first round.
        let mut result = leader.initialise().await;
        if result.is_ok() {
            leader_tx.send_replace(LeaderState::Local(control));
            result = leader.run(stop.clone()).await;
        }
        if let Err(why) = &result {
            // Record the cause before publishing that there is no leader, so that rejected requests can report it.
            store_backend.record_leadership_loss(why);
        }
        leader_tx.send_replace(LeaderState::Unknown);
        match result {
            Ok(()) => return Ok(()),
            // A backup was restored, so restart with the new state.
            Err(ControlError::Replaced) if !stop.is_cancelled() => {}
            Err(ControlError::Store(why)) if is_leadership_loss(&why) && !stop.is_cancelled() => {
                tracing::warn!(%why, "this server is no longer the leader");
            }
            Err(why) => return Err(why),
        }
    }
}

/// Waits until this server is elected, publishing the current leader meanwhile. Returns `None` on shutdown.
async fn wait_elected(
    store_backend: &StoreBackend,
    elections: &mut ElectionWatch,
    leader_tx: &watch::Sender<LeaderState>,
    stop: &CancellationToken,
) -> Result<Option<(Control, Leader)>, ControlError> {
    let mut last_error = String::new();
    loop {
        let observed = match elections.observe() {
            ElectionState::Elected => {
                // Clear the previous leader's address.
                leader_tx.send_if_modified(|previous| {
                    let other = matches!(previous, LeaderState::Remote(_));
                    if other {
                        *previous = LeaderState::Unknown;
                    }
                    other
                });
                let opened = tokio::select! {
                    opened = store_backend.acquire_leadership() => opened,
                    () = stop.cancelled() => return Ok(None),
                };
                let cause = match opened {
                    Ok(acquired) => {
                        tracing::info!(
                            term = store_backend.store().status().fence.0,
                            "this server is now the leader"
                        );
                        return Ok(Some(acquired));
                    }
                    Err(ControlError::Store(cause)) if is_leadership_loss(&cause) => cause,
                    Err(why) => return Err(why),
                };
                // The advice in `ControlError::Store` is for a store that has failed for good.
                let (message, why) = (cause.to_string(), ControlError::Store(cause));
                if message != last_error {
                    tracing::info!(
                        why = message,
                        "this server cannot become the leader yet; will retry"
                    );
                    last_error = message;
                }
                tokio::select! {
                    () = tokio::time::sleep(store_backend.record_leadership_loss(&why)) => {}
                    () = stop.cancelled() => return Ok(None),
                }
                continue;
            }
            ElectionState::Other(address) => LeaderState::Remote(address),
            ElectionState::Unknown => LeaderState::Unknown,
        };
        leader_tx.send_if_modified(|previous| {
            let same = match (&*previous, &observed) {
                (LeaderState::Remote(previous), LeaderState::Remote(now)) => previous == now,
                (LeaderState::Unknown, LeaderState::Unknown) => true,
                _ => false,
            };
            *previous = observed;
            !same
        });
        tokio::select! {
            more = elections.changed() => if !more { return Ok(None) },
            () = stop.cancelled() => return Ok(None),
        }
    }
}
