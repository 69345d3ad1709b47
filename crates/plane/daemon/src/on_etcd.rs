//! Runs a server backed by etcd. The cluster ID and prefix are saved locally before any write to etcd, so the
//! server never mistakes another cluster's state, or an empty prefix, for its own.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prism_control::{Control, ControlError, Leader, LeaderState, LeaderWatch};
use prism_etcd::{Config, EtcdStore, LeaderRecord};
use prism_gateway::{Peer, Peers, StoreGauge, StoreHealth, StoreTrouble};
use prism_pki::ClusterId;
use prism_runtime::sealed;
use prism_state::{ServerRecord, State};
use prism_store::{Store, StoreError};
use prism_types::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::NodeConfig;
use crate::error::NodeError;
use crate::identity::Identity;
use crate::joining::fresh_id;
use crate::leadership::lost;
use crate::members::StartingServer;
use crate::node::STOP_WAIT;
use crate::peer_dialer::PeerDialer;
use crate::store_backend::ElectionState;

/// How long a start waits for a leadership without which it cannot go on: longer than that of an earlier process of this server lasts.
const FIRST: Duration = Duration::from_secs(15);
/// How often it is looked whether the store still runs, and what the servers are.
const LOOK: Duration = Duration::from_secs(2);
/// Between two words of a server's worker; one that is not overdue counts as heard of now.
const BEAT: Duration = Duration::from_secs(2);
/// Where a directory says which state is its own.
pub const RECORD: &str = "store.json";

/// Which state is a directory's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackendMarker {
    /// What keeps it.
    pub store: BackendKind,
    /// Beneath what it lies there.
    pub prefix: String,
    /// The cluster.
    pub cluster: ClusterId,
    /// Whether the cluster has its id in etcd since.
    pub begun: bool,
}

/// An external store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BackendKind {
    /// An etcd cluster.
    Etcd,
}

/// What a directory says of it, if it is of a server whose state an etcd keeps.
pub fn kept(data: &Path) -> Result<Option<BackendMarker>, NodeError> {
    let path = data.join(RECORD);
    let failed = |e| NodeError::Directory(path.display().to_string(), e);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let text = sealed::unseal(&path, &bytes).map_err(failed)?;
    let read = serde_json::from_slice(text);
    read.map(Some)
        .map_err(|e| failed(sealed::damaged(&path, e.column(), &e.to_string())))
}

/// Writes the marker to a data directory.
pub fn keep(data: &Path, kept: &BackendMarker) -> Result<(), NodeError> {
    let path = data.join(RECORD);
    let written = serde_json::to_vec_pretty(kept)
        .map_err(io::Error::other)
        .and_then(|text| replace(data, &path, &sealed::seal(text)));
    written.map_err(|e| NodeError::Directory(path.display().to_string(), e))
}

fn replace(data: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = fs::File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    fs::File::open(data)?.sync_all()
}

/// Which state is this server's, when this one lies beneath the prefix.
pub fn own_state(
    data: &Path,
    kept: Option<BackendMarker>,
    prefix: &str,
    joined: Option<ClusterId>,
    found: Option<ClusterId>,
) -> Result<BackendMarker, NodeError> {
    let data = data.display();
    let foreign = |what: String| Err(NodeError::ForeignState(what));
    if let Some(kept) = kept.as_ref().filter(|kept| kept.prefix != prefix) {
        let BackendMarker {
            cluster,
            prefix: other,
            ..
        } = kept;
        return foreign(format!(
            "{data} belongs to cluster {cluster}, whose etcd prefix is {other}, but this server was started with the prefix {prefix}"
        ));
    }
    let begun = kept.as_ref().map_or(joined.is_some(), |kept| kept.begun);
    let expected = joined.or(kept.as_ref().map(|kept| kept.cluster));
    let cluster = match (expected, found) {
        (Some(expected), Some(found)) if expected != found => {
            return foreign(format!(
                "the etcd prefix {prefix} holds the state of cluster {found}, but {data} belongs to cluster {expected}"
            ));
        }
        (Some(expected), None) if begun => {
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
        begun: begun || found.is_some(),
    })
}

/// See the module.
#[derive(Debug)]
pub(crate) struct OnEtcd {
    store: Arc<EtcdStore>,
    me: Identity,
    own: BackendMarker,
    /// Whether it cannot start without leading.
    founds: bool,
    /// It is not to lead any more.
    retired: watch::Sender<bool>,
    servers: watch::Sender<Vec<ServerRecord>>,
    trouble: Mutex<Option<StoreTrouble>>,
}

impl OnEtcd {
    pub(crate) async fn open(
        config: &NodeConfig,
        etcd: &Config,
        opening: &mut StartingServer,
    ) -> Result<Arc<Self>, NodeError> {
        let data = &config.data_dir;
        let before = kept(data)?;
        let me = opening.identity(data, config.name.as_ref(), opening.advertised.is_none())?;
        opening.own = Some(me.clone());
        let mut settings = etcd.clone();
        settings.name = me.name.to_string();
        settings.address = opening.advertised.clone().unwrap_or_default();
        let store = prism_etcd::open(settings).await.map_err(NodeError::Etcd)?;
        let opened = Self::begin(config, etcd, opening, before, me, store.clone()).await;
        if opened.is_err() {
            store.close().await;
        }
        opened.map(Arc::new)
    }

    async fn begin(
        config: &NodeConfig,
        etcd: &Config,
        opening: &StartingServer,
        before: Option<BackendMarker>,
        me: Identity,
        store: Arc<EtcdStore>,
    ) -> Result<Self, NodeError> {
        let data = &config.data_dir;
        let state = prism_control::admission(&*store).await;
        let state = state.map_err(NodeError::Control)?;
        let found = state.cluster().map(ClusterId);
        let joined = opening.me.as_ref().map(|me| me.cluster);
        let own = own_state(data, before.clone(), &etcd.prefix, joined, found)?;
        if state.server(me.id).is_some_and(|server| server.gone) {
            return Err(NodeError::TakenOut(format!(
                "{} belongs to server {}, which was removed from cluster {}",
                data.display(),
                me.name,
                own.cluster
            )));
        }
        if before.as_ref() != Some(&own) {
            keep(data, &own)?;
        }
        let founder = opening.number() == 1 && state.member(me.id).is_none();
        Ok(Self {
            founds: found.is_none() || founder && opening.advertised.is_some(),
            store,
            me,
            own,
            retired: watch::Sender::new(false),
            servers: watch::Sender::new(state.servers().cloned().collect()),
            trouble: Mutex::default(),
        })
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        self.store.clone()
    }

    pub(crate) fn turns(self: &Arc<Self>) -> EtcdTurns {
        EtcdTurns {
            seat: self.store.seat(),
            retired: self.retired.subscribe(),
            on: self.clone(),
        }
    }

    fn turn(&self, seat: Option<&LeaderRecord>) -> ElectionState {
        if self.store.running().is_err() {
            // The attempt to lead tells why, and ends this server.
            return ElectionState::Mine;
        }
        match seat {
            // An earlier process of this server; its lease ends.
            Some(seat) if !self.store.is_mine(seat) && seat.name == self.me.name.as_str() => {
                ElectionState::Nobody
            }
            Some(seat) if !self.store.is_mine(seat) && seat.address.is_empty() => {
                ElectionState::Nobody
            }
            Some(seat) if !self.store.is_mine(seat) => {
                self.note(None);
                ElectionState::Other(seat.address.clone())
            }
            _ if *self.retired.borrow() => ElectionState::Nobody,
            _ => ElectionState::Mine,
        }
    }

    pub(crate) async fn take(&self) -> Result<(Control, Leader), ControlError> {
        let (control, leader) = prism_control::open(self.store.clone()).await?;
        let cluster = control.read(|s| s.cluster()).await.map(ClusterId);
        if cluster.map_or(self.own.begun, |cluster| cluster != self.own.cluster) {
            // As when it was started: whoever changes what is in etcd under a server ends it.
            self.store.resign().await;
            let there = cluster.map_or("no cluster".to_owned(), |c| format!("cluster {c}"));
            return Err(ControlError::Store(StoreError::Stopped(format!(
                "the etcd prefix {} holds the state of {there}, but this server belongs to cluster {}",
                self.own.prefix, self.own.cluster
            ))));
        }
        let gone = |s: &State| s.server(self.me.id).is_some_and(|server| server.gone);
        if control.read(gone).await {
            tracing::error!("this server was removed from the cluster and can no longer lead");
            self.retire().await;
        }
        if *self.retired.borrow() {
            let leader = "this server can no longer be the leader".to_owned();
            return Err(ControlError::Store(StoreError::NotLeader { leader }));
        }
        self.note(None);
        Ok((control, leader.founding(self.own.cluster.0)))
    }

    pub(crate) async fn first(self: &Arc<Self>) -> Result<Option<(Control, Leader)>, NodeError> {
        if !self.founds {
            return Ok(None);
        }
        let mut turns = self.turns();
        let end = Instant::now() + FIRST;
        loop {
            let why = match turns.look() {
                ElectionState::Mine => match self.take().await {
                    Ok(taken) => return Ok(Some(taken)),
                    Err(ControlError::Store(why)) if lost(&why) => why.to_string(),
                    Err(ControlError::Store(StoreError::Stopped(why))) => {
                        return Err(NodeError::ForeignState(why));
                    }
                    Err(why) => return Err(NodeError::Control(why)),
                },
                ElectionState::Other(_) | ElectionState::Nobody => {
                    match &*self.store.seat().borrow() {
                        Some(seat) => format!("server {} is the leader", seat.name),
                        None => "there is no leader".to_owned(),
                    }
                }
            };
            if Instant::now() > end {
                return Err(NodeError::NoLead {
                    prefix: self.own.prefix.clone(),
                    why,
                });
            }
            let _changed = tokio::time::timeout(LOOK / 8, turns.changed()).await;
        }
    }

    /// Notes why nobody leads here; nothing any more when somebody does.
    pub(crate) fn note(&self, why: Option<&ControlError>) {
        let trouble = match why {
            Some(ControlError::Store(StoreError::Full { why, advice })) => {
                Some(StoreTrouble::Full(format!(
                    "etcd, which stores the cluster state, is out of space ({why}); nothing was changed: {advice}"
                )))
            }
            Some(ControlError::Store(StoreError::Unavailable { why, advice })) => {
                Some(StoreTrouble::Away(format!(
                    "etcd, which stores the cluster state, is unavailable ({why}); nothing was changed: {advice}"
                )))
            }
            // Whoever leads instead is told by its seat; until then what is known stays.
            Some(_) => return,
            None => None,
        };
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
    }

    pub(crate) fn servers(&self) -> Vec<ServerRecord> {
        self.servers.borrow().clone()
    }

    pub(crate) fn others<'a>(&self, told: impl Iterator<Item = &'a String>) -> Vec<String> {
        let known = self.servers();
        let known = known.iter().filter(|s| s.id != self.me.id);
        let mut all: Vec<String> = known.map(|s| s.address.clone()).collect();
        all.extend(told.cloned());
        all.dedup();
        all
    }

    /// Follows who the servers are, and tells where this one is while it leads.
    pub(crate) async fn tend(
        self: Arc<Self>,
        mut seats: LeaderWatch,
        peer_dialer: PeerDialer,
        stop: CancellationToken,
    ) {
        loop {
            let seat = seats.look();
            let look = async {
                let LeaderState::Here(control) = &seat else {
                    match prism_control::admission(&*self.store).await {
                        Ok(state) if self.follow(&state) => self.leave().await,
                        Ok(_) => {}
                        Err(why) => {
                            tracing::debug!(%why, "cannot read the server list from the store")
                        }
                    }
                    return tokio::time::sleep(LOOK).await;
                };
                let mut admission = control.admission_changed();
                if let Some(listener) = peer_dialer.listener()
                    && let Err(why) = listener.note_address(control).await
                {
                    tracing::warn!(%why, "cannot record this server's address yet");
                }
                if control.read(|s| self.follow(s)).await {
                    self.leave().await;
                }
                let _either = tokio::time::timeout(LOOK, admission.changed()).await;
            };
            tokio::select! {
                () = look => {}
                () = seats.changed() => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// It was taken out of the cluster. Whoever waits for it may stop waiting, and it is done all the same.
    async fn leave(self: &Arc<Self>) {
        if *self.retired.borrow() {
            return;
        }
        tracing::error!("this server was removed from the cluster and can no longer lead");
        let on = self.clone();
        let _done = prism_spawn::task(async move { on.retire().await }).await;
    }

    /// Until it has given up its part because it was taken out.
    pub(crate) async fn taken_out(self: Arc<Self>) -> ControlError {
        let _held_here = self
            .retired
            .subscribe()
            .wait_for(|retired| *retired)
            .await
            .map(drop);
        let is_out =
            |all: &Vec<ServerRecord>| !all.is_empty() && all.iter().all(|s| s.id != self.me.id);
        let _held_here = self.servers.subscribe().wait_for(is_out).await.map(drop);
        ControlError::TakenOut(format!(
            "this server ({}) was removed from cluster {}",
            self.me.name, self.own.cluster
        ))
    }

    /// Takes over who the servers are; whether this one was taken out.
    fn follow(&self, state: &State) -> bool {
        let servers: Vec<ServerRecord> = state.servers().cloned().collect();
        self.servers.send_if_modified(|now| {
            let changed = *now != servers;
            *now = servers;
            changed
        });
        state.server(self.me.id).is_some_and(|server| server.gone)
    }

    /// None of them votes. When one was heard of is known by the session of what runs work there.
    pub(crate) fn peers(self: &Arc<Self>, seats: &LeaderWatch) -> Peers {
        let (on, seats) = (self.clone(), seats.clone());
        Peers::new(move || {
            let control = seats.here();
            let leader = on.store.seat().borrow().clone();
            let heard = |id: NodeId| {
                let control = control.as_ref()?;
                let last = control.readings(id)?.last_heartbeat;
                let since = Duration::from_millis(control.now().since(last).0);
                Some(since.saturating_sub(BEAT))
            };
            let of = |server: ServerRecord| {
                let mine = server.id == on.me.id;
                let leads = match &leader {
                    Some(seat) if on.store.is_mine(seat) => mine && control.is_some(),
                    Some(seat) => seat.address == server.address,
                    None => false,
                };
                Peer {
                    number: server.number,
                    leader: leads,
                    voter: false,
                    behind: None,
                    heard: if mine {
                        Some(Duration::ZERO)
                    } else {
                        heard(server.id)
                    },
                    address: server.address,
                }
            };
            on.servers().into_iter().map(of).collect()
        })
    }

    pub(crate) fn gauge(self: &Arc<Self>) -> StoreGauge {
        let on = self.clone();
        StoreGauge::new(move || {
            let health = on.store.health();
            let noted = on.trouble.lock().unwrap_or_else(PoisonError::into_inner);
            let trouble = match &*noted {
                Some(trouble) => trouble.clone(),
                None if !health.reachable && !health.warnings.is_empty() => {
                    let why = health.warnings.join("; ");
                    StoreTrouble::Away(format!(
                        "etcd, which stores the cluster state, is unavailable: {why}; nothing was changed"
                    ))
                }
                None => StoreTrouble::Away(
                    "the cluster has no leader: the previous leader's etcd lease has not expired, or etcd is not responding; nothing was changed; try again"
                        .to_owned(),
                ),
            };
            StoreHealth {
                trouble: Some(trouble),
                warnings: health.warnings,
            }
        })
    }

    /// Notes that the cluster has its id in etcd: from then on an empty prefix is not taken for it.
    pub(crate) async fn began(&self, data: &Path, seats: &LeaderWatch) -> Result<(), NodeError> {
        let Some(control) = seats.here().filter(|_| !self.own.begun) else {
            return Ok(());
        };
        if control.read(|s| s.cluster()).await != Some(self.own.cluster.0) {
            return Ok(());
        }
        let begun = BackendMarker {
            begun: true,
            ..self.own.clone()
        };
        keep(data, &begun)
    }

    pub(crate) async fn retire(&self) {
        self.retired.send_replace(true);
        self.store.resign().await;
    }

    pub(crate) async fn close(&self) {
        if tokio::time::timeout(STOP_WAIT, self.store.close())
            .await
            .is_err()
        {
            tracing::warn!("etcd is not responding; leadership ends when the lease expires");
        }
    }
}

/// Follows whose turn it is.
#[derive(Debug)]
pub(crate) struct EtcdTurns {
    on: Arc<OnEtcd>,
    seat: watch::Receiver<Option<LeaderRecord>>,
    retired: watch::Receiver<bool>,
}

impl EtcdTurns {
    pub(crate) fn look(&mut self) -> ElectionState {
        self.retired.borrow_and_update();
        let seat = self.seat.borrow_and_update().clone();
        self.on.turn(seat.as_ref())
    }

    pub(crate) async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.seat.changed() => changed.is_ok(),
            changed = self.retired.changed() => changed.is_ok(),
            // Whether the store still runs nobody tells.
            () = tokio::time::sleep(LOOK) => true,
        }
    }
}
