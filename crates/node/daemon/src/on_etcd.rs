//! Runs a server backed by etcd. The cluster ID and prefix are saved locally before any write to etcd, so the
//! server never mistakes another cluster's state, or an empty prefix, for its own.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prism_background::{CallFailure, LoopRunner};
use prism_control::{Control, ControlError, Leader, LeaderState, LeaderWatch};
use prism_etcd::{Config, EtcdStore, LeaderRecord};
use prism_fs::AtomicWrite;
use prism_gateway::{Peer, Peers, StoreFailure, StoreGauge, StoreHealth};
use prism_pki::ClusterId;
use prism_runtime::checksummed;
use prism_state::{ServerRecord, State};
use prism_store::{Store, StoreError};
use prism_types::{ConditionKind, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::NodeConfig;
use crate::error::NodeError;
use crate::identity::Identity;
use crate::joining::fresh_id;
use crate::leadership::is_leadership_loss;
use crate::members::StartingServer;
use crate::node::STOP_TIMEOUT;
use crate::peer_dialer::PeerDialer;
use crate::store_backend::ElectionState;

/// How long startup waits when it needs leadership. Longer than the lease of this server's previous process.
const FIRST_LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(15);
/// How often the store's health and the server list are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The heartbeat interval of a server's worker. A server whose heartbeat is not overdue counts as just seen.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The file that holds the [`BackendMarker`].
pub const MARKER_FILE: &str = "store.json";
/// The directory of the database that holds a copy of etcd's disk keys.
const CACHE_DIR: &str = "etcd-cache";

/// Identifies the external cluster state that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackendMarker {
    /// The kind of store.
    pub store: BackendKind,
    /// The key prefix of the state.
    pub prefix: String,
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// Whether the cluster ID has been written to etcd.
    pub begun: bool,
}

/// An external store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BackendKind {
    /// An etcd cluster.
    Etcd,
}

/// Reads the directory's marker, which exists only if the server uses etcd.
pub fn load_marker(data: &Path) -> Result<Option<BackendMarker>, NodeError> {
    let path = data.join(MARKER_FILE);
    let failed = |e| NodeError::Directory(path.display().to_string(), e);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let text = checksummed::verify_checksum(&path, &bytes).map_err(failed)?;
    let read = serde_json::from_slice(text);
    read.map(Some)
        .map_err(|e| failed(checksummed::damaged(&path, e.column(), &e.to_string())))
}

/// Writes the marker to a data directory.
pub fn save_marker(data: &Path, marker: &BackendMarker) -> Result<(), NodeError> {
    let path = data.join(MARKER_FILE);
    let written = serde_json::to_vec_pretty(marker)
        .map_err(io::Error::other)
        .and_then(|text| {
            AtomicWrite::new(&path)
                .via_extension("tmp")
                .mode(0o666)
                .write(&checksummed::append_checksum(text))
        });
    written.map_err(|e| NodeError::Directory(path.display().to_string(), e))
}

/// Determines this server's marker, checking it against `found`, the cluster stored under the prefix.
pub fn resolve_marker(
    data: &Path,
    marker: Option<BackendMarker>,
    prefix: &str,
    joined: Option<ClusterId>,
    found: Option<ClusterId>,
) -> Result<BackendMarker, NodeError> {
    let data = data.display();
    let foreign = |what: String| Err(NodeError::ForeignState(what));
    if let Some(marker) = marker.as_ref().filter(|marker| marker.prefix != prefix) {
        let BackendMarker {
            cluster,
            prefix: other,
            ..
        } = marker;
        return foreign(format!(
            "{data} belongs to cluster {cluster}, whose etcd prefix is {other}, but this server was started with the prefix {prefix}"
        ));
    }
    let initialized = marker
        .as_ref()
        .map_or(joined.is_some(), |marker| marker.begun);
    let expected = joined.or(marker.as_ref().map(|marker| marker.cluster));
    let cluster = match (expected, found) {
        (Some(expected), Some(found)) if expected != found => {
            return foreign(format!(
                "the etcd prefix {prefix} holds the state of cluster {found}, but {data} belongs to cluster {expected}"
            ));
        }
        (Some(expected), None) if initialized => {
            return foreign(format!(
                "{data} belongs to cluster {expected}, but the etcd prefix {prefix} holds no cluster state; check --etcd-endpoints, or restore etcd from a backup if it lost its data"
            ));
        }
        (None, Some(found)) => {
            return foreign(format!(
                "the etcd prefix {prefix} already holds the state of cluster {found}, and {data} does not belong to that cluster; to join it, use --join and --token-file"
            ));
        }
        (Some(expected), _) => expected,
        (None, None) => {
            let NodeId(id) = fresh_id();
            ClusterId(id)
        }
    };
    Ok(BackendMarker {
        store: BackendKind::Etcd,
        prefix: prefix.to_owned(),
        cluster,
        begun: initialized || found.is_some(),
    })
}

/// The store backend of a server that uses etcd.
#[derive(Debug)]
pub(crate) struct EtcdBackend {
    store: Arc<EtcdStore>,
    me: Identity,
    marker: BackendMarker,
    /// Whether the server must become the leader in order to start.
    must_lead: bool,
    /// Set once this server must no longer lead.
    retired: watch::Sender<bool>,
    servers: watch::Sender<Vec<ServerRecord>>,
    last_failure: Mutex<Option<StoreFailure>>,
}

impl EtcdBackend {
    pub(crate) async fn open(
        config: &NodeConfig,
        etcd: &Config,
        starting: &mut StartingServer,
    ) -> Result<Arc<Self>, NodeError> {
        let data = &config.data_dir;
        let saved_marker = load_marker(data)?;
        let me = starting.identity(data, config.name.as_ref(), starting.advertised.is_none())?;
        starting.node_identity = Some(me.clone());
        let mut settings = etcd.clone();
        settings.name = me.name.to_string();
        settings.address = starting.advertised.clone().unwrap_or_default();
        settings.database_dir = Some(data.join(CACHE_DIR));
        let store = prism_etcd::open(settings).await.map_err(NodeError::Etcd)?;
        let opened =
            Self::from_store(config, etcd, starting, saved_marker, me, store.clone()).await;
        if opened.is_err() {
            store.close().await;
        }
        opened.map(Arc::new)
    }

    async fn from_store(
        config: &NodeConfig,
        etcd: &Config,
        starting: &StartingServer,
        saved_marker: Option<BackendMarker>,
        me: Identity,
        store: Arc<EtcdStore>,
    ) -> Result<Self, NodeError> {
        let data = &config.data_dir;
        let state = prism_control::load_admission(&*store).await;
        let state = state.map_err(NodeError::Control)?;
        let found = state.cluster().map(ClusterId);
        let joined = starting.me.as_ref().map(|me| me.cluster);
        let marker = resolve_marker(data, saved_marker.clone(), &etcd.prefix, joined, found)?;
        if state.server(me.id).is_some_and(|server| server.gone) {
            return Err(NodeError::Removed(format!(
                "{} belongs to server {}, which was removed from cluster {}",
                data.display(),
                me.name,
                marker.cluster
            )));
        }
        if saved_marker.as_ref() != Some(&marker) {
            save_marker(data, &marker)?;
        }
        let founder = starting.number() == 1 && state.member(me.id).is_none();
        Ok(Self {
            must_lead: found.is_none() || founder && starting.advertised.is_some(),
            store,
            me,
            marker,
            retired: watch::Sender::new(false),
            servers: watch::Sender::new(state.servers().cloned().collect()),
            last_failure: Mutex::default(),
        })
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        self.store.clone()
    }

    pub(crate) fn elections(self: &Arc<Self>) -> EtcdElection {
        EtcdElection {
            leader_record: self.store.watch_leader(),
            retired: self.retired.subscribe(),
            backend: self.clone(),
        }
    }

    fn election_state(&self, leader_record: Option<&LeaderRecord>) -> ElectionState {
        if self.store.running().is_err() {
            // The attempt to lead will report the error and stop this server.
            return ElectionState::Elected;
        }
        match leader_record {
            // The leader is an earlier process of this server, whose lease will expire.
            Some(leader_record)
                if !self.store.is_local_leader(leader_record)
                    && leader_record.name == self.me.name.as_str() =>
            {
                ElectionState::Unknown
            }
            Some(leader_record)
                if !self.store.is_local_leader(leader_record)
                    && leader_record.address.is_empty() =>
            {
                ElectionState::Unknown
            }
            Some(leader_record) if !self.store.is_local_leader(leader_record) => {
                self.record_failure(None);
                ElectionState::Other(leader_record.address.clone())
            }
            _ if *self.retired.borrow() => ElectionState::Unknown,
            _ => ElectionState::Elected,
        }
    }

    pub(crate) async fn acquire_leadership(&self) -> Result<(Control, Leader), ControlError> {
        let (control, leader) = prism_control::open(self.store.clone()).await?;
        let cluster = control.read(|s| s.cluster()).await.map(ClusterId);
        if cluster.map_or(self.marker.begun, |cluster| cluster != self.marker.cluster) {
            // The same check as at startup: replacing the state in etcd stops the server.
            self.store.resign().await;
            let stored = cluster.map_or("no cluster".to_owned(), |c| format!("cluster {c}"));
            return Err(ControlError::Store(StoreError::Stopped(format!(
                "the etcd prefix {} holds the state of {stored}, but this server belongs to cluster {}",
                self.marker.prefix, self.marker.cluster
            ))));
        }
        let is_removed = |s: &State| s.server(self.me.id).is_some_and(|server| server.gone);
        if control.read(is_removed).await {
            tracing::error!("this server was removed from the cluster and can no longer lead");
            self.retire().await;
        }
        if *self.retired.borrow() {
            let leader = "this server can no longer be the leader".to_owned();
            return Err(ControlError::Store(StoreError::NotLeader { leader }));
        }
        self.record_failure(None);
        Ok((control, leader.with_cluster_id(self.marker.cluster.0)))
    }

    pub(crate) async fn initial_leadership(
        self: &Arc<Self>,
    ) -> Result<Option<(Control, Leader)>, NodeError> {
        if !self.must_lead {
            return Ok(None);
        }
        let mut elections = self.elections();
        let deadline = Instant::now() + FIRST_LEADERSHIP_TIMEOUT;
        loop {
            let why = match elections.observe() {
                ElectionState::Elected => match self.acquire_leadership().await {
                    Ok(acquired) => return Ok(Some(acquired)),
                    Err(ControlError::Store(why)) if is_leadership_loss(&why) => why.to_string(),
                    Err(ControlError::Store(StoreError::Stopped(why))) => {
                        return Err(NodeError::ForeignState(why));
                    }
                    Err(why) => return Err(NodeError::Control(why)),
                },
                ElectionState::Other(_) | ElectionState::Unknown => {
                    match &*self.store.watch_leader().borrow() {
                        Some(leader_record) => {
                            format!("server {} is the leader", leader_record.name)
                        }
                        None => "there is no leader".to_owned(),
                    }
                }
            };
            if Instant::now() > deadline {
                return Err(NodeError::CannotLead {
                    prefix: self.marker.prefix.clone(),
                    why,
                });
            }
            let _ = tokio::time::timeout(POLL_INTERVAL / 8, elections.changed()).await;
        }
    }

    /// Records why this server cannot lead. `None` clears the reason once there is a leader.
    pub(crate) fn record_failure(&self, why: Option<&ControlError>) {
        let last_failure = match why {
            Some(ControlError::Store(StoreError::Full { why, advice })) => {
                Some(StoreFailure::Full(format!(
                    "etcd, which stores the cluster state, is out of space ({why}); nothing was changed: {advice}"
                )))
            }
            Some(ControlError::Store(StoreError::Unavailable { why, advice })) => {
                Some(StoreFailure::Unavailable(format!(
                    "etcd, which stores the cluster state, is unavailable ({why}); nothing was changed: {advice}"
                )))
            }
            // Retain the last reason until the leader record shows a new leader.
            Some(_) => return,
            None => None,
        };
        *self.last_failure.lock() = last_failure;
    }

    pub(crate) fn servers(&self) -> Vec<ServerRecord> {
        self.servers.borrow().clone()
    }

    pub(crate) fn other_addresses<'a>(
        &self,
        configured: impl Iterator<Item = &'a String>,
    ) -> Vec<String> {
        let known = self.servers();
        let known = known.iter().filter(|s| s.id != self.me.id);
        let mut all: Vec<String> = known.map(|s| s.address.clone()).collect();
        all.extend(configured.cloned());
        all.dedup();
        all
    }

    /// Tracks the server list, and records this server's address while it is the leader.
    pub(crate) async fn run_maintenance(
        self: Arc<Self>,
        mut leader_watch: LeaderWatch,
        peer_dialer: PeerDialer,
        stop: CancellationToken,
    ) {
        let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("server list"))
            .every(POLL_INTERVAL);
        loop {
            let leader_state = leader_watch.observe();
            let poll = async {
                let LeaderState::Local(control) = &leader_state else {
                    let load = async {
                        prism_control::load_admission(&*self.store)
                            .await
                            .map_err(CallFailure::later)
                    };
                    if runner
                        .round(load)
                        .await
                        .is_some_and(|state| self.update_servers(&state))
                    {
                        self.resign_as_removed().await;
                    }
                    return runner.pause().await;
                };
                let mut admission = control.admission_changed();
                runner
                    .round(crate::servers::record_address(control, &peer_dialer))
                    .await;
                if control.read(|s| self.update_servers(s)).await {
                    self.resign_as_removed().await;
                }
                let _ = tokio::time::timeout(runner.delay(), admission.changed()).await;
            };
            tokio::select! {
                () = poll => {}
                () = leader_watch.changed() => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Resigns after removal from the cluster. Cancel-safe, because the resignation runs in its own task.
    async fn resign_as_removed(self: &Arc<Self>) {
        if *self.retired.borrow() {
            return;
        }
        tracing::error!("this server was removed from the cluster and can no longer lead");
        let backend = self.clone();
        let _done = prism_spawn::task(async move { backend.retire().await }).await;
    }

    /// Waits until this server has resigned because it was removed.
    pub(crate) async fn wait_until_removed(self: Arc<Self>) -> ControlError {
        // This cannot fail, because `self` holds the sender.
        let _ = self
            .retired
            .subscribe()
            .wait_for(|retired| *retired)
            .await
            .map(drop);
        let is_removed =
            |all: &Vec<ServerRecord>| !all.is_empty() && all.iter().all(|s| s.id != self.me.id);
        // This cannot fail, because `self` holds the sender.
        let _ = self
            .servers
            .subscribe()
            .wait_for(is_removed)
            .await
            .map(drop);
        ControlError::Removed(format!(
            "this server ({}) was removed from cluster {}",
            self.me.name, self.marker.cluster
        ))
    }

    /// Updates the server list. Returns whether this server was removed.
    fn update_servers(&self, state: &State) -> bool {
        let servers: Vec<ServerRecord> = state.servers().cloned().collect();
        self.servers.send_if_modified(|current| {
            let changed = *current != servers;
            *current = servers;
            changed
        });
        state.server(self.me.id).is_some_and(|server| server.gone)
    }

    /// Lists the servers, none of which is a voter. Last contact is taken from each server's worker session.
    pub(crate) fn peers(self: &Arc<Self>, leader_watch: &LeaderWatch) -> Peers {
        let (backend, leader_watch) = (self.clone(), leader_watch.clone());
        Peers::new(move || {
            let control = leader_watch.local();
            let leader = backend.store.watch_leader().borrow().clone();
            let last_contact = |id: NodeId| {
                let control = control.as_ref()?;
                let last = control.readings(id)?.last_heartbeat;
                let since = Duration::from_millis(control.now().since(last).0);
                Some(since.saturating_sub(HEARTBEAT_INTERVAL))
            };
            let to_peer = |server: ServerRecord| {
                let is_self = server.id == backend.me.id;
                let is_leader = match &leader {
                    Some(leader_record) if backend.store.is_local_leader(leader_record) => {
                        is_self && control.is_some()
                    }
                    Some(leader_record) => leader_record.address == server.address,
                    None => false,
                };
                Peer {
                    number: server.number,
                    leader: is_leader,
                    voter: false,
                    behind: None,
                    last_contact: if is_self {
                        Some(Duration::ZERO)
                    } else {
                        last_contact(server.id)
                    },
                    address: server.address,
                }
            };
            backend.servers().into_iter().map(to_peer).collect()
        })
    }

    pub(crate) fn health_source(self: &Arc<Self>) -> StoreGauge {
        let backend = self.clone();
        StoreGauge::new(move || {
            let health = backend.store.health();
            let recorded = backend.last_failure.lock();
            let last_failure = match &*recorded {
                Some(last_failure) => last_failure.clone(),
                None if !health.reachable && !health.warnings.is_empty() => {
                    let why = health.warnings.join("; ");
                    StoreFailure::Unavailable(format!(
                        "etcd, which stores the cluster state, is unavailable: {why}; nothing was changed"
                    ))
                }
                None => StoreFailure::Unavailable(
                    "the cluster has no leader: the previous leader's etcd lease has not expired, or etcd is not responding; nothing was changed; try again"
                        .to_owned(),
                ),
            };
            StoreHealth {
                failure: Some(last_failure),
                warnings: health.warnings,
            }
        })
    }

    /// Records that etcd holds the cluster ID. From then on, an empty prefix is an error.
    pub(crate) async fn mark_initialized(
        &self,
        data: &Path,
        leader_watch: &LeaderWatch,
    ) -> Result<(), NodeError> {
        let Some(control) = leader_watch.local().filter(|_| !self.marker.begun) else {
            return Ok(());
        };
        if control.read(|s| s.cluster()).await != Some(self.marker.cluster.0) {
            return Ok(());
        }
        let updated = BackendMarker {
            begun: true,
            ..self.marker.clone()
        };
        save_marker(data, &updated)
    }

    pub(crate) async fn retire(&self) {
        self.retired.send_replace(true);
        self.store.resign().await;
    }

    pub(crate) async fn close(&self) {
        if tokio::time::timeout(STOP_TIMEOUT, self.store.close())
            .await
            .is_err()
        {
            tracing::warn!("etcd is not responding; leadership ends when the lease expires");
        }
    }
}

/// Watches the leader election in etcd.
#[derive(Debug)]
pub(crate) struct EtcdElection {
    backend: Arc<EtcdBackend>,
    leader_record: watch::Receiver<Option<LeaderRecord>>,
    retired: watch::Receiver<bool>,
}

impl EtcdElection {
    pub(crate) fn observe(&mut self) -> ElectionState {
        self.retired.borrow_and_update();
        let leader_record = self.leader_record.borrow_and_update().clone();
        self.backend.election_state(leader_record.as_ref())
    }

    pub(crate) async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.leader_record.changed() => changed.is_ok(),
            changed = self.retired.changed() => changed.is_ok(),
            // Poll, because the store sends no notification when it stops.
            () = tokio::time::sleep(POLL_INTERVAL) => true,
        }
    }
}
