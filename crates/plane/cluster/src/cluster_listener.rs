//! A server's identity, trust settings and outgoing cluster connections, shared by [`crate::accept`],
//! [`crate::admission`] and [`crate::maintenance`].

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use prism_control::LeaderWatch;
use prism_pki::{ClusterId, CommonToken, DenyList, TrustStore};
use prism_store::{BoxFuture, Store};
use prism_types::NodeId;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::alpn;
use crate::api::ApiFace;
use crate::bootstrap::JoinedServer;
use crate::connections::{Connections, Counts};
use crate::rotation::RotationWatch;
use crate::server_addresses::ServerAddresses;
use crate::tls::{ServerTlsConfigs, tls_configs};
use crate::{DialedSession, MemberError, Membership};

/// A connection with another server at its end.
pub type Stream = TlsStream<TcpStream>;

/// What is done with one, until it ends; why, if what came was not taken (invalid data, or another error).
pub type StreamHandler =
    Arc<dyn Fn(Stream) -> BoxFuture<'static, std::io::Result<()>> + Send + Sync>;

/// What a listener is linked with.
#[derive(Clone)]
pub struct ListenerDeps {
    /// Who leads.
    pub seats: LeaderWatch,
    /// What this server knows when it does not.
    pub store: Arc<dyn Store>,
    /// Where the others reach it.
    pub address: String,
    /// For connections that replicate the store, if there are other servers.
    pub raft: Option<StreamHandler>,
    /// For connections with requests to the API.
    pub api: Option<StreamHandler>,
    /// Whether an etcd keeps the cluster's state: servers that take it to be elsewhere are not let in.
    pub on_etcd: bool,
}

impl std::fmt::Debug for ListenerDeps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenerDeps")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

/// A server of a cluster, to which others come.
pub struct ClusterListener {
    pub(crate) links: ListenerDeps,
    pub(crate) trust: Arc<TrustStore>,
    pub(crate) connections: Arc<Connections>,
    #[doc(hidden)]
    pub cluster: ClusterId,
    /// Whom the API takes for clients.
    pub(crate) client_trust: Arc<TrustStore>,
    pub(crate) api: Mutex<Option<ApiFace>>,
    pub(crate) rotation: Mutex<RotationWatch>,
    /// What signs for members, if that is not the cluster's own authority.
    pub(crate) vault: OnceLock<Arc<prism_vault::Vault>>,
    me: Mutex<Membership>,
    pub(crate) tls_configs: Mutex<Arc<ServerTlsConfigs>>,
    pub(crate) server_addresses: ServerAddresses,
    /// Whether the store's configuration has the server of a number.
    pub(crate) configured: OnceLock<Box<dyn Fn(u64) -> bool + Send + Sync>>,
    /// For those who have the common token, if this server was started with it.
    pub(crate) cohort: Mutex<Option<Arc<ServerConfig>>>,
}

impl std::fmt::Debug for ClusterListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterListener")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// Now, in Unix seconds.
pub fn unix_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
    })
}

impl ClusterListener {
    /// A server that is this member.
    ///
    /// # Errors
    /// When it is no server, or its certificate is not good.
    pub fn new(links: ListenerDeps, me: Membership) -> Result<Arc<Self>, MemberError> {
        let trust = me.trust()?;
        let connections = Arc::default();
        Ok(Arc::new(Self {
            server_addresses: ServerAddresses::new(&links.address),
            cohort: Mutex::default(),
            links,
            tls_configs: Mutex::new(Arc::new(tls_configs(&me, &trust, &connections)?)),
            client_trust: me.trust()?,
            api: Mutex::default(),
            rotation: Mutex::default(),
            vault: OnceLock::new(),
            configured: OnceLock::new(),
            trust,
            connections,
            cluster: me.cluster,
            me: Mutex::new(me),
        }))
    }

    /// A connection to another server (`HOST:PORT`), for what the protocol says.
    pub(crate) fn dial<'a>(
        &'a self,
        address: &'a str,
        protocol: &'static [u8],
    ) -> BoxFuture<'a, Result<DialedSession, MemberError>> {
        Box::pin(async move {
            let me = self.me().copy()?;
            let mut last = None;
            let found = tokio::net::lookup_host(address).await;
            for address in found.map_err(|e| MemberError::Unknown(address.to_owned(), e))? {
                match crate::dial::dial(address, &me, self.trust.clone(), protocol).await {
                    Ok(dialled) => return Ok(dialled),
                    Err(why) => last = Some(why),
                }
            }
            let nothing = || std::io::Error::other("the host name resolves to no address");
            Err(last.unwrap_or_else(|| MemberError::Unknown(address.to_owned(), nothing())))
        })
    }

    /// A connection to another server that replicates the store.
    ///
    /// # Errors
    /// When no server is there, or either does not trust the other.
    pub fn dial_raft<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<DialedSession, MemberError>> {
        self.dial(address, alpn::RAFT)
    }

    /// A connection to another server for requests to the API.
    ///
    /// # Errors
    /// As of [`ClusterListener::dial_raft`].
    pub fn dial_api<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<DialedSession, MemberError>> {
        self.dial(address, alpn::API)
    }

    /// A connection to another server for the session of what runs work here.
    ///
    /// # Errors
    /// As of [`ClusterListener::dial_raft`].
    pub fn dial_session<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<DialedSession, MemberError>> {
        self.dial(address, alpn::SESSION)
    }

    /// Reads this server's current identity and the cluster's denylist.
    pub fn with_identity<T>(&self, read: impl FnOnce(&Membership, &DenyList) -> T) -> T {
        let denied = self.trust.denied();
        read(&self.me(), &denied)
    }

    /// Which node this is.
    pub fn node(&self) -> NodeId {
        self.me().node
    }

    /// Of which cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Learns whom the cluster keeps out before anybody comes; `dir` is where it keeps who it is.
    pub fn settle<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.follow(self.links.seats.here().as_ref(), dir).await;
        })
    }

    pub(crate) fn me(&self) -> MutexGuard<'_, Membership> {
        self.me.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who is connected and who was refused.
    pub fn counts(&self) -> Counts {
        self.connections.counts()
    }

    /// Tells those who have the common token, from now on, which cluster there is and where they join it.
    ///
    /// # Errors
    /// When the library makes no certificate of the token, which it does.
    pub fn answer_cohort(&self, token: &CommonToken) -> Result<(), MemberError> {
        let face = crate::bootstrap::face(token)?;
        *self.cohort.lock().unwrap_or_else(PoisonError::into_inner) = Some(face);
        Ok(())
    }

    /// What it tells them.
    pub(crate) fn belongs(&self) -> Option<JoinedServer> {
        let me = self.me();
        Some(JoinedServer {
            cluster: self.cluster,
            pin: me.root_pin()?.0,
            address: self.links.address.clone(),
        })
    }

    /// Shows itself as it is from now on.
    pub(crate) fn show(&self, me: &Membership) -> Result<(), MemberError> {
        let tls_configs = Arc::new(tls_configs(me, &self.trust, &self.connections)?);
        *self
            .tls_configs
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = tls_configs;
        self.renew_api(me)
    }
}
