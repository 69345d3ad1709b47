//! The operations that a node needs from Raft or etcd beyond the store interface.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prism_control::{Control, ControlError, Leader, LeaderWatch};
use prism_gateway::{Peer, Peers, StoreGauge};
use prism_membership::StreamHandler;
use prism_raft::{RaftStatus, RaftStore};
use prism_store::{BoxFuture, Store};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::error::NodeError;
use crate::members::StartingServer;
use crate::on_etcd::{EtcdBackend, EtcdElection, load_marker};
use crate::peer_dialer::PeerDialer;
use crate::{NodeConfig, removed_server, servers};

/// For tests: the size of a flush in bytes, with which the history and the log shrink too.
const FLUSH_BYTES_VARIABLE: &str = "PRISM_TEST_FLUSH_BYTES";
/// Delay between attempts to acquire leadership with Raft.
const RAFT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// Delay between attempts to acquire leadership with etcd, whose outages may last longer.
const ETCD_RETRY_DELAY: Duration = Duration::from_millis(250);

/// The result of the leader election, as far as this server knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ElectionState {
    /// This server is the leader or may take leadership.
    Elected,
    /// The server at this address is the leader.
    Other(String),
    /// No leader is known.
    Unknown,
}

/// Watches the leader election.
#[derive(Debug)]
pub(crate) enum ElectionWatch {
    Raft(watch::Receiver<RaftStatus>),
    Etcd(EtcdElection),
}

impl ElectionWatch {
    /// Returns the current state and marks it as seen for [`ElectionWatch::changed`].
    pub(crate) fn observe(&mut self) -> ElectionState {
        match self {
            Self::Raft(status) => {
                let current = status.borrow_and_update();
                match current.leader_address() {
                    _ if current.leading => ElectionState::Elected,
                    Some(address) if !address.is_empty() => {
                        ElectionState::Other(address.to_owned())
                    }
                    _ => ElectionState::Unknown,
                }
            }
            Self::Etcd(elections) => elections.observe(),
        }
    }

    /// Waits until the state may have changed. Returns `false` if no further changes will come.
    pub(crate) async fn changed(&mut self) -> bool {
        match self {
            Self::Raft(status) => status.changed().await.is_ok(),
            Self::Etcd(elections) => elections.changed().await,
        }
    }
}

/// The backend that stores the cluster state.
#[derive(Clone, Debug)]
pub(crate) enum StoreBackend {
    Raft(Arc<RaftStore>),
    Etcd(Arc<EtcdBackend>),
}

/// Checks that the data directory matches the configured store backend.
///
/// # Errors
/// Fails if the directory was used with the other backend, or its backend marker is corrupt.
pub(crate) fn check_backend(data: &Path, config: &NodeConfig) -> Result<(), NodeError> {
    let path = data.display();
    let local_store = data.join("store");
    match (&config.etcd, load_marker(data)?) {
        (None, Some(marker)) => Err(NodeError::StoreMismatch(format!(
            "{path} belongs to a server that stores its state in etcd under {}, but was started without --store=etcd",
            marker.prefix
        ))),
        (Some(_), _) if local_store.exists() => Err(NodeError::StoreMismatch(format!(
            "{path} belongs to a server that stores its state locally in {}, but was started with --store=etcd",
            local_store.display()
        ))),
        _ => Ok(()),
    }
}

impl StoreBackend {
    /// Opens the configured backend.
    pub(crate) async fn open(
        config: &NodeConfig,
        starting: &mut StartingServer,
        peer_dialer: &PeerDialer,
    ) -> Result<Self, NodeError> {
        if let Some(etcd) = &config.etcd {
            let mut etcd = etcd.clone();
            etcd.lease = config.timeouts.etcd_lease().unwrap_or(etcd.lease);
            return Ok(Self::Etcd(
                EtcdBackend::open(config, &etcd, starting).await?,
            ));
        }
        Self::open_raft(config, starting.number(), starting.is_founder, peer_dialer).await
    }

    /// Opens the built-in store as Raft member `number`. With `bootstrap`, an empty store starts a new
    /// cluster.
    pub(crate) async fn open_raft(
        config: &NodeConfig,
        number: u64,
        bootstrap: bool,
        peer_dialer: &PeerDialer,
    ) -> Result<Self, NodeError> {
        let mut settings = prism_raft::Config::new(config.data_dir.join("store"));
        settings.server = number;
        if let Some(timeout) = config.timeouts.election {
            settings.election_timeout_ms = timeout.0;
        }
        settings.bootstrap = bootstrap;
        settings.on_damage = crate::store_damage::restart_or_exit;
        let flush_bytes = std::env::var(FLUSH_BYTES_VARIABLE).ok();
        if let Some(bytes) = flush_bytes.and_then(|text| text.parse::<NonZeroUsize>().ok()) {
            settings.scale_down(bytes.get());
        }
        settings.dial = Some(Arc::new(peer_dialer.clone()));
        // Opening the store locks it, so a second daemon on this data directory fails before it changes
        // anything.
        let store = prism_raft::open(settings).await.map_err(NodeError::Store)?;
        peer_dialer.track_raft_status(store.raft_status());
        Ok(Self::Raft(store))
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        match self {
            Self::Raft(store) => store.clone(),
            Self::Etcd(etcd) => etcd.store(),
        }
    }

    pub(crate) fn elections(&self) -> ElectionWatch {
        match self {
            Self::Raft(store) => ElectionWatch::Raft(store.raft_status()),
            Self::Etcd(etcd) => ElectionWatch::Etcd(etcd.elections()),
        }
    }

    /// Acquires leadership once this server is elected.
    ///
    /// # Errors
    /// Fails on store errors, including when another server has been elected since.
    pub(crate) async fn acquire_leadership(&self) -> Result<(Control, Leader), ControlError> {
        match self {
            Self::Raft(store) => prism_control::open(store.clone()).await,
            Self::Etcd(etcd) => etcd.acquire_leadership().await,
        }
    }

    /// Acquires leadership immediately if this server cannot start without it.
    pub(crate) async fn initial_leadership(&self) -> Result<Option<(Control, Leader)>, NodeError> {
        match self {
            Self::Raft(store) => {
                let status = store.raft_status().borrow().clone();
                if status.servers.len() != 1 || !status.leading {
                    return Ok(None);
                }
                self.acquire_leadership()
                    .await
                    .map(Some)
                    .map_err(NodeError::Control)
            }
            Self::Etcd(etcd) => etcd.initial_leadership().await,
        }
    }

    /// Records why this server lost or failed to acquire leadership. Returns the delay before the next attempt.
    pub(crate) fn record_leadership_loss(&self, why: &ControlError) -> Duration {
        match self {
            Self::Raft(_) => RAFT_RETRY_DELAY,
            Self::Etcd(etcd) => {
                etcd.record_failure(Some(why));
                ETCD_RETRY_DELAY
            }
        }
    }

    /// Whether this is the only server, so that no other can become the leader.
    pub(crate) fn is_only_server(&self) -> bool {
        match self {
            Self::Raft(store) => {
                matches!(&store.raft_status().borrow().servers[..], [only] if only.number == store.number())
            }
            Self::Etcd(_) => false,
        }
    }

    /// Whether the store shows a multi-server cluster, in which this server needs a cluster identity.
    pub(crate) fn has_other_servers(&self) -> bool {
        match self {
            Self::Raft(store) => {
                store.is_rebuilding() || store.raft_status().borrow().servers.len() > 1
            }
            Self::Etcd(etcd) => !etcd.servers().is_empty(),
        }
    }

    /// The known addresses of the other servers.
    pub(crate) fn other_addresses<'a>(
        &self,
        configured: impl Iterator<Item = &'a String>,
    ) -> Vec<String> {
        match self {
            Self::Raft(store) => servers::other_addresses(store, configured),
            Self::Etcd(etcd) => etcd.other_addresses(configured),
        }
    }

    /// Spawns the task that maintains the server list until `stop` is cancelled.
    pub(crate) fn spawn_maintenance(
        &self,
        leader_watch: LeaderWatch,
        peer_dialer: PeerDialer,
        stop: CancellationToken,
    ) -> JoinHandle<()> {
        match self {
            Self::Raft(store) => {
                let (store, number) = (store.clone(), store.number());
                prism_spawn::task(servers::reconcile_loop(
                    store,
                    (leader_watch, peer_dialer),
                    number,
                    stop,
                ))
            }
            Self::Etcd(etcd) => prism_spawn::task(etcd.clone().run_maintenance(
                leader_watch,
                peer_dialer,
                stop,
            )),
        }
    }

    /// Waits until this server learns that it was removed: from a peer with Raft, or from the state with etcd.
    pub(crate) fn wait_until_removed(
        &self,
        leader_watch: LeaderWatch,
        peer_dialer: PeerDialer,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ControlError> {
        match self {
            Self::Raft(store) => Box::pin(removed_server::watch(
                store.clone(),
                leader_watch,
                peer_dialer,
                stop,
            )),
            Self::Etcd(etcd) => Box::pin(etcd.clone().wait_until_removed()),
        }
    }

    /// Supplies the gateway with the status of all servers.
    pub(crate) fn peers(&self, leader_watch: &LeaderWatch) -> Peers {
        match self {
            Self::Raft(store) => raft_peers(store),
            Self::Etcd(etcd) => etcd.peers(leader_watch),
        }
    }

    /// Supplies the gateway with the health of the external store, if there is one.
    pub(crate) fn health_source(&self) -> Option<StoreGauge> {
        match self {
            Self::Raft(_) => None,
            Self::Etcd(etcd) => Some(etcd.health_source()),
        }
    }

    /// Whether writes are waiting for space on this server's disk.
    pub(crate) fn is_disk_full(&self) -> bool {
        match self {
            Self::Raft(store) => store.is_disk_full(),
            Self::Etcd(_) => false,
        }
    }

    /// The handler for Raft replication connections, or `None` with etcd.
    pub(crate) fn replication_handler(&self) -> Option<StreamHandler> {
        let Self::Raft(store) = self else {
            return None;
        };
        let raft = Arc::downgrade(store);
        Some(Arc::new(move |stream| {
            let store = raft.upgrade();
            Box::pin(async move {
                match store {
                    Some(store) => store.serve(stream).await,
                    None => Ok(()),
                }
            })
        }))
    }

    /// Records in the data directory that the cluster has been initialized.
    pub(crate) async fn mark_initialized(
        &self,
        data: &Path,
        leader_watch: &LeaderWatch,
    ) -> Result<(), NodeError> {
        match self {
            Self::Raft(_) => Ok(()),
            Self::Etcd(etcd) => etcd.mark_initialized(data, leader_watch).await,
        }
    }

    /// Transfers leadership to another server, if possible. This server does not lead again until it restarts.
    pub(crate) async fn transfer_leadership(&self) {
        match self {
            Self::Raft(store) => store.hand_over().await,
            Self::Etcd(etcd) => etcd.retire().await,
        }
    }

    pub(crate) async fn close(&self) {
        match self {
            Self::Raft(store) => store.close().await,
            Self::Etcd(etcd) => etcd.close().await,
        }
    }
}

/// Reports each Raft member's role and replication lag, including members that are being removed.
fn raft_peers(store: &Arc<RaftStore>) -> Peers {
    let store = store.clone();
    Peers::new(move || {
        let status = store.raft_status().borrow().clone();
        let progress = store.progress();
        let to_peer = |server: prism_raft::Server| {
            let known = progress.iter().find(|p| p.number == server.number);
            let leader = status.leader == Some(server.number);
            Peer {
                number: server.number,
                address: server.address,
                leader,
                voter: server.voter,
                behind: known.map_or(leader.then_some(0), |p| p.behind),
                last_contact: known.map_or(leader.then_some(Duration::ZERO), |p| p.last_contact),
            }
        };
        status.with_leaving().cloned().map(to_peer).collect()
    })
}
