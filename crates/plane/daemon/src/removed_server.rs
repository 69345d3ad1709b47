//! Stops a server once an authenticated peer reports that it was removed, while offline or by a recovery.
//! Otherwise several removed servers could form a quorum and elect their own leader.

use std::sync::Arc;
use std::time::Duration;

use prism_cluster::ClusterListener;
use prism_control::{ControlError, LeaderState, LeaderWatch};
use prism_raft::RaftStore;
use tokio_util::sync::CancellationToken;

use crate::peer_dialer::PeerDialer;
use crate::servers;

/// How often the servers that say nothing are asked.
const ASK: Duration = Duration::from_secs(1);
/// From when on one that this server leads says nothing.
const SILENT: Duration = Duration::from_secs(3);

pub(crate) fn told(listener: &ClusterListener, address: &str) -> String {
    format!(
        "this server (node {}) was removed from cluster {} and is blocked by the server at {address}; its copy of the cluster state is obsolete",
        listener.node(),
        listener.cluster()
    )
}

/// Those to be asked: all others while nobody leads, which also tells them where this server is; the silent ones while it does.
fn silent(store: &RaftStore, seat: &LeaderState, peer_dialer: &PeerDialer) -> Vec<String> {
    match seat {
        LeaderState::Nowhere => servers::others(store, peer_dialer.told().iter()),
        LeaderState::There(_) => Vec::new(),
        LeaderState::Here(_) => {
            let progress = store.progress();
            let heard = |number| {
                let of = progress.iter().find(|p| p.number == number);
                of.and_then(|p| p.heard).is_some_and(|ago| ago < SILENT)
            };
            let standing = store.standing().borrow().clone();
            let others = standing.servers.into_iter();
            let others = others.filter(|s| s.number != store.number() && !heard(s.number));
            others
                .map(|s| s.address)
                .filter(|a| !a.is_empty())
                .collect()
        }
    }
}

/// Until this server is told that the cluster goes on without it.
pub(crate) async fn watch(
    store: Arc<RaftStore>,
    seats: LeaderWatch,
    peer_dialer: PeerDialer,
    stop: CancellationToken,
) -> ControlError {
    loop {
        tokio::select! {
            () = tokio::time::sleep(ASK) => {}
            () = stop.cancelled() => std::future::pending().await,
        }
        let Some(listener) = peer_dialer.listener() else {
            continue;
        };
        let ask = silent(&store, &seats.now(), &peer_dialer);
        if let Err(why) = crate::peer_dialer::introduce(&listener, ask).await {
            return ControlError::TakenOut(why);
        }
    }
}
