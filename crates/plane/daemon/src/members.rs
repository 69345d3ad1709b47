//! Sets up a server's cluster identity and listener. The first server creates the CA when it first listens;
//! others join with a token. A restarted server keeps its identity.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prism_cluster::{ClusterListener, ListenerDeps, MemberError, Membership, unix_now};
use prism_control::{Control, LeaderWatch};
use prism_gateway::{Gateway, JoinEndpoint};
use prism_gossip::mdns::Announcement;
use prism_pki::{ClusterId, Role};
use prism_state::{Command, MemberRecord, MemberRole};
use prism_types::{Name, Reason, Rejection, TimeMs, TokenId};
use prism_vault::Vault;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::bootstrap::{self, BootstrapOutcome};
use crate::error::NodeError;
use crate::gossip::{GossipService, GossipSetup};
use crate::identity::{self, Identity};
use crate::joining::{JoiningServer, enter, fresh_id, joining_key, lock, resolve};
use crate::saved_addresses::{self, SavedAddresses};
use crate::services::ClusterExposure;
use crate::store_backend::StoreBackend;
use crate::{JoinConfig, NodeConfig, advertise, join_check, lan};

/// Where a server that joins others listens, unless it is told.
const SERF: ([u8; 4], u16) = ([0, 0, 0, 0], 4200);
/// How long the first commit of a cluster may take.
const BEGIN: Duration = Duration::from_secs(10);
/// How long an answer at a server's former address is waited for.
const PROBE_WAIT: Duration = Duration::from_secs(1);
/// Says that a directory has had a store.
const STORED: &str = "stored";

/// A server before its store is open.
pub(crate) struct StartingServer {
    /// Who it is, if it is a member yet.
    pub(crate) me: Option<Membership>,
    /// Whether an empty store begins a cluster.
    pub(crate) founds: bool,
    /// Where the others reach it, if it listens.
    pub(crate) advertised: Option<String>,
    /// Servers that it was told of.
    pub(crate) peers: Vec<String>,
    pub(crate) lock: Option<fs::File>,
    /// Whether it needs an authority although nobody comes to it.
    signs: bool,
    listener: Option<TcpListener>,
    /// Who this node is, once that was read.
    pub(crate) own: Option<Identity>,
    /// Where it listens.
    listens: Option<SocketAddr>,
    /// For the next start, once this one has the directory.
    pub(crate) remembered: SavedAddresses,
    /// What signs for members, if that is not the cluster's own authority.
    pub(crate) vault: Option<Arc<Vault>>,
}

/// What signs for a cluster is what it was founded with.
fn same_issuer(data: &Path, me: &Membership, by_vault: bool) -> Result<(), NodeError> {
    let data = data.display();
    match (me.vault.is_some(), by_vault) {
        (true, false) => Err(NodeError::Foreign(format!(
            "{data} belongs to a cluster that gets its certificates from Vault; start this server with --issuer=vault and the --vault-* flags"
        ))),
        (false, true) => Err(NodeError::Foreign(format!(
            "{data} belongs to a cluster that uses the built-in certificate authority; start this server without --issuer=vault; to switch to Vault, create a new cluster with that flag and restore a backup into it"
        ))),
        _ => Ok(()),
    }
}

/// What a directory says of who it is.
pub(crate) fn kept(data: &Path) -> Result<Option<Membership>, NodeError> {
    let kept = Membership::load(data).map_err(NodeError::Member)?;
    match kept {
        Some(me) if me.role != Role::Server => Err(NodeError::Foreign(format!(
            "{} is the directory of a {}, but this node was started as a server",
            data.display(),
            me.role
        ))),
        Some(_) if data.join(STORED).exists() && !data.join("store/format").exists() => {
            Err(NodeError::StoreGone(data.display().to_string()))
        }
        kept => Ok(kept),
    }
}

/// Listens for members, if this server is to, and joins others if it has not yet.
pub(crate) async fn prepare(
    config: &NodeConfig,
    kept: Option<Membership>,
) -> Result<StartingServer, NodeError> {
    let data = &config.data_dir;
    let joins = config.join.as_ref().filter(|_| kept.is_none());
    // One that has decided to found goes on with that.
    let founding = kept.is_none() && config.expect.is_some() && bootstrap::founds(data)?;
    if let Some(me) = &kept {
        same_issuer(data, me, config.vault.is_some())?;
    }
    let vault = config.vault.clone().map(Vault::new).transpose();
    let vault = vault.map_err(NodeError::Vault)?.map(Arc::new);
    let mut opening = StartingServer {
        founds: kept.is_none() && (config.join.is_none() || founding),
        me: kept,
        advertised: None,
        peers: config
            .join
            .as_ref()
            .map_or_else(Vec::new, |j| j.servers.clone()),
        lock: None,
        signs: (config.api_tls && config.tls.is_none()) || config.grpc.is_some(),
        listener: None,
        own: None,
        listens: None,
        remembered: SavedAddresses::default(),
        vault,
    };

    // Before any port is asked for, which whoever has the directory has too.
    opening.lock = Some(lock(data)?);
    if let Some(join) = joins.filter(|_| data.join("store").exists() && !founding) {
        if join.token.is_none() && config.expect.is_none_or(|e| e.token.is_none()) {
            return Err(NodeError::NoToken);
        }
        crate::unused::put_aside(data).await?;
    }
    if let Some(place) = opening.place(config) {
        opening.listen(config, place).await?;
    }
    Ok(opening)
}

/// What a token is made of: its public half, and its secret.
pub(crate) fn token_parts() -> (TokenId, [u8; 32]) {
    let mut bytes = [0; 48];
    let n = rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty());
    assert_eq!(n, Ok(bytes.len()), "the kernel gives random bytes");
    let (mut secret, mut entropy) = ([0; 32], [0; 16]);
    secret.copy_from_slice(&bytes[..32]);
    entropy.copy_from_slice(&bytes[32..]);
    let ms = u64::try_from(unix_now()).unwrap_or_default() * 1000;
    (TokenId::new(ms, u128::from_le_bytes(entropy)), secret)
}

/// The id of the cluster, which the leader's first commit gives it.
async fn begun(control: &Control) -> Result<ClusterId, NodeError> {
    let mut changed = control.changed();
    let given = async {
        loop {
            if let Some(cluster) = control.read(|s| s.cluster()).await {
                return ClusterId(cluster);
            }
            // Whoever tells of changes is held by this handle.
            let _told = changed.changed().await;
        }
    };
    let late = |_| {
        let why = "the cluster has no ID yet; restart prismd";
        NodeError::Refused(Rejection::retryable(Reason::Internal, why))
    };
    tokio::time::timeout(BEGIN, given).await.map_err(late)
}

/// Where a server listens for members.
struct ListenAddresses {
    serf: SocketAddr,
    /// That of the start before.
    port: Option<u16>,
    advertise: Option<String>,
}

impl StartingServer {
    /// Where it is told; a member that is not told listens where it did.
    fn place(&self, config: &NodeConfig) -> Option<ListenAddresses> {
        let before = self
            .me
            .as_ref()
            .map(|_| SavedAddresses::load(&config.data_dir))
            .unwrap_or_default();
        let store_knows = self.me.is_some() && config.etcd.is_none();
        let usual =
            (!store_knows && (config.join.is_some() || self.number() > 1)).then(|| SERF.into());
        Some(ListenAddresses {
            serf: config.serf.or(before.serf).or(usual)?,
            port: before.serf.map(|at| at.port()),
            advertise: config
                .advertise
                .clone()
                .or(before.advertise.filter(|_| config.serf.is_none())),
        })
    }

    /// Listens for members, and joins if it is none yet.
    async fn listen(
        &mut self,
        config: &NodeConfig,
        place: ListenAddresses,
    ) -> Result<(), NodeError> {
        let ListenAddresses {
            serf,
            port,
            advertise,
        } = place;
        let listening = saved_addresses::listen(serf, port).await;
        let (listener, listens) = listening.map_err(|e| NodeError::Serf(serf, e))?;
        let mut found: Vec<SocketAddr> = Vec::new();
        for server in &self.peers {
            found.extend(resolve(server).await.unwrap_or_default());
        }
        let before = SavedAddresses::load(&config.data_dir);
        if self.peers.is_empty() && self.me.is_some() {
            // Only to be asked who leads: they may be gone, and say nothing of where this one is.
            self.peers = before.told;
        }
        let before = before.chosen.map(|at| at.ip());
        let (address, why) = advertise::choose(advertise.as_deref(), listens, &found, before)
            .map_err(NodeError::Advertise)?;
        tracing::info!(%address, %why, "advertising this address to other nodes");
        join_check::check(config, self.me.as_ref(), Some(&address)).await?;
        if let Some(joining) = config.join.as_ref().filter(|_| self.me.is_none()) {
            self.come(config, joining, &listener, &address).await?;
        }
        let is_chosen = advertise.is_none() && listens.ip().is_unspecified();
        let chosen = address.parse().ok().filter(|_| is_chosen);
        self.advertised = Some(address);
        self.listener = Some(listener);
        self.listens = Some(listens);
        self.remembered = SavedAddresses {
            serf: Some(listens),
            advertise,
            chosen,
            told: self.peers.clone(),
            ..SavedAddresses::default()
        };
        Ok(())
    }

    /// A member that was told nothing and remembers nothing, as after an upgrade, listens where its store says that the others look for it.
    pub(crate) async fn listen_as_stored(
        &mut self,
        config: &NodeConfig,
        store: &StoreBackend,
    ) -> Result<(), NodeError> {
        let (StoreBackend::Raft(raft), Some(_), None) = (store, &self.me, &self.listener) else {
            return Ok(());
        };
        if !store.has_others() && self.number() == 1 && config.join.is_none() {
            return Ok(());
        }
        let servers = raft.standing().borrow().servers.clone();
        let own = servers
            .iter()
            .find(|s| s.number == self.number() && config.advertise.is_none());
        let serf = match own.and_then(|own| own.address.parse::<SocketAddr>().ok()) {
            Some(at) if at.ip().is_loopback() || at.is_ipv6() => at,
            Some(at) => (SERF.0, at.port()).into(),
            None => SERF.into(),
        };
        self.listen(
            config,
            ListenAddresses {
                serf,
                port: None,
                advertise: config.advertise.clone(),
            },
        )
        .await
    }

    /// Whether it has what one of several servers needs, if it is one; and if it is the only one, whether it does not run already.
    pub(crate) async fn fits(&self, data: &Path, store: &StoreBackend) -> Result<(), NodeError> {
        let data = data.display().to_string();
        if self.me.is_none() && store.has_others() {
            return Err(NodeError::NoIdentity(data));
        }
        if self.listener.is_none() && !store.others(std::iter::empty()).is_empty() {
            return Err(NodeError::NoSerf(data));
        }
        match self.answering_original(store).await {
            Some(address) => Err(crate::peer_dialer::runs_at(&address)),
            None => Ok(()),
        }
    }

    /// The former address of a cluster's only server, if that cluster answers there. This process answers nobody yet.
    async fn answering_original(&self, store: &StoreBackend) -> Option<String> {
        let (StoreBackend::Raft(raft), true) = (store, store.is_alone()) else {
            return None;
        };
        let former = raft.standing().borrow().servers.first()?.address.clone();
        if former.is_empty() || self.advertised.as_ref()? == &former {
            return None;
        }
        let pin = prism_pki::pins_in(&self.me.as_ref()?.roots).ok()?.pop()?;
        let answer = async {
            let address = *resolve(&former).await.ok()?.first()?;
            prism_cluster::probe(address, pin).await.ok()
        };
        tokio::time::timeout(PROBE_WAIT, answer).await.ok()??;
        Some(former)
    }

    /// Joins others for the first time, or founds a cluster together with them.
    async fn come(
        &mut self,
        config: &NodeConfig,
        joining: &JoinConfig,
        listener: &TcpListener,
        address: &str,
    ) -> Result<(), NodeError> {
        let data = &config.data_dir;
        let own = identity::load(data, config.name.as_ref(), fresh_id())
            .map_err(|e| NodeError::Directory(data.display().to_string(), e))?;
        match config.expect {
            Some(expect) => {
                match bootstrap::gather(config, expect, listener, (&own, address)).await? {
                    BootstrapOutcome::Founds => self.founds = true,
                    BootstrapOutcome::Joined(me) => self.me = Some(*me),
                }
            }
            None => {
                let key = joining_key(data)?;
                let serves = JoiningServer {
                    address: address.to_owned(),
                    on_etcd: config.etcd.is_some(),
                    by_vault: config.vault.is_some(),
                };
                let me = enter(data, joining, &own, &key, Some(serves)).await?;
                let _only_a_copy = fs::remove_file(data.join("joining.key"));
                self.me = Some(me);
            }
        }
        self.own = Some(own);
        Ok(())
    }

    /// The cluster listener's addresses, from which the tunnel listener takes its defaults.
    pub(crate) fn exposure(&self) -> ClusterExposure<'_> {
        match (self.listens, self.advertised.as_deref()) {
            (Some(listen), Some(advertised)) => ClusterExposure::Server { listen, advertised },
            _ => ClusterExposure::Standalone,
        }
    }

    /// Its number in the configuration of the store.
    pub(crate) fn number(&self) -> u64 {
        self.me.as_ref().map_or(1, Membership::number)
    }

    /// Who this node is. Only a server that is alone takes another name.
    pub(crate) fn identity(
        &mut self,
        data: &Path,
        name: Option<&Name>,
        is_alone: bool,
    ) -> Result<Identity, NodeError> {
        let directory = |e| NodeError::Directory(data.display().to_string(), e);
        let before = identity::kept(data).map_err(directory)?;
        if let (Some(me), Some(before), Some(name)) = (&self.me, &before, name)
            && me.node == before.id
            && before.name != *name
            && !is_alone
        {
            return Err(NodeError::Renamed(before.name.clone(), name.clone()));
        }
        let own = match self.own.take() {
            Some(own) => own,
            None => identity::load(data, name, fresh_id()).map_err(directory)?,
        };
        match &self.me {
            Some(me) if me.node != own.id => Err(NodeError::Foreign(format!(
                "{} belongs to {} {}, but this is server {}",
                data.join("identity.json").display(),
                me.role,
                me.node,
                own.id
            ))),
            _ => Ok(own),
        }
    }

    /// Founds the authority of a new cluster, if it listens for members for the first time. It is kept before it is told to the cluster,
    /// so that a crash in between is made good by the next start.
    pub(crate) async fn found(
        &mut self,
        data: &Path,
        seats: &LeaderWatch,
        own: &Identity,
    ) -> Result<(), NodeError> {
        if let Some(me) = &mut self.me {
            // It may have been off for longer than its certificate is good.
            match &self.vault {
                Some(vault) => {
                    if let Err(why) = me.renew_by(vault).await {
                        tracing::error!(%why, "cannot renew this server's certificate; will retry");
                    }
                }
                None => drop(me.renew_own(unix_now()).map_err(NodeError::Member)?),
            }
            if let Err(why) = me.save(data) {
                tracing::warn!(%why, "cannot save the new certificate; using it anyway");
            }
        }
        let Some(control) = seats
            .here()
            .filter(|_| self.advertised.is_some() || self.signs)
        else {
            return Ok(());
        };
        let cluster = begun(&control).await?;
        let me = match &mut self.me {
            Some(me) if me.cluster != cluster => {
                return Err(NodeError::Foreign(format!(
                    "{} identifies a server of cluster {}, but the store belongs to cluster {cluster}",
                    data.join("identity.json").display(),
                    me.cluster
                )));
            }
            Some(me) => me,
            none => {
                let me = match &self.vault {
                    Some(vault) => Membership::found_by(vault, cluster, own.id).await,
                    None => Membership::found(cluster, own.id, unix_now()),
                };
                let me = me.map_err(NodeError::Member)?;
                me.save(data).map_err(NodeError::Member)?;
                none.insert(me)
            }
        };
        let Some(address) = self.advertised.clone() else {
            // It signs for its API alone: nobody comes to it.
            return Ok(());
        };
        let member = MemberRecord {
            id: me.node,
            role: MemberRole::Server,
            name: own.name.clone(),
            key: me.key.pin().0,
            labels: prism_types::Labels::new(),
            token: None,
            joined: TimeMs(0),
        };
        let found = Command::Found { member, address };
        control
            .propose(found, None)
            .await
            .map_err(NodeError::Refused)?;
        Ok(())
    }

    /// How others join by this server, if they can.
    pub(crate) fn joining(&self) -> Result<Option<JoinEndpoint>, NodeError> {
        let (Some(me), Some(address)) = (&self.me, &self.advertised) else {
            return Ok(None);
        };
        let pin = me.root_pin().ok_or_else(|| {
            let why =
                "this server does not have its cluster's root certificate; restore its identity.json";
            NodeError::Refused(Rejection::new(Reason::Lost, why))
        })?;
        Ok(Some(JoinEndpoint {
            pin,
            address: address.clone(),
        }))
    }

    /// This server's gossip, if it is a member, listens, and has what servers seal with.
    pub(crate) fn gossip(
        &self,
        config: &NodeConfig,
        own: &Identity,
        desk: &Arc<crate::api::AuthorityHandle>,
    ) -> Option<Arc<GossipService>> {
        let me = self.me.as_ref()?;
        let first = me.sealing_secrets();
        if first.is_empty() {
            return None;
        }
        let desk = desk.clone();
        Some(GossipService::new(GossipSetup {
            cluster: me.cluster.0,
            secrets: Box::new(move || desk.sealing_secrets().unwrap_or_else(|| first.clone())),
            id: me.node,
            name: own.name.clone(),
            number: self.number(),
            labels: config.labels.clone(),
            listens: self.listens?,
            address: self.advertised.clone()?,
            remove_gone_after: config.remove_gone_after,
        }))
    }

    /// Announces this server on the local network, if it is a member, listens, and is told to.
    pub(crate) fn announce(&self, config: &NodeConfig, own: &Identity) -> Option<Announcement> {
        let (me, listens) = (self.me.as_ref()?, self.listens?);
        config
            .announce_mdns
            .then(|| lan::tell(me.cluster.0, &own.name, listens.port()))?
    }

    /// Opens the door to the others, if it is a member and listens.
    pub(crate) async fn open(
        &mut self,
        tasks: &mut Vec<JoinHandle<()>>,
        seats: &LeaderWatch,
        store: &StoreBackend,
        gateway: &Gateway,
        data: &Path,
        (stop, close): (&CancellationToken, &CancellationToken),
    ) -> Result<Option<Arc<ClusterListener>>, NodeError> {
        let directory = |e| NodeError::Directory(data.display().to_string(), e);
        let (Some(address), Some(socket)) = (self.advertised.clone(), self.listener.take()) else {
            return Ok(None);
        };
        let Some(me) = self.me.take() else {
            return Ok(None);
        };
        let raft = store.replicates();
        if raft.is_some() {
            fs::write(data.join(STORED), "").map_err(directory)?;
        }
        let api = gateway.clone();
        let links = ListenerDeps {
            seats: seats.clone(),
            store: store.store(),
            address,
            on_etcd: raft.is_none(),
            raft,
            api: Some(Arc::new(move |stream| {
                let gateway = api.clone();
                Box::pin(async move {
                    gateway.answer(stream).await;
                    Ok(())
                })
            })),
        };
        let listener = ClusterListener::new(links, me).map_err(NodeError::Member)?;
        if let Some(vault) = &self.vault {
            listener.issue_by(vault.clone());
        }
        self.remembered.save(data);
        if let StoreBackend::Raft(store) = store {
            let standing = store.standing();
            listener.follow_configuration(move |number| {
                standing.borrow().with_leaving().any(|s| s.number == number)
            });
        }
        // Nobody who was removed comes in between.
        listener.settle(data).await;
        let serve = prism_cluster::serve(
            socket,
            listener.clone(),
            crate::open_files::for_strangers(),
            stop.clone(),
            close.clone(),
        );
        let tend = listener.clone().tend(data.to_owned(), stop.clone());
        tasks.push(prism_spawn::task(tend));
        // The port outlives `tasks`, because handing over leadership needs it.
        prism_spawn::task(serve);
        Ok(Some(listener))
    }
}

impl NodeError {
    /// The code of the page about what went wrong between members.
    pub(crate) fn member_code(error: &MemberError) -> &'static str {
        use prism_types::Fault;
        match error {
            MemberError::Unreachable { .. } | MemberError::Unknown(..) => {
                Fault::Unreachable.as_code()
            }
            MemberError::Protocol { .. } | MemberError::OtherProtocol { .. } => {
                Fault::NotPrism.as_code()
            }
            MemberError::NotTrusted { .. } | MemberError::KeptOut { .. } => {
                Reason::Unauthenticated.as_code()
            }
            MemberError::Refused(why) => why.reason.as_code(),
            MemberError::Identity(_) => Reason::Internal.as_code(),
            MemberError::Kept(e) if e.kind() == std::io::ErrorKind::InvalidData => {
                Fault::DataDamaged.as_code()
            }
            MemberError::Kept(e) if e.kind() == std::io::ErrorKind::Unsupported => {
                Fault::DataForeign.as_code()
            }
            MemberError::Kept(_) => Fault::DataDir.as_code(),
        }
    }
}
