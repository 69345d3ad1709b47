//! Dials other servers for the store and the API. Initialized late, because both are created before the
//! cluster listener.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prism_cluster::{ClusterListener, LeaderHint, MemberError, ServerDirectory};
use prism_gateway::{GatewayDeps, ServerDialer};
use prism_raft::{Dial, PeerStream, RaftStatus};
use prism_store::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::error::NodeError;
use crate::store_backend::StoreBackend;

/// How long the others are waited for once a server has answered.
const STRAGGLERS: Duration = Duration::from_secs(2);

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct PeerDialer(
    Arc<OnceLock<Arc<ClusterListener>>>,
    /// Where the servers are now.
    Arc<OnceLock<watch::Receiver<RaftStatus>>>,
    /// Servers that it was told of last.
    Arc<[String]>,
);

impl PeerDialer {
    pub(crate) fn new(told: &[String]) -> Self {
        Self(Arc::default(), Arc::default(), told.into())
    }

    pub(crate) fn told(&self) -> &[String] {
        &self.2
    }

    /// What the gateway stands on.
    pub(crate) fn deps(
        &self,
        seats: &prism_control::LeaderWatch,
        store: &StoreBackend,
    ) -> GatewayDeps {
        GatewayDeps {
            seats: seats.clone(),
            store: store.store(),
            reach: Some(self.reach()),
        }
    }

    /// From now on there is one.
    ///
    /// # Errors
    /// When this server runs at another address already: the two would push each other out.
    pub(crate) async fn open_unless_copy(
        &self,
        listener: &Arc<ClusterListener>,
        store: &StoreBackend,
    ) -> Result<(), NodeError> {
        if let Some(address) = listener.copy_at(store.others(self.told().iter())).await {
            return Err(runs_at(&address));
        }
        // Opened once, at the start.
        let _twice = self.0.set(listener.clone());
        Ok(())
    }

    /// From now on servers are dialled where the configuration has them: whoever replicates to one that has moved still has the address
    /// that it had at first.
    pub(crate) fn follow(&self, standing: watch::Receiver<RaftStatus>) {
        // Once, at the start.
        let _twice = self.1.set(standing);
    }

    /// Where a server is now, as the configuration says.
    fn now(&self, number: u64) -> Option<String> {
        let standing = self.1.get()?.borrow();
        let server = standing.servers.iter().find(|s| s.number == number)?;
        (!server.address.is_empty()).then(|| server.address.clone())
    }

    pub(crate) fn listener(&self) -> Option<Arc<ClusterListener>> {
        self.0.get().cloned()
    }

    fn there(&self) -> io::Result<Arc<ClusterListener>> {
        let none = || io::Error::other("this server cannot connect to other servers yet");
        self.listener().ok_or_else(none)
    }

    /// For requests to the API.
    fn reach(&self) -> ServerDialer {
        let peer_dialer = self.clone();
        Arc::new(move |address| {
            let peer_dialer = peer_dialer.clone();
            Box::pin(async move {
                let dialled = peer_dialer.there()?.dial_api(&address).await;
                let stream = dialled.map_err(io::Error::other)?.stream;
                Ok(Box::new(stream) as Box<dyn prism_gateway::ServerStream>)
            })
        })
    }
}

/// That this server runs elsewhere already.
pub(crate) fn runs_at(address: &str) -> NodeError {
    NodeError::Foreign(format!(
        "this server is already running at {address} from a copy of this data directory; to move it here, stop that process first"
    ))
}

/// Tells these servers where this one is and asks who leads, all at once: an address that is gone takes seconds to say nothing.
fn ask_all(
    listener: &Arc<ClusterListener>,
    servers: Vec<String>,
) -> JoinSet<(String, Result<ServerDirectory, MemberError>)> {
    let ask = |server: String| {
        let listener = listener.clone();
        async move {
            let said = listener.introduce(&server, None).await;
            (server, said)
        }
    };
    servers.into_iter().map(ask).collect()
}

/// Tells the leader where this server is, by way of these servers. Answers where the leader is, if it was told.
///
/// # Errors
/// What to say when the cluster goes on without this server.
pub(crate) async fn introduce(
    listener: &Arc<ClusterListener>,
    servers: Vec<String>,
) -> Result<Option<String>, String> {
    let mut asked = ask_all(listener, servers);
    let mut patience = None;
    while let Ok(Some(Ok((server, said)))) =
        tokio::time::timeout(patience.unwrap_or(Duration::MAX), asked.join_next()).await
    {
        match said.map(|said| said.leads) {
            Ok(LeaderHint::Me) => return Ok(Some(server)),
            Ok(LeaderHint::Other(leader)) => {
                if listener
                    .introduce(&leader, None)
                    .await
                    .is_ok_and(|said| said.leads == LeaderHint::Me)
                {
                    return Ok(Some(leader));
                }
            }
            Ok(LeaderHint::Nobody) => patience = Some(STRAGGLERS),
            Err(MemberError::KeptOut { address }) => {
                return Err(crate::removed_server::told(listener, &address.to_string()));
            }
            Err(why @ MemberError::NotTrusted { .. }) => {
                tracing::warn!(%why, "cannot ask an untrusted server for the leader; if the root CA was rotated while this server was offline, run prismctl peer rm on another server and rejoin with an empty data directory")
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
        let address = self.now(server).unwrap_or_else(|| address.to_owned());
        let peer_dialer = self.clone();
        Box::pin(async move {
            let listener = peer_dialer.there()?;
            // A server that has moved may be the one without whose vote no configuration says so.
            let moved = listener.moved(server).filter(|said| *said != address);
            let mut dialled = listener.dial_raft(moved.as_ref().unwrap_or(&address)).await;
            let is_other = |found: &prism_cluster::DialedSession| {
                listener
                    .server(server)
                    .is_some_and(|id| id != found.peer.holder.id)
            };
            if dialled.as_ref().map_or(true, is_other) && moved.is_some() {
                dialled = listener.dial_raft(&address).await;
            }
            let stream = listener.judged(dialled.map_err(io::Error::other)?);
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        })
    }
}
