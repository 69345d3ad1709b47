//! Runs gossip between servers once the cluster's keys are known. Gossip is a hint that feeds events, `peer
//! ls` and, together with Raft, dead server removal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use prism_control::{Control, LeaderState, LeaderWatch};
use prism_gateway::{GossipHint, GossipStats, HintState, KeyChange, KeyName};
use prism_gossip::{
    Config, DropReason, Gossip, GossipKey, KeyId, KeyRing, Member, MemberIdentity, MemberState,
    QueryOutcome, Tags, open_ring, seal_ring,
};
use prism_raft::RaftStore;
use prism_state::{Command, GossipRecord, ServerRecord, State};
use prism_store::BoxFuture;
use prism_types::{Id, Labels, Name, NodeId, Reason, Rejection};
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use crate::autopilot::{self, AutopilotView, ObservedServer};
use crate::joining::resolve;
use crate::server_events::ServerEvents;

/// How often it is looked at what has changed.
const LOOK: Duration = Duration::from_secs(1);
/// How soon a start that failed is tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// How long a goodbye may take.
const GOODBYE: Duration = Duration::from_millis(500);
/// How long all may take to say which keys they have.
const REPORT: Duration = Duration::from_secs(2);

/// What gossip is started with.
pub(crate) struct GossipSetup {
    pub(crate) cluster: Id,
    /// What the keys are sealed with in the state, asked each time, for the root may be changed: the first now, and what others may still
    /// seal with.
    pub(crate) secrets: Box<dyn Fn() -> Vec<[u8; 32]> + Send + Sync>,
    pub(crate) id: NodeId,
    pub(crate) name: Name,
    pub(crate) number: u64,
    pub(crate) labels: Labels,
    /// Where members come to, over TCP: gossip has the same number of UDP.
    pub(crate) listens: SocketAddr,
    /// Where the others reach that.
    pub(crate) address: String,
    /// After how long a server that is gone is taken out.
    pub(crate) remove_gone_after: Option<Duration>,
}

/// This server's gossip, from before it runs until it has ended.
pub(crate) struct GossipService {
    setting: GossipSetup,
    running: tokio::sync::RwLock<Option<Gossip>>,
    /// Why those that are gone are not taken out, as the leader judged last.
    stays: Mutex<BTreeMap<NodeId, String>>,
}

impl std::fmt::Debug for GossipService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rumours").finish_non_exhaustive()
    }
}

fn refused(why: impl ToString) -> Rejection {
    Rejection::new(Reason::Invalid, why.to_string())
}

/// What a node says of itself beside its name. Labels are the cluster's to know; here is only whether they are the same.
fn tags(labels: &Labels) -> Tags {
    let mut digest = Sha256::new();
    for (key, value) in labels {
        digest.update(key.as_bytes());
        digest.update([0]);
        digest.update(value.as_bytes());
        digest.update([0]);
    }
    let sum: String = digest
        .finalize()
        .iter()
        .take(8)
        .map(|b| format!("{b:02x}"))
        .collect();
    let tags = [
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("labels", sum),
    ];
    let tags = tags.map(|(key, value)| (key.to_owned(), value));
    // These are few and short.
    Tags::new(tags.into()).unwrap_or_default()
}

impl GossipService {
    pub(crate) fn new(setting: GossipSetup) -> Arc<Self> {
        Arc::new(Self {
            setting,
            running: tokio::sync::RwLock::default(),
            stays: Mutex::default(),
        })
    }

    fn stays(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.stays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All that are known.
    async fn members(&self) -> Vec<Member> {
        match &*self.running.read().await {
            Some(gossip) => gossip.look().await.unwrap_or_default(),
            None => Vec::new(),
        }
    }

    fn record(&self, revision: u64, ring: &KeyRing) -> Result<GossipRecord, Rejection> {
        let no_secret = || Rejection::new(Reason::Internal, "this server has no root CA key");
        let secret = (self.setting.secrets)().into_iter().next();
        let sealed = seal_ring(ring, self.setting.cluster, &secret.ok_or_else(no_secret)?);
        let sealed = sealed.map_err(|why| Rejection::new(Reason::Internal, why.to_string()))?;
        Ok(GossipRecord {
            revision,
            keys: ring.ids().iter().map(|id| id.0).collect(),
            sealed,
        })
    }

    /// The ring of a record, and whether it is sealed with what is to be sealed with now.
    fn opened(&self, record: &GossipRecord) -> Option<(KeyRing, bool)> {
        let secrets = (self.setting.secrets)().into_iter().enumerate();
        let mut open = secrets.map(|(at, secret)| {
            let ring = open_ring(&record.sealed, self.setting.cluster, &secret).ok()?;
            Some((ring, at == 0))
        });
        open.find_map(|opened| opened)
    }

    /// The ring of a record.
    fn ring(&self, record: &GossipRecord) -> Option<KeyRing> {
        self.opened(record).map(|(ring, _)| ring)
    }

    /// Begins, with this ring.
    async fn start(&self, ring: KeyRing) -> Result<(), String> {
        let own = &self.setting;
        let advertise = resolve(&own.address).await.map_err(|why| why.to_string())?;
        let fits = |a: &&SocketAddr| own.listens.is_ipv6() || a.is_ipv4();
        let who = MemberIdentity {
            id: own.id,
            name: own.name.clone(),
            addresses: Vec::new(),
            raft: own.number,
            roles: "server".parse().into_iter().collect(),
        };
        let mut config = Config::new(own.cluster, who, ring);
        config.tags = tags(&own.labels);
        config.bind = own.listens;
        config.advertise = advertise.iter().find(fits).copied();
        let gossip = Gossip::start(config).await.map_err(|why| why.to_string())?;
        *self.running.write().await = Some(gossip);
        Ok(())
    }

    /// Runs with the ring that the cluster has.
    async fn follow(&self, ring: KeyRing) -> Result<(), String> {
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

    /// Looks for the servers that the cluster has and gossip does not know.
    async fn seek(&self, servers: &[ServerRecord], told: &mut BTreeSet<String>) {
        let running = self.running.read().await;
        let Some(gossip) = &*running else { return };
        let known = gossip.members();
        for server in servers {
            let there = known.iter().any(|m| m.id == server.id);
            if there || server.id == self.setting.id || !told.insert(server.address.clone()) {
                continue;
            }
            if let Ok(addresses) = resolve(&server.address).await
                && let Err(why) = gossip.join(&addresses).await
            {
                tracing::warn!(%why, "cannot contact a server through gossip");
            }
        }
    }

    /// Says goodbye, so that the others know that it was stopped.
    async fn end(&self) {
        if let Some(gossip) = self.running.write().await.take()
            && let Err(why) = gossip.leave(GOODBYE).await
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
            let stays = self.stays();
            let hint = |m: Member| GossipHint {
                id: m.id,
                state: match m.state {
                    MemberState::Alive => HintState::Alive,
                    MemberState::Suspect => HintState::Suspect,
                    MemberState::Down => HintState::Failed,
                    MemberState::Left => HintState::Left,
                },
                round_trip: m.round_trip,
                stays: stays.get(&m.id).cloned(),
            };
            members.into_iter().map(hint).collect()
        })
    }

    fn traffic(&self) -> BoxFuture<'_, Option<GossipStats>> {
        Box::pin(async {
            let running = self.running.read().await;
            let gossip = running.as_ref()?;
            let (counts, ring) = (gossip.counts(), gossip.keyring().ring());
            let refused = DropReason::NAMES.into_iter().zip(counts.refused);
            Some(GossipStats {
                keys: ring.ids().into_iter().map(key_name).collect(),
                sent: (counts.sent, counts.sent_bytes),
                received: (counts.received, counts.received_bytes),
                unsent: counts.unsent,
                refused: refused.collect(),
                held_up: counts.held_up,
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
            let answers = keyring.report(REPORT).await.unwrap_or_default();
            let keys = answers.into_iter().filter_map(|a| match a.outcome {
                QueryOutcome::Keys(keys) => Some((a.id, keys.into_iter().map(key_name).collect())),
                _ => None,
            });
            keys.collect()
        })
    }

    fn changed(&self, now: &GossipRecord, change: KeyChange) -> Result<GossipRecord, Rejection> {
        let ring = self.ring(now).ok_or_else(|| {
            let why = "this server cannot read the cluster's gossip keys and will generate new ones shortly";
            Rejection::retryable(Reason::WrongState, why)
        });
        let mut ring = ring?;
        match change {
            KeyChange::Install(given) => {
                let key: GossipKey = match given {
                    Some(text) => text.trim().parse().map_err(refused)?,
                    None => GossipKey::generate().map_err(refused)?,
                };
                let id = key.id();
                let new = ring.install(key).map_err(refused)?;
                if !new {
                    let why = format!("key {id} is already installed");
                    return Err(Rejection::new(Reason::Conflict, why));
                }
            }
            KeyChange::Use(id) => {
                ring.use_key(KeyId(id)).map_err(refused)?;
            }
            KeyChange::Remove(id) => {
                ring.remove(KeyId(id)).map_err(refused)?;
            }
        }
        self.record(now.revision + 1, &ring)
    }
}

/// What of the state gossip has to do with.
fn known(state: &State) -> (Option<GossipRecord>, Vec<ServerRecord>) {
    (state.gossip().cloned(), state.servers().cloned().collect())
}

/// What the leader remembers from one look to the next.
#[derive(Default)]
struct LeaderMemory {
    since: Option<Instant>,
    events: ServerEvents,
}

/// The servers as consensus and gossip see them, for the rule.
fn sight(
    store: &RaftStore,
    servers: &[ServerRecord],
    (members, with_files): (&[Member], &[NodeId]),
    leads: Duration,
    limit: Option<Duration>,
) -> AutopilotView {
    let standing = store.standing().borrow().clone();
    let progress = store.progress();
    let unix = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let settled = standing.servers.len() == servers.len()
        && servers.iter().all(|want| {
            let is = |s: &&prism_raft::Server| s.number == want.number;
            let found = standing.servers.iter().find(is);
            found.is_some_and(|s| s.address == want.address)
        });
    let seen = standing.servers.iter().filter_map(|server| {
        let record = servers.iter().find(|s| s.number == server.number)?;
        let member = members.iter().find(|m| m.id == record.id);
        let heard = progress.iter().find(|p| p.number == server.number);
        let me = server.number == store.number();
        let away = |m: &&Member| matches!(m.state, MemberState::Down | MemberState::Left);
        Some(ObservedServer {
            id: record.id,
            me,
            voter: server.voter,
            silent: match heard.and_then(|p| p.heard) {
                _ if me => Duration::ZERO,
                Some(heard) => heard,
                None => leads,
            },
            gone: member.filter(away).map(|m| unix.saturating_sub(m.since)),
            alive: member.is_some_and(|m| m.state == MemberState::Alive),
            has_files: with_files.contains(&record.id),
        })
    });
    AutopilotView {
        servers: seen.collect(),
        leads,
        settled,
        limit,
    }
}

/// Until it is told to stop: follows the keys, looks for servers, and tells what it hears while this server leads.
pub(crate) async fn keep(
    gossip_service: Arc<GossipService>,
    store: Arc<RaftStore>,
    mut seats: LeaderWatch,
    stop: CancellationToken,
) {
    let (mut lead, mut told) = (LeaderMemory::default(), BTreeSet::new());
    let mut quiet = false;
    loop {
        let here = match seats.look() {
            LeaderState::Here(control) => Some(control),
            _ => None,
        };
        let done = look(&gossip_service, &store, here.as_ref(), &mut lead, &mut told).await;
        if let Err(why) = &done
            && !quiet
        {
            tracing::warn!(%why, "gossip is not running on this server yet; will retry");
        }
        quiet = done.is_err();
        let wait = if quiet { AGAIN } else { LOOK };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = seats.changed() => {}
            () = stop.cancelled() => break,
        }
    }
    gossip_service.end().await;
}

/// Has the cluster keep these keys, sealed as they are to be now.
async fn reseal(
    gossip_service: &GossipService,
    control: &Control,
    revision: u64,
    ring: &KeyRing,
) -> Result<(), String> {
    let next = gossip_service
        .record(revision, ring)
        .map_err(|why| why.message)?;
    let proposed = control.propose(Command::SetGossipKeys(next), None).await;
    proposed.map(drop).map_err(|why| why.message)
}

async fn look(
    gossip_service: &GossipService,
    store: &Arc<RaftStore>,
    here: Option<&Control>,
    lead: &mut LeaderMemory,
    told: &mut BTreeSet<String>,
) -> Result<(), String> {
    let (record, servers) = match here {
        Some(control) => control.read(known).await,
        None => {
            let state = prism_control::servers(&**store).await;
            known(&state.map_err(|why| why.to_string())?)
        }
    };
    let opened = record.as_ref().and_then(|r| gossip_service.opened(r));
    match (opened, here) {
        (Some((ring, true)), _) | (Some((ring, false)), None) => {
            gossip_service.follow(ring).await?
        }
        // The root was changed: the same keys, for whoever has the new one.
        (Some((ring, false)), Some(control)) => {
            let revision = record.map_or(0, |r| r.revision) + 1;
            reseal(gossip_service, control, revision, &ring).await?;
            tracing::info!("re-encrypted the gossip keys for the new root CA");
            gossip_service.follow(ring).await?;
        }
        // The first leader makes them; and anew, when none of the secrets fits: what runs goes on with what it has.
        (None, Some(control)) => {
            let running = gossip_service.running.read().await;
            let kept = running.as_ref().map(|gossip| gossip.keyring().ring());
            drop(running);
            let ring = match kept {
                Some(ring) => ring,
                None => KeyRing::new(GossipKey::generate().map_err(|why| why.to_string())?),
            };
            let revision = record.map_or(0, |r| r.revision) + 1;
            reseal(gossip_service, control, revision, &ring).await?;
            gossip_service.follow(ring).await?;
        }
        // Nothing has come from the leader yet.
        (None, None) => return Ok(()),
    }
    gossip_service.seek(&servers, told).await;
    let Some(control) = here else {
        *lead = LeaderMemory::default();
        gossip_service.stays().clear();
        return Ok(());
    };
    let since = *lead.since.get_or_insert_with(Instant::now);
    let members = gossip_service.members().await;
    lead.events.tell(control, &servers, &members).await;
    let limit = gossip_service.setting.remove_gone_after;
    let ids = servers.iter().map(|server| server.id);
    let with_files: Vec<NodeId> = control
        .read(|s| ids.filter(|id| s.has_parked(*id)).collect())
        .await;
    let seen = sight(
        store,
        &servers,
        (&members, &with_files),
        since.elapsed(),
        limit,
    );
    let verdict = autopilot::judge(&seen);
    *gossip_service.stays() = verdict.stays;
    if let Some(id) = verdict.retire {
        let why = format!(
            "it was offline for more than {} s, and the remaining servers have a quorum",
            limit.unwrap_or_default().as_secs()
        );
        tracing::warn!(server = %id, %why, "automatically removing a server from the cluster");
        let retired = control
            .propose(Command::RetireServer { id, why }, None)
            .await;
        retired.map_err(|why| why.message)?;
    }
    Ok(())
}
