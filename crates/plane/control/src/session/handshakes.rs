//! Lets only a node's newest handshake proceed.
//!
//! A handshake compares the cluster state with the worker's greeting. If an older one continued after
//! a newer session had started work, it would report that work as lost, and a second copy would start.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prism_types::{NodeId, Reason, Rejection};
use tokio_util::sync::CancellationToken;

/// The nodes that have a handshake in progress.
#[derive(Default)]
pub(crate) struct HandshakeTable(Mutex<BTreeMap<NodeId, NodeHandshakes>>);

#[derive(Clone, Default)]
struct NodeHandshakes {
    /// Cancelled when the node greets again.
    superseded: CancellationToken,
    /// Held by the running handshake, so that its proposals are queued before those of the next.
    running: Arc<tokio::sync::Mutex<()>>,
}

/// One handshake's share of its node's entry. The last share removes the entry.
struct HandshakeGuard<'a> {
    table: &'a HandshakeTable,
    node: NodeId,
    shared: NodeHandshakes,
}

impl HandshakeTable {
    /// Ends the node's earlier handshake, and then runs this one until it finishes or is superseded.
    pub(super) async fn run_newest<T>(
        &self,
        node: NodeId,
        handshake: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<T, Rejection> {
        let guard = self.supersede(node);
        let run = async {
            let _running = guard.shared.running.lock().await;
            handshake.await
        };
        tokio::select! {
            biased;
            () = guard.shared.superseded.cancelled() => Err(Rejection::retryable(
                Reason::Lost,
                "the worker connected again during the session handshake",
            )),
            result = run => result,
        }
    }

    fn supersede(&self, node: NodeId) -> HandshakeGuard<'_> {
        let mut nodes = self.0.lock();
        let shared = nodes.entry(node).or_default();
        std::mem::take(&mut shared.superseded).cancel();
        HandshakeGuard {
            table: self,
            node,
            shared: shared.clone(),
        }
    }
}

impl Drop for HandshakeGuard<'_> {
    fn drop(&mut self) {
        let mut nodes = self.table.0.lock();
        // The other reference is the table's.
        if Arc::strong_count(&self.shared.running) == 2 {
            nodes.remove(&self.node);
        }
    }
}
