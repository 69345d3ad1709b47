//! Stops a server once an authenticated peer reports that it was removed, while offline or by a recovery.
//! Otherwise several removed servers could form a quorum and elect their own leader.

use std::sync::Arc;
use std::time::Duration;

use prism_cluster::ClusterListener;
use prism_control::{ControlError, Seat, Seats};
use prism_raft::RaftStore;
use tokio_util::sync::CancellationToken;

use crate::servers;
use crate::way::Way;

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
fn silent(store: &RaftStore, seat: &Seat, way: &Way) -> Vec<String> {
    match seat {
        Seat::Nowhere => servers::others(store, way.told().iter()),
        Seat::There(_) => Vec::new(),
        Seat::Here(_) => {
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
    seats: Seats,
    way: Way,
    stop: CancellationToken,
) -> ControlError {
    loop {
        tokio::select! {
            () = tokio::time::sleep(ASK) => {}
            () = stop.cancelled() => std::future::pending().await,
        }
        let Some(listener) = way.listener() else {
            continue;
        };
        let ask = silent(&store, &seats.now(), &way);
        if let Err(why) = crate::way::introduce(&listener, ask).await {
            return ControlError::TakenOut(why);
        }
    }
}
