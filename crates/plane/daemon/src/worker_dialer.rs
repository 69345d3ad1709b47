//! Finds the leader and keeps a worker's certificate valid, including after long outages and server changes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};

use prism_cluster::{
    DialedSession, LeaderHint, MemberError, Membership, ServerDirectory, dial_session, renew,
    unix_now, who_leads,
};
use prism_pki::{Lifetime, TrustStore};
use prism_types::Reason;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::error::NodeError;
use crate::identity::Identity;
use crate::joining::{JoinConfig, enter, resolve};
use crate::saved_addresses::SavedAddresses;

/// Of more servers than these some are long gone.
const SERVERS_MAX: usize = 64;

/// See the module.
pub(crate) struct Dialer {
    joining: JoinConfig,
    own: Identity,
    /// All servers that the cluster has, as it said last.
    known: std::sync::Mutex<Vec<String>>,
    me: Mutex<Membership>,
    trust: Arc<TrustStore>,
    rejoins: AtomicUsize,
    is_unsaved: AtomicBool,
    pub(crate) data: PathBuf,
}

/// Whether a server of the cluster says that this node is removed, denied or forgotten.
pub(crate) fn is_out(error: &NodeError) -> bool {
    match error {
        NodeError::Member(MemberError::Refused(why)) => why.reason == Reason::Forbidden,
        error => matches!(error, NodeError::Member(MemberError::KeptOut { .. })),
    }
}

/// Of two reasons the one that says more: that a server is away says least.
fn telling(one: NodeError, other: NodeError) -> NodeError {
    let is_away = |e: &NodeError| {
        matches!(
            e,
            NodeError::NoServer
                | NodeError::Unknown(..)
                | NodeError::Member(MemberError::Unreachable { .. })
        )
    };
    std::cmp::max_by_key(one, other, |e| (is_out(e), !is_away(e)))
}

/// Asks one server who leads; answers at which of its addresses it did.
async fn ask(
    server: String,
    me: Arc<Membership>,
    trust: Arc<TrustStore>,
) -> Result<(SocketAddr, ServerDirectory), NodeError> {
    let mut last = NodeError::NoServer;
    for address in resolve(&server).await? {
        match who_leads(address, &me, trust.clone()).await {
            Ok(said) => return Ok((address, said)),
            Err(e) => last = telling(last, NodeError::Member(e)),
        }
    }
    Err(last)
}

impl Dialer {
    pub(crate) fn new(
        data: PathBuf,
        mut joining: JoinConfig,
        own: Identity,
        me: Membership,
    ) -> Result<Self, NodeError> {
        let before = SavedAddresses::load(&data);
        if joining.servers.is_empty() {
            joining.servers = before.told;
        }
        Ok(Self {
            joining,
            own,
            known: std::sync::Mutex::new(before.servers),
            trust: me.trust().map_err(NodeError::Member)?,
            me: Mutex::new(me),
            rejoins: AtomicUsize::new(0),
            is_unsaved: AtomicBool::new(false),
            data,
        })
    }

    /// Of its certificate.
    pub(crate) async fn life(&self) -> Lifetime {
        self.me.lock().await.life
    }

    /// Reads the node's identity, unless a dial or a renewal is using it.
    pub(crate) fn try_with_identity<T>(&self, read: impl FnOnce(&Membership) -> T) -> Option<T> {
        self.me.try_lock().ok().map(|me| read(&me))
    }

    /// Every server that it knows of, first those that it was told.
    fn all(&self) -> Vec<String> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let told = &self.joining.servers;
        told.iter()
            .chain(known.iter().filter(|s| !told.contains(s)))
            .cloned()
            .collect()
    }

    /// A connection to the leader. All servers are asked at once where it is: an address that is gone takes seconds to say nothing.
    pub(crate) async fn dial(&self) -> Result<DialedSession, NodeError> {
        let mut last = NodeError::NoServer;
        // If that fails, it may be this machine's clock that is wrong.
        if !self.life().await.covers(unix_now())
            && let Err(e) = self.renew().await
        {
            last = e;
        }
        let mut me = self.me.lock().await;
        let shown = Arc::new(me.copy().map_err(NodeError::Member)?);
        let ask = |server| ask(server, shown.clone(), self.trust.clone());
        let mut asked: JoinSet<_> = self.all().into_iter().map(ask).collect();
        while let Some(Ok(answer)) = asked.join_next().await {
            let dialled = match answer {
                Ok((address, said)) => self.led(address, said, &mut me).await,
                Err(e) => Err(e),
            };
            match dialled {
                Ok(dialled) => {
                    // Cut off, they would be counted as refused at the other end.
                    asked.detach_all();
                    return Ok(dialled);
                }
                Err(e) => last = telling(last, e),
            }
        }
        Err(last)
    }

    /// A connection to the leader, as this server knows it.
    async fn led(
        &self,
        address: SocketAddr,
        said: ServerDirectory,
        me: &mut Membership,
    ) -> Result<DialedSession, NodeError> {
        let leader = match &said.leads {
            LeaderHint::Me => vec![address],
            LeaderHint::Other(leader) => resolve(leader).await?,
            LeaderHint::Nobody => Vec::new(),
        };
        self.learn(said);
        let mut last = NodeError::NoLeader;
        for leader in leader {
            // Another's list may be behind.
            if leader != address
                && let Ok(said) = who_leads(leader, me, self.trust.clone()).await
            {
                self.learn(said);
            }
            match dial_session(leader, me, self.trust.clone()).await {
                Ok(dialled) if dialled.differs => return self.along(leader, me, dialled).await,
                Ok(dialled) => return Ok(dialled),
                Err(e) => last = NodeError::Member(e),
            }
        }
        Err(last)
    }

    fn learn(&self, said: ServerDirectory) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        take_over(&mut known, said.servers, said.leads == LeaderHint::Me);
        drop(known);
        SavedAddresses {
            told: self.joining.servers.clone(),
            servers: self.all(),
            ..SavedAddresses::default()
        }
        .save(&self.data);
    }

    /// Comes along with a change of the root: a new certificate and new roots, and a connection with them. If there are none yet, the
    /// connection that there is will do.
    async fn along(
        &self,
        leader: SocketAddr,
        me: &mut Membership,
        dialled: DialedSession,
    ) -> Result<DialedSession, NodeError> {
        // With a certificate that it could not keep it would count as come along, and be locked out at its next start.
        let renewed = match me.save(&self.data) {
            Ok(()) => renew(leader, me, self.trust.clone()).await,
            full => full,
        };
        if let Err(why) = renewed {
            tracing::warn!(%why, "cannot get a new certificate for the root CA rotation; will retry");
            return Ok(dialled);
        }
        drop(dialled);
        self.keep(me)?;
        tracing::info!("renewed this node's certificate for the root CA rotation");
        let again = dial_session(leader, me, self.trust.clone()).await;
        again.map_err(NodeError::Member)
    }

    fn keep(&self, me: &Membership) -> Result<(), NodeError> {
        let saved = me.save(&self.data);
        self.is_unsaved.store(saved.is_err(), Ordering::Relaxed);
        saved.map_err(NodeError::Member)
    }

    /// Writes down a certificate that the disk did not take when it was new.
    pub(crate) async fn keep_unsaved(&self) {
        if self.is_unsaved.load(Ordering::Relaxed) {
            let _tried_again_later = self.keep(&*self.me.lock().await);
        }
    }

    /// Gets a new certificate from any server.
    pub(crate) async fn renew(&self) -> Result<(), NodeError> {
        let mut last = NodeError::NoServer;
        for server in self.all() {
            for address in resolve(&server).await.unwrap_or_default() {
                let mut me = self.me.lock().await;
                match renew(address, &mut me, self.trust.clone()).await {
                    Ok(()) => return self.keep(&me),
                    Err(e) => last = telling(last, NodeError::Member(e)),
                }
            }
        }
        Err(last)
    }

    /// Joins again with its token and the key that it has.
    pub(crate) async fn rejoin(&self) -> Result<(), NodeError> {
        // Another first each time: what a denied server signs is of no use.
        let mut servers = self.all();
        let first = self.rejoins.fetch_add(1, Ordering::Relaxed) % servers.len().max(1);
        servers.rotate_left(first);
        let joining = JoinConfig {
            servers,
            token: self.joining.token,
        };
        let mut me = self.me.lock().await;
        *me = enter(&self.data, &joining, &self.own, &me.key, None).await?;
        self.trust
            .set_roots(&me.roots)
            .map_err(|e| NodeError::Member(e.into()))
    }
}

/// Takes over which servers there are. The leader knows; what another says may be of long ago, before those came that are left now, so
/// nobody is forgotten for its word.
pub fn take_over(known: &mut Vec<String>, said: Vec<String>, by_leader: bool) {
    if said.is_empty() {
        return;
    }
    if by_leader || known.len() > SERVERS_MAX {
        *known = said;
        return;
    }
    for server in said {
        if !known.contains(&server) {
            known.push(server);
        }
    }
}
