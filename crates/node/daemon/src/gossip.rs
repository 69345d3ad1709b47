//! Runs gossip between servers once the cluster's keys are known. Gossip is a hint that feeds events, `peer
//! ls` and, together with Raft, dead server removal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use prism_background::{CallFailure, LoopRunner};
use prism_control::{Control, LeaderState, LeaderWatch};
use prism_gateway::{GossipHint, GossipStats, HintState, KeyChange, KeyName};
use prism_gossip::{
    Config, DropReason, Gossip, GossipKey, KeyId, KeyRing, Member, MemberIdentity, MemberState,
    QueryOutcome, Tags, open_ring, seal_ring,
};
use prism_raft::RaftStore;
use prism_state::{ClusterCommand, Command, GossipRecord, ServerRecord, State};
use prism_store::BoxFuture;
use prism_types::{Backoff, ConditionKind, Id, Labels, Name, NodeId, Reason, Rejection};
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use crate::autopilot::{self, AutopilotView, ObservedServer};
use crate::joining::resolve;
use crate::server_events::ServerEvents;

/// How often the state is polled for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before retrying a failed start.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time limit for announcing that this server is leaving.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);
/// Time limit for all servers to report their keys.
const KEY_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Settings for starting gossip.
pub(crate) struct GossipSetup {
    pub(crate) cluster: Id,
    /// Returns the secrets that encrypt the gossip keys in the state. Called on each use, because
    /// the root CA may rotate. The first is current; other servers may still use the rest.
    pub(crate) secrets: Box<dyn Fn() -> Vec<[u8; 32]> + Send + Sync>,
    pub(crate) id: NodeId,
    pub(crate) name: Name,
    pub(crate) number: u64,
    pub(crate) labels: Labels,
    /// The cluster's TCP listen address. Gossip uses the same port over UDP.
    pub(crate) listen: SocketAddr,
    /// This server's advertised address.
    pub(crate) address: String,
    /// How long a server must be offline before it is removed.
    pub(crate) remove_gone_after: Option<Duration>,
}

/// Manages this server's gossip from before it starts until it stops.
pub(crate) struct GossipService {
    setup: GossipSetup,
    running: tokio::sync::RwLock<Option<Gossip>>,
    /// The leader's latest reasons for not removing each offline server.
    retained: Mutex<BTreeMap<NodeId, String>>,
}

prism_types::opaque_debug!(GossipService);

fn invalid(why: impl ToString) -> Rejection {
    Rejection::new(Reason::Invalid, why.to_string())
}

/// The tags that a node gossips. Labels live in the cluster state, so only their digest is sent, for comparison.
fn tags(labels: &Labels) -> Tags {
    let mut digest = Sha256::new();
    for (key, value) in labels {
        digest.update(key.as_bytes());
        digest.update([0]);
        digest.update(value.as_bytes());
        digest.update([0]);
    }
    let sum = hex::encode(&digest.finalize()[..8]);
    let tags = [
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("labels", sum),
    ];
    let tags = tags.map(|(key, value)| (key.to_owned(), value));
    // These tags are too few and short to exceed the limits.
    Tags::new(tags.into()).unwrap_or_default()
}

impl GossipService {
    pub(crate) fn new(setup: GossipSetup) -> Arc<Self> {
        Arc::new(Self {
            setup,
            running: tokio::sync::RwLock::default(),
            retained: Mutex::default(),
        })
    }

    fn retained(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.retained.lock()
    }

    /// All members known to gossip.
    async fn members(&self) -> Vec<Member> {
        match &*self.running.read().await {
            Some(gossip) => gossip.fetch_members().await.unwrap_or_default(),
            None => Vec::new(),
        }
    }

    fn record(&self, revision: u64, ring: &KeyRing) -> Result<GossipRecord, Rejection> {
        let no_secret = || Rejection::new(Reason::Internal, "this server has no root CA key");
        let secret = (self.setup.secrets)().into_iter().next();
        let sealed = seal_ring(ring, self.setup.cluster, &secret.ok_or_else(no_secret)?);
        let sealed = sealed.map_err(|why| Rejection::new(Reason::Internal, why.to_string()))?;
        Ok(GossipRecord {
            revision,
            keys: ring.ids().iter().map(|id| id.0).collect(),
            sealed,
        })
    }

    /// Decrypts a record's key ring. The flag is whether it was encrypted with the current secret.
    fn decrypt_ring(&self, record: &GossipRecord) -> Option<(KeyRing, bool)> {
        let secrets = (self.setup.secrets)().into_iter().enumerate();
        let mut open = secrets.map(|(at, secret)| {
            let ring = open_ring(&record.sealed, self.setup.cluster, &secret).ok()?;
            Some((ring, at == 0))
        });
        open.find_map(|decrypt_ring| decrypt_ring)
    }

    /// Decrypts a record's key ring.
    fn ring(&self, record: &GossipRecord) -> Option<KeyRing> {
        self.decrypt_ring(record).map(|(ring, _)| ring)
    }

    /// Starts gossip with `ring`.
    async fn start(&self, ring: KeyRing) -> Result<(), String> {
        let setup = &self.setup;
        let advertise = resolve(&setup.address)
            .await
            .map_err(|why| why.to_string())?;
        let fits = |a: &&SocketAddr| setup.listen.is_ipv6() || a.is_ipv4();
        let identity = MemberIdentity {
            id: setup.id,
            name: setup.name.clone(),
            addresses: Vec::new(),
            raft: setup.number,
            roles: "server".parse().into_iter().collect(),
        };
        let mut config = Config::new(setup.cluster, identity, ring);
        config.tags = tags(&setup.labels);
        config.bind = setup.listen;
        config.advertise = advertise.iter().find(fits).copied();
        let gossip = Gossip::start(config).await.map_err(|why| why.to_string())?;
        *self.running.write().await = Some(gossip);
        Ok(())
    }

    /// Applies the cluster's key ring, starting gossip if needed.
    async fn apply_ring(&self, ring: KeyRing) -> Result<(), String> {
        if let Some(gossip) = &*self.running.read().await {
            if gossip.keyring().ring() == ring {
                return Ok(());
            }
            let ids = ring.ids();
            tracing::info!(keys = ?ids, "applying the cluster's gossip keys");
            return gossip.set_ring(ring).await.map_err(|why| why.to_string());
        }
        self.start(ring).await
    }

    /// Contacts the cluster's servers that gossip does not know yet.
    async fn contact_new_servers(
        &self,
        servers: &[ServerRecord],
        contacted: &mut BTreeSet<String>,
    ) {
        let running = self.running.read().await;
        let Some(gossip) = &*running else { return };
        let members = gossip.members();
        for server in servers {
            let is_known = members.iter().any(|m| m.id == server.id);
            if is_known || server.id == self.setup.id || !contacted.insert(server.address.clone()) {
                continue;
            }
            if let Ok(addresses) = resolve(&server.address).await
                && let Err(why) = gossip.join(&addresses).await
            {
                tracing::warn!(%why, "cannot contact a server through gossip");
            }
        }
    }

    /// Leaves gossip gracefully, so that peers know that this server was stopped on purpose.
    async fn leave(&self) {
        if let Some(gossip) = self.running.write().await.take()
            && let Err(why) = gossip.leave(LEAVE_TIMEOUT).await
        {
            tracing::debug!(%why, "gossip had already stopped");
        }
    }
}

fn key_name(id: KeyId) -> KeyName {
    id.0
}

impl prism_gateway::Gossip for GossipService {
    fn hints(&self) -> BoxFuture<'_, Vec<GossipHint>> {
        Box::pin(async {
            let members = self.members().await;
            let retained = self.retained();
            let hint = |m: Member| GossipHint {
                id: m.id,
                state: match m.state {
                    MemberState::Alive => HintState::Alive,
                    MemberState::Suspect => HintState::Suspect,
                    MemberState::Down => HintState::Failed,
                    MemberState::Left => HintState::Left,
                },
                round_trip: m.round_trip,
                retained_reason: retained.get(&m.id).cloned(),
            };
            members.into_iter().map(hint).collect()
        })
    }

    fn traffic(&self) -> BoxFuture<'_, Option<GossipStats>> {
        Box::pin(async {
            let running = self.running.read().await;
            let gossip = running.as_ref()?;
            let (counts, ring) = (gossip.counts(), gossip.keyring().ring());
            let dropped = DropReason::NAMES.into_iter().zip(counts.dropped);
            Some(GossipStats {
                keys: ring.ids().into_iter().map(key_name).collect(),
                sent: (counts.sent, counts.sent_bytes),
                received: (counts.received, counts.received_bytes),
                unsent: counts.unsent,
                rejected: dropped.collect(),
                stalls: counts.stalls,
                refuted: counts.refuted,
            })
        })
    }

    fn report(&self) -> BoxFuture<'_, Vec<(NodeId, Vec<KeyName>)>> {
        Box::pin(async {
            let keyring = match &*self.running.read().await {
                Some(gossip) => gossip.keyring(),
                None => return Vec::new(),
            };
            let responses = keyring.report(KEY_REPORT_TIMEOUT).await.unwrap_or_default();
            let keys = responses.into_iter().filter_map(|a| match a.outcome {
                QueryOutcome::Keys(keys) => Some((a.id, keys.into_iter().map(key_name).collect())),
                _ => None,
            });
            keys.collect()
        })
    }

    fn apply_key_change(
        &self,
        current: &GossipRecord,
        change: KeyChange,
    ) -> Result<GossipRecord, Rejection> {
        let ring = self.ring(current).ok_or_else(|| {
            let why = "this server cannot read the cluster's gossip keys and will generate new ones shortly";
            Rejection::retryable(Reason::WrongState, why)
        });
        let mut ring = ring?;
        match change {
            KeyChange::Install(given) => {
                let key: GossipKey = match given {
                    Some(text) => text.trim().parse().map_err(invalid)?,
                    None => GossipKey::generate().map_err(invalid)?,
                };
                let id = key.id();
                let new = ring.install(key).map_err(invalid)?;
                if !new {
                    let why = format!("key {id} is already installed");
                    return Err(Rejection::new(Reason::Conflict, why));
                }
            }
            KeyChange::Use(id) => {
                ring.use_key(KeyId(id)).map_err(invalid)?;
            }
            KeyChange::Remove(id) => {
                ring.remove(KeyId(id)).map_err(invalid)?;
            }
        }
        self.record(current.revision + 1, &ring)
    }
}

/// Extracts the gossip keys and the servers from the state.
fn keys_and_servers(state: &State) -> (Option<GossipRecord>, Vec<ServerRecord>) {
    (state.gossip().cloned(), state.servers().cloned().collect())
}

/// Leader-only state carried between polls.
#[derive(Default)]
struct LeaderMemory {
    since: Option<Instant>,
    events: ServerEvents,
}

/// Combines the Raft and gossip views of the servers for the autopilot.
fn autopilot_view(
    store: &RaftStore,
    servers: &[ServerRecord],
    (members, with_files): (&[Member], &[NodeId]),
    leader_for: Duration,
    limit: Option<Duration>,
) -> AutopilotView {
    let raft_status = store.raft_status().borrow().clone();
    let progress = store.progress();
    let unix = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let settled = raft_status.servers.len() == servers.len()
        && servers.iter().all(|want| {
            let is = |s: &&prism_raft::Server| s.number == want.number;
            let found = raft_status.servers.iter().find(is);
            found.is_some_and(|s| s.address == want.address)
        });
    let observed = raft_status.servers.iter().filter_map(|server| {
        let record = servers.iter().find(|s| s.number == server.number)?;
        let member = members.iter().find(|m| m.id == record.id);
        let contact = progress.iter().find(|p| p.number == server.number);
        let me = server.number == store.number();
        let is_offline = |m: &&Member| matches!(m.state, MemberState::Down | MemberState::Left);
        Some(ObservedServer {
            id: record.id,
            is_self: me,
            voter: server.voter,
            since_contact: match contact.and_then(|p| p.last_contact) {
                _ if me => Duration::ZERO,
                Some(contact) => contact,
                None => leader_for,
            },
            offline_for: member
                .filter(is_offline)
                .map(|m| unix.saturating_sub(m.since)),
            alive: member.is_some_and(|m| m.state == MemberState::Alive),
            has_files: with_files.contains(&record.id),
        })
    });
    AutopilotView {
        servers: observed.collect(),
        leader_for,
        settled,
        limit,
    }
}

/// Runs until `stop` is cancelled: applies key changes, contacts new servers and, on the leader,
/// records server events.
pub(crate) async fn run(
    gossip_service: Arc<GossipService>,
    store: Arc<RaftStore>,
    mut leader_watch: LeaderWatch,
    stop: CancellationToken,
) {
    let (mut memory, mut contacted) = (LeaderMemory::default(), BTreeSet::new());
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("gossip"))
        .every(POLL_INTERVAL)
        .with_backoff(Backoff::new(RETRY_DELAY, RETRY_DELAY));
    loop {
        let leader = match leader_watch.observe() {
            LeaderState::Local(control) => Some(control),
            _ => None,
        };
        let poll = poll_once(
            &gossip_service,
            &store,
            leader.as_ref(),
            &mut memory,
            &mut contacted,
        );
        runner
            .round(async { poll.await.map_err(CallFailure::later) })
            .await;
        tokio::select! {
            () = runner.pause() => {}
            () = leader_watch.changed() => {}
            () = stop.cancelled() => break,
        }
    }
    gossip_service.leave().await;
}

/// Stores `ring` in the cluster state, encrypted with the current secret.
async fn store_ring(
    gossip_service: &GossipService,
    control: &Control,
    revision: u64,
    ring: &KeyRing,
) -> Result<(), String> {
    let next = gossip_service
        .record(revision, ring)
        .map_err(|why| why.message)?;
    let proposed = control
        .propose(Command::Cluster(ClusterCommand::SetGossipKeys(next)), None)
        .await;
    proposed.map(drop).map_err(|why| why.message)
}

async fn poll_once(
    gossip_service: &GossipService,
    store: &Arc<RaftStore>,
    leader: Option<&Control>,
    memory: &mut LeaderMemory,
    contacted: &mut BTreeSet<String>,
) -> Result<(), String> {
    let (record, servers) = match leader {
        Some(control) => control.read(keys_and_servers).await,
        None => {
            let state = prism_control::load_servers(&**store).await;
            keys_and_servers(&state.map_err(|why| why.to_string())?)
        }
    };
    let decrypted = record.as_ref().and_then(|r| gossip_service.decrypt_ring(r));
    match (decrypted, leader) {
        (Some((ring, true)), _) | (Some((ring, false)), None) => {
            gossip_service.apply_ring(ring).await?
        }
        // The root CA was rotated, so re-encrypt the same keys for servers that have the new one.
        (Some((ring, false)), Some(control)) => {
            let revision = record.map_or(0, |r| r.revision) + 1;
            store_ring(gossip_service, control, revision, &ring).await?;
            tracing::info!("re-encrypted the gossip keys for the new root CA");
            gossip_service.apply_ring(ring).await?;
        }
        // The first leader generates the keys. They are also rewritten if no secret decrypts them,
        // reusing the running ring if there is one.
        (None, Some(control)) => {
            let running = gossip_service.running.read().await;
            let current = running.as_ref().map(|gossip| gossip.keyring().ring());
            drop(running);
            let ring = match current {
                Some(ring) => ring,
                None => KeyRing::new(GossipKey::generate().map_err(|why| why.to_string())?),
            };
            let revision = record.map_or(0, |r| r.revision) + 1;
            store_ring(gossip_service, control, revision, &ring).await?;
            gossip_service.apply_ring(ring).await?;
        }
        // The keys have not been replicated from the leader yet.
        (None, None) => return Ok(()),
    }
    gossip_service
        .contact_new_servers(&servers, contacted)
        .await;
    let Some(control) = leader else {
        *memory = LeaderMemory::default();
        gossip_service.retained().clear();
        return Ok(());
    };
    let since = *memory.since.get_or_insert_with(Instant::now);
    let members = gossip_service.members().await;
    memory
        .events
        .record_changes(control, &servers, &members)
        .await;
    let limit = gossip_service.setup.remove_gone_after;
    let ids = servers.iter().map(|server| server.id);
    let with_files: Vec<NodeId> = control
        .read(|s| ids.filter(|id| s.holds_user_data(*id)).collect())
        .await;
    let elapsed = since.elapsed();
    let view = autopilot_view(store, &servers, (&members, &with_files), elapsed, limit);
    let plan = autopilot::plan_removal(&view);
    *gossip_service.retained() = plan.retained;
    if let Some(id) = plan.retire {
        let why = format!(
            "it was offline for more than {} s, and the remaining servers have a quorum",
            limit.unwrap_or_default().as_secs()
        );
        tracing::warn!(server = %id, %why, "automatically removing a server from the cluster");
        let retire = Command::Cluster(ClusterCommand::RetireServer { id, why });
        control.propose(retire, None).await.map_err(|e| e.message)?;
    }
    Ok(())
}
