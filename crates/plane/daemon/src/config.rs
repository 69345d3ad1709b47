//! A node's startup configuration.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use prism_types::{Labels, Name, Resources};

use crate::{ClusterTimeouts, ExpectConfig, JoinConfig, TlsFiles};

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Everything of the node is in here; private to its user.
    pub data_dir: PathBuf,
    /// Its name; `None`: the one it had, or the host's.
    pub name: Option<Name>,
    /// Its labels.
    pub labels: Labels,
    /// Where the API listens. Port 0: any free one.
    pub api: SocketAddr,
    /// Whether it is served with TLS; off loopback it is in any case.
    pub api_tls: bool,
    /// What it shows then; `None`: a certificate of the cluster's own authority.
    pub tls: Option<TlsFiles>,
    /// Address of the gRPC node service, which only servers offer.
    pub grpc: Option<SocketAddr>,
    /// Where members come to, if they may; a server that joins others listens in any case.
    pub serf: Option<SocketAddr>,
    /// Where the others reach that, `HOST`, `ADDRESS` or `HOST:PORT`; `None`: it is found out.
    pub advertise: Option<String>,
    /// A server that is to join others; `None`: it is the first of its cluster, or what it was.
    pub join: Option<JoinConfig>,
    /// The etcd that keeps the cluster's state; `None`: the servers do. Its name and address are set by the node.
    pub etcd: Option<prism_etcd::Config>,
    /// The Vault that signs for the cluster's members; `None`: its own authority does.
    pub vault: Option<prism_vault::Config>,
    /// The Vault from which secrets can be read. Its mount and role are unused.
    pub secrets_vault: Option<prism_vault::Config>,
    /// Others with which it founds a cluster, unless it is of one or hears of one; they are among those that it joins.
    pub expect: Option<ExpectConfig>,
    /// Whether it does not start while any server of `join` can't be reached or is of another cluster.
    pub strict_join: bool,
    /// Whether this server is announced on the local network by multicast DNS, in clear text: the cluster's id, its name and its port.
    pub announce_mdns: bool,
    /// A server that gossip and consensus have not heard of for so long is taken out of the cluster, as long as the rest stays safe;
    /// `None`: never.
    pub remove_gone_after: Option<Duration>,
    /// A worker that is away for so long is forgotten; `None`: never.
    pub forget_workers_after: Option<Duration>,
    /// Failure detection times.
    pub timeouts: ClusterTimeouts,
    /// What it was told of keeping finished work; the cluster remembers it.
    pub retention: prism_state::Retention,
    /// Whether sandboxes have their files in memory where the data directory can carry none.
    pub sandboxes_in_memory: bool,
    /// Whether plain, unisolated tasks may run here.
    pub allow_plain: bool,
    /// Pages of these origins may ask the API.
    pub cors_origins: Vec<crate::CorsOrigin>,
    /// Volumes, devices, registries and bucket.
    pub offers: prism_worker::OfferConfig,
    /// Settings of the built-in drivers.
    pub drivers: crate::DriverSettings,
    /// VMs, microVMs and storage pools.
    pub guests: crate::GuestSettings,
    /// Settings of the service proxy.
    pub services: crate::ServiceSettings,
    /// Without an extension, the node has no Docker or VM driver, service proxy, frontends, gRPC
    /// service, Vault secrets, pools or federation, whatever the other settings say.
    pub extension: Option<std::sync::Arc<dyn crate::NodeExtension>>,
    /// Additional drivers. They override the built-in drivers of the same kinds.
    pub extra_drivers: Vec<std::sync::Arc<dyn prism_driver::Driver>>,
    /// Where images, contents and kept volumes are, if it shares them with other nodes of this account.
    pub cache_dir: Option<PathBuf>,
    /// Whether tasks run as plain processes where no sandbox can be made.
    pub plain_instead: bool,
    /// Whether it is there for one run and gone after it: then nothing is made ahead.
    pub is_brief: bool,
    /// What it offers; `None`: what the machine has.
    pub capacity: Option<Resources>,
    /// What it offers in place of that from when this is set; it only grows.
    pub granted: tokio::sync::watch::Sender<Option<Resources>>,
    /// Share of memory in use above which nothing new is started.
    pub pressure_threshold: f64,
    /// The same of the disk.
    pub pressure_disk: f64,
    /// Whether everything that runs ends with the node (an embedded node and `dev`), or goes on (a service).
    pub runs_end_with_node: bool,
    /// Set by [`crate::run_borrowed`].
    pub borrowed: Option<prism_worker::BorrowedConfig>,
    /// Whether the node is the main process of a container.
    pub is_container_main: bool,
    /// The name of the first server's own token; `None`, and for every other server: `server-NAME`.
    pub token_name: Option<&'static str>,
}

impl NodeConfig {
    /// Whether a listener needs the API certificate.
    pub(crate) fn serves_tls(&self) -> bool {
        self.api_tls || self.grpc.is_some()
    }

    /// Defaults for a node with this directory, which may be relative: the processes that it starts have other working directories,
    /// so it is made absolute here.
    pub fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir: std::path::absolute(&data_dir).unwrap_or(data_dir),
            name: None,
            labels: Labels::new(),
            api: SocketAddr::from(([127, 0, 0, 1], 0)),
            api_tls: false,
            tls: None,
            grpc: None,
            serf: None,
            advertise: None,
            join: None,
            etcd: None,
            vault: None,
            secrets_vault: None,
            expect: None,
            strict_join: false,
            announce_mdns: false,
            remove_gone_after: Some(Duration::from_secs(24 * 3600)),
            forget_workers_after: None,
            timeouts: ClusterTimeouts::default(),
            retention: prism_state::Retention::default(),
            sandboxes_in_memory: false,
            allow_plain: false,
            cors_origins: Vec::new(),
            offers: prism_worker::OfferConfig::default(),
            drivers: crate::DriverSettings::default(),
            guests: crate::GuestSettings::default(),
            services: crate::ServiceSettings::default(),
            extension: None,
            extra_drivers: Vec::new(),
            cache_dir: None,
            plain_instead: false,
            is_brief: false,
            capacity: None,
            granted: tokio::sync::watch::Sender::default(),
            pressure_threshold: 0.8,
            pressure_disk: 0.95,
            runs_end_with_node: true,
            borrowed: None,
            is_container_main: false,
            token_name: Some("dev"),
        }
    }
}
