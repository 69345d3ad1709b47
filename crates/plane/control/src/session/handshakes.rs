//! Lets only the handshake of a node's newest connection proceed.
//!
//! A handshake compares the cluster state with the worker's greeting. If an older one ran after a
//! newer session had started work, it would report that work as lost, and a second copy would start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use prism_types::{NodeId, Reason, Rejection};
use tokio_util::sync::CancellationToken;

/// The newest handshake of each node that has greeted this leader.
#[derive(Default)]
pub(crate) struct HandshakeTable(Mutex<BTreeMap<NodeId, NewestHandshake>>);

#[derive(Clone)]
struct NewestHandshake {
    /// When its connection was accepted. Greetings can arrive in another order.
    accepted: Instant,
    /// Cancelled when a newer connection greets.
    superseded: CancellationToken,
    /// Held by the node's running handshake, so that its proposals are queued before those of the next.
    running: Arc<tokio::sync::Mutex<()>>,
}

impl HandshakeTable {
    /// Ends the node's earlier handshake, and then runs this one until it finishes or is superseded.
    pub(super) async fn run_newest<T>(
        &self,
        node: NodeId,
        accepted: Instant,
        handshake: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<T, Rejection> {
        let outdated = || Rejection::retryable(Reason::Lost, "the worker has a newer connection");
        let newest = self.supersede(node, accepted).ok_or_else(outdated)?;
        let run = async {
            let _running = newest.running.lock().await;
            handshake.await
        };
        tokio::select! {
            biased;
            () = newest.superseded.cancelled() => Err(outdated()),
            result = run => result,
        }
    }

    /// Returns `None` if a newer connection has already greeted.
    fn supersede(&self, node: NodeId, accepted: Instant) -> Option<NewestHandshake> {
        let mut nodes = self.0.lock();
        let newest = nodes.entry(node).or_insert_with(|| NewestHandshake {
            accepted,
            superseded: CancellationToken::new(),
            running: Arc::default(),
        });
        if accepted < newest.accepted {
            return None;
        }
        newest.accepted = accepted;
        std::mem::take(&mut newest.superseded).cancel();
        Some(newest.clone())
    }
}
