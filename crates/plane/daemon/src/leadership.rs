//! Runs the control plane while this server is the leader, and otherwise publishes the leader's address.

use prism_control::{Control, ControlError, Leader, LeaderState};
use prism_store::StoreError;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::store_backend::{ElectionState, ElectionWatch, StoreBackend};

/// Whether another server leads now, or what keeps the state is away or full, so that it is no failure to lead no more.
pub(crate) fn lost(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::NotLeader { .. }
            | StoreError::Fenced { .. }
            | StoreError::Unanswered(_)
            | StoreError::Unavailable { .. }
            | StoreError::Full { .. }
    )
}

/// Leads whenever it is this server's turn, until it is told to stop. `first` is a leadership that was taken already.
///
/// # Errors
/// When it had to stop; every answer that was given is durable.
pub(crate) async fn lead(
    store_backend: StoreBackend,
    first: Option<(Control, Leader)>,
    seat: watch::Sender<LeaderState>,
    server_id: prism_types::NodeId,
    node_lease: prism_types::Millis,
    stop: CancellationToken,
) -> Result<(), ControlError> {
    let mut turns = store_backend.turns();
    let mut taken = first;
    loop {
        let (control, leader) = match taken.take() {
            Some(taken) => taken,
            None => match turn(&store_backend, &mut turns, &seat, &stop).await? {
                Some(taken) => taken,
                None => return Ok(()),
            },
        };
        let mut leader = leader.with_node_lease(node_lease).with_server_id(server_id);
        // Requests must not see the data format from before the first round.
        let mut ended = leader.initialise().await;
        if ended.is_ok() {
            seat.send_replace(LeaderState::Here(control));
            ended = leader.run(stop.clone()).await;
        }
        if let Err(why) = &ended {
            // Before it is seen that nobody leads: whoever asks is told why.
            store_backend.lost(why);
        }
        seat.send_replace(LeaderState::Nowhere);
        match ended {
            Ok(()) => return Ok(()),
            // What it has decided on was replaced by a backup: it begins anew with that.
            Err(ControlError::Replaced) if !stop.is_cancelled() => {}
            Err(ControlError::Store(why)) if lost(&why) && !stop.is_cancelled() => {
                tracing::warn!(%why, "this server is no longer the leader");
            }
            Err(why) => return Err(why),
        }
    }
}

/// Waits for this server's turn, and tells meanwhile who leads; `None` when it is told to stop.
async fn turn(
    store_backend: &StoreBackend,
    turns: &mut ElectionWatch,
    seat: &watch::Sender<LeaderState>,
    stop: &CancellationToken,
) -> Result<Option<(Control, Leader)>, ControlError> {
    let mut last_refusal = String::new();
    loop {
        let told = match turns.look() {
            ElectionState::Mine => {
                // Whoever led before does not any more.
                seat.send_if_modified(|was| {
                    let other = matches!(was, LeaderState::There(_));
                    if other {
                        *was = LeaderState::Nowhere;
                    }
                    other
                });
                let opened = tokio::select! {
                    opened = store_backend.take() => opened,
                    () = stop.cancelled() => return Ok(None),
                };
                let why = match opened {
                    Ok(taken) => {
                        tracing::info!(
                            term = store_backend.store().status().fence.0,
                            "this server is now the leader"
                        );
                        return Ok(Some(taken));
                    }
                    Err(ControlError::Store(why)) if lost(&why) => ControlError::Store(why),
                    Err(why) => return Err(why),
                };
                let refusal = why.to_string();
                if refusal != last_refusal {
                    tracing::info!(
                        why = refusal,
                        "this server cannot become the leader yet; will retry"
                    );
                    last_refusal = refusal;
                }
                tokio::select! {
                    () = tokio::time::sleep(store_backend.lost(&why)) => {}
                    () = stop.cancelled() => return Ok(None),
                }
                continue;
            }
            ElectionState::Other(address) => LeaderState::There(address),
            ElectionState::Nobody => LeaderState::Nowhere,
        };
        seat.send_if_modified(|was| {
            let same = match (&*was, &told) {
                (LeaderState::There(was), LeaderState::There(now)) => was == now,
                (LeaderState::Nowhere, LeaderState::Nowhere) => true,
                _ => false,
            };
            *was = told;
            !same
        });
        tokio::select! {
            more = turns.changed() => if !more { return Ok(None) },
            () = stop.cancelled() => return Ok(None),
        }
    }
}
