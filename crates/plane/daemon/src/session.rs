//! Connects a server's own worker to the leader, in-process or over the network.

use std::sync::Arc;
use std::time::Duration;

use prism_cluster::ClusterListener;
use prism_control::{Control, LeaderState, LeaderWatch};
use prism_protocol::NodeRpc;
use prism_store::BoxFuture;
use prism_transport::{carry_greeted, greet_control};
use prism_types::NodeId;
use prism_worker::Worker;
use tokio_util::sync::CancellationToken;

use crate::node::PanicGuard;
use crate::peer_dialer::PeerDialer;

/// Between two sessions: a refused greeting must not spin.
const PAUSE: Duration = Duration::from_millis(200);
/// How often a worker that opens is said to be there.
const BEAT: Duration = Duration::from_secs(1);

type RemoteSession = for<'a> fn(
    &'a LeaderWatch,
    &'a ClusterListener,
    &'a str,
    &'a mut Worker,
    Arc<dyn NodeRpc>,
    &'a CancellationToken,
) -> BoxFuture<'a, ()>;

/// Reaches a leader on another server.
pub(crate) struct RemoteLeader {
    dialer: PeerDialer,
    /// A pointer, so that a program with only standalone nodes does not link the wire protocol.
    session: RemoteSession,
}

impl RemoteLeader {
    pub(crate) fn new(dialer: PeerDialer) -> Self {
        Self {
            dialer,
            session: |seats, listener, leader, worker, service, stop| {
                Box::pin(there(seats, listener, leader, worker, service, stop))
            },
        }
    }
}

/// Joins worker and leader, again and again until the node stops: a session may end because one end did not keep up, or because
/// another server leads.
pub(crate) async fn keep(
    mut seats: LeaderWatch,
    remote: Option<RemoteLeader>,
    mut worker: Worker,
    stop: CancellationToken,
) {
    let _vital = PanicGuard("the worker's session");
    let service = worker.service();
    while !stop.is_cancelled() {
        let seat = seats.look();
        let link = remote
            .as_ref()
            .and_then(|remote| Some((remote.dialer.listener()?, remote.session)));
        let pause = match (seat, link) {
            (LeaderState::Here(control), _) => {
                here(&seats, control, &mut worker, service.clone(), &stop).await;
                PAUSE
            }
            (LeaderState::There(leader), Some((listener, session))) => {
                session(
                    &seats,
                    &listener,
                    &leader,
                    &mut worker,
                    service.clone(),
                    &stop,
                )
                .await;
                PAUSE
            }
            _ => Duration::MAX,
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = seats.changed() => {}
            () = stop.cancelled() => {}
        }
    }
}

/// Tells the leader in this process that the worker in it is there, until that has its session. On a slow machine a worker takes longer
/// to open than its lease lasts, and what it runs would be given up and run again.
pub(crate) async fn hold_lease_until_session(seats: LeaderWatch, node: NodeId) {
    while let Some(control) = seats.here() {
        if control.readings(node).is_some() {
            return;
        }
        control.note_there(node);
        tokio::time::sleep(BEAT).await;
    }
}

/// With the leader in this process.
async fn here(
    seats: &LeaderWatch,
    control: Control,
    worker: &mut Worker,
    service: Arc<dyn NodeRpc>,
    stop: &CancellationToken,
) {
    let (control_end, worker_end) = prism_protocol::pair();
    let seats = seats.clone();
    let given_up = stop.clone();
    let other = prism_spawn::task(async move {
        tokio::select! {
            // Without a majority its last reports are never taken; they are told again at the next start.
            () = async { given_up.cancelled().await; tokio::time::sleep(BEAT * 2).await } => {}
            served = control.serve_worker(control_end, service) => if let Err(e) = served {
                tracing::error!(error = %e, "the worker's session was refused");
            },
            () = seats.over(&control) => {}
        }
    });
    worker.run(worker_end, stop.clone()).await;
    let _ended_or_panicked = other.await;
}

/// With the leader on another server.
async fn there(
    seats: &LeaderWatch,
    listener: &ClusterListener,
    leader: &str,
    worker: &mut Worker,
    service: Arc<dyn NodeRpc>,
    stop: &CancellationToken,
) {
    let dialling = async {
        let dialled = listener.dial_session(leader).await;
        let dialled = dialled.map_err(|why| why.to_string())?;
        let greeted = greet_control(dialled.stream).await;
        greeted
            .inspect(
                |_| tracing::info!(server = %dialled.peer.holder.id, "connected to the leader"),
            )
            .map_err(|why| why.to_string())
    };
    let greeted = tokio::select! {
        greeted = dialling => greeted,
        () = stop.cancelled() => return,
    };
    let greeted = match greeted {
        Ok(greeted) => greeted,
        Err(why) => return tracing::debug!(why, "no session with the leader yet"),
    };
    let (far, end) = prism_protocol::pair();
    let carried = prism_spawn::task(carry_greeted(greeted, far, service));
    let mut seats = seats.clone();
    let over = async {
        while matches!(seats.look(), LeaderState::There(now) if now == leader) {
            seats.changed().await;
        }
    };
    let mut running = std::pin::pin!(worker.run(end, stop.clone()));
    tokio::select! {
        () = &mut running => carried.abort(),
        () = over => {
            // Its end of the link closes, and with it the session.
            carried.abort();
            running.await;
        }
    }
}
