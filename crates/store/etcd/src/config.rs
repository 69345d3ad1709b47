//! Configuration of the etcd store.

use std::path::PathBuf;
use std::time::Duration;

use prism_store::HistoryLimits;
use prism_store_disk::DiskLimits;

/// Settings for a store backed by an etcd cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// Client URLs of the members: `http://host:port` or `https://host:port`. All must use the same scheme.
    pub endpoints: Vec<String>,
    /// Prefix of all the store's keys. No other application may write under it.
    pub prefix: String,
    /// The name that other servers display while this one is the leader.
    pub name: String,
    /// The address advertised to other servers while this one is the leader. Empty if there is none.
    pub address: String,
    /// How much history is available to reads and watches.
    pub window: HistoryLimits,
    /// The directory for the database of disk keys. Only this store may use it. With `None`, those
    /// keys and their tombstones stay in memory, which suits only a short-lived store.
    pub database_dir: Option<PathBuf>,
    /// Limits on the memory that disk keys use.
    pub disk_limits: DiskLimits,
    /// How long leadership lasts after the leader's last contact with etcd. Whole seconds, at least 2.
    pub lease: Duration,
    /// Timeout of one call to one member.
    pub timeout: Duration,
    /// Maximum bytes of keys and values per request. Must leave headroom below etcd's
    /// `--max-request-bytes`, which defaults to 1.5 MiB.
    pub request_bytes: usize,
    /// How often the leader compacts etcd, up to the revision of one interval earlier. Compaction
    /// affects all users of that etcd. With `None`, something else must compact it.
    pub compact_every: Option<Duration>,
    /// Needed for `https`.
    pub tls: Option<Tls>,
    /// Credentials, if etcd has authentication enabled.
    pub login: Option<Login>,
}

impl Config {
    /// Default settings for the given endpoints.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            prefix: "/prism/".to_owned(),
            name: "another server".to_owned(),
            address: String::new(),
            window: HistoryLimits::default(),
            database_dir: None,
            disk_limits: DiskLimits::default(),
            lease: Duration::from_secs(5),
            timeout: Duration::from_secs(3),
            request_bytes: 1024 * 1024,
            compact_every: Some(Duration::from_secs(300)),
            tls: None,
            login: None,
        }
    }
}

/// TLS files, in PEM format.
#[derive(Clone, Debug)]
pub struct Tls {
    /// The certificate authorities that signed the members' certificates.
    pub ca: PathBuf,
    /// The client certificate chain and private key, if etcd requires them.
    pub client: Option<(PathBuf, PathBuf)>,
}

/// Credentials of an etcd user with read and write access to the whole prefix.
#[derive(Clone)]
pub struct Login {
    /// The user name.
    pub user: String,
    /// The password, omitted from `Debug` output.
    pub password: String,
}

prism_types::opaque_debug!(Login, user);
