//! Dials other servers for the store and the API. Initialized late, because both are created before the
//! cluster listener.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prism_background::ConditionSet;
use prism_gateway::{GatewayDeps, ServerDialer, StreamAcceptor};
use prism_membership::{ClusterListener, LeaderHint, MemberError, ServerDirectory};
use prism_protocol::{DirectTarget, NodeStream, StreamTicket};
use prism_raft::{Dial, PeerStream, RaftStatus};
use prism_store::BoxFuture;
use prism_types::ConditionKind;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use crate::error::NodeError;
use crate::store_backend::StoreBackend;

/// How long to wait for the remaining servers once one has responded.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects to other servers through the cluster listener, once that exists.
#[derive(Clone, Debug)]
pub(crate) struct PeerDialer(
    Arc<OnceLock<Arc<ClusterListener>>>,
    /// The Raft status, which has the servers' current addresses.
    Arc<OnceLock<watch::Receiver<RaftStatus>>>,
    /// The most recently configured server addresses.
    Arc<[String]>,
);

impl StreamAcceptor for PeerDialer {
    fn receive(&self) -> Option<(DirectTarget, NodeStream)> {
        self.0.get()?.expect_stream()
    }

    fn send(&self, items: NodeStream, lifetime: Duration) -> Option<(StreamTicket, AbortHandle)> {
        let (_, tickets) = self.0.get()?.stream_endpoint();
        tickets.offer_for(items, lifetime)
    }
}

impl PeerDialer {
    pub(crate) fn new(configured: &[String]) -> Self {
        Self(Arc::default(), Arc::default(), configured.into())
    }

    pub(crate) fn configured(&self) -> &[String] {
        &self.2
    }

    /// Builds the gateway's dependencies.
    pub(crate) fn deps(
        &self,
        leader_watch: &prism_control::LeaderWatch,
        store: &StoreBackend,
    ) -> GatewayDeps {
        GatewayDeps {
            leader_watch: leader_watch.clone(),
            store: store.store(),
            dialer: Some(self.api_dialer()),
            streams: Some(Arc::new(self.clone())),
        }
    }

    /// Attaches the cluster listener, which enables dialing.
    ///
    /// # Errors
    /// Fails if this server is already running at another address, because the two processes would
    /// displace each other.
    pub(crate) async fn open_unless_copy(
        &self,
        listener: &Arc<ClusterListener>,
        store: &StoreBackend,
    ) -> Result<(), NodeError> {
        if let Some(address) = listener
            .find_duplicate(store.other_addresses(self.configured().iter()))
            .await
        {
            return Err(already_running(&address));
        }
        // This is called once, at startup.
        let _ = self.0.set(listener.clone());
        Ok(())
    }

    /// Dials servers at their addresses in the current Raft configuration from now on. A
    /// replication task retains its original address even after the server moves.
    pub(crate) fn track_raft_status(&self, raft_status: watch::Receiver<RaftStatus>) {
        // This is called once, at startup.
        let _ = self.1.set(raft_status);
    }

    /// A server's address in the current Raft configuration.
    fn current_address(&self, number: u64) -> Option<String> {
        let raft_status = self.1.get()?.borrow();
        let server = raft_status.servers.iter().find(|s| s.number == number)?;
        (!server.address.is_empty()).then(|| server.address.clone())
    }

    pub(crate) fn listener(&self) -> Option<Arc<ClusterListener>> {
        self.0.get().cloned()
    }

    fn require_listener(&self) -> io::Result<Arc<ClusterListener>> {
        let none = || io::Error::other("this server cannot connect to other servers yet");
        self.listener().ok_or_else(none)
    }

    /// Returns a dialer for forwarding API requests.
    fn api_dialer(&self) -> ServerDialer {
        let peer_dialer = self.clone();
        Arc::new(move |address| {
            let peer_dialer = peer_dialer.clone();
            Box::pin(async move {
                let dialled = peer_dialer.require_listener()?.dial_api(&address).await;
                let stream = dialled.map_err(io::Error::other)?.stream;
                Ok(Box::new(stream) as Box<dyn prism_gateway::ServerStream>)
            })
        })
    }
}

/// The error for a server that is already running at `address`.
pub(crate) fn already_running(address: &str) -> NodeError {
    NodeError::ForeignDirectory(format!(
        "this server is already running at {address} from a copy of this data directory; to move it here, stop that process first"
    ))
}

/// Announces this server to `servers` and queries them for the leader. Runs concurrently, because a
/// dead address takes seconds to time out.
fn query_all(
    listener: &Arc<ClusterListener>,
    servers: Vec<String>,
) -> JoinSet<(String, Result<ServerDirectory, MemberError>)> {
    let query = |server: String| {
        let listener = listener.clone();
        async move {
            let response = listener.announce_to(&server, None).await;
            (server, response)
        }
    };
    servers.into_iter().map(query).collect()
}

/// Finds the leader through `servers` and reports this server's address to it. Returns the leader's
/// address on success.
///
/// # Errors
/// Returns a message for the user if this server was removed from the cluster.
pub(crate) async fn announce_to_leader(
    listener: &Arc<ClusterListener>,
    servers: Vec<String>,
) -> Result<Option<String>, String> {
    // Only logs each change: no leader would accept a report from this server.
    static UNTRUSTED: ConditionSet = ConditionSet::new();
    let mut queries = query_all(listener, servers);
    let mut timeout = None;
    while let Ok(Some(Ok((server, response)))) =
        tokio::time::timeout(timeout.unwrap_or(Duration::MAX), queries.join_next()).await
    {
        let key = ConditionKind::RootCertificate.of(&server);
        if response.is_ok() {
            UNTRUSTED.clear(&key);
        }
        match response.map(|response| response.leads) {
            Ok(LeaderHint::Me) => return Ok(Some(server)),
            Ok(LeaderHint::Other(leader)) => {
                if listener
                    .announce_to(&leader, None)
                    .await
                    .is_ok_and(|response| response.leads == LeaderHint::Me)
                {
                    return Ok(Some(leader));
                }
            }
            Ok(LeaderHint::Nobody) => timeout = Some(STRAGGLER_TIMEOUT),
            Err(MemberError::Blocked { address }) => {
                return Err(crate::removed_server::removal_message(
                    listener,
                    &address.to_string(),
                ));
            }
            Err(why @ MemberError::NotTrusted { .. }) => {
                UNTRUSTED.raise(key.warning(format!("cannot ask an untrusted server for the leader: {why}; if the root CA was rotated while this server was offline, run prismctl peer rm on another server and rejoin with a new data directory")));
            }
            Err(why) => {
                tracing::debug!(%server, %why, "cannot get the leader's address from a server")
            }
        }
    }
    Ok(None)
}

impl Dial for PeerDialer {
    fn dial(
        &self,
        server: u64,
        address: &str,
    ) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        let address = self
            .current_address(server)
            .unwrap_or_else(|| address.to_owned());
        let peer_dialer = self.clone();
        Box::pin(async move {
            let listener = peer_dialer.require_listener()?;
            // Try the observed address first, because committing a server's new address may need
            // that server's own vote.
            let moved = listener
                .observed_address(server)
                .filter(|observed| *observed != address);
            let mut dialled = listener.dial_raft(moved.as_ref().unwrap_or(&address)).await;
            let is_other = |found: &prism_membership::DialedSession| {
                listener
                    .server(server)
                    .is_some_and(|id| id != found.peer.subject.id)
            };
            if dialled.as_ref().map_or(true, is_other) && moved.is_some() {
                dialled = listener.dial_raft(&address).await;
            }
            let stream = listener.revocable(dialled.map_err(io::Error::other)?);
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        })
    }
}
