//! Worker configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;

use prism_types::{Bytes, Labels, Millis, Name, NodeId, Resources};

/// Tasks that ask for a sandbox and get none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlainInstead {
    /// No task: it waits for a machine that can make one.
    #[default]
    None,
    /// Those with files on disk.
    WithDisk,
    /// All.
    All,
}

/// Settings of a worker.
#[derive(Clone, Debug)]
pub struct Config {
    /// Who it is.
    pub node: NodeId,
    /// Its name.
    pub name: Name,
    /// Its labels.
    pub labels: Labels,
    /// Where its files are: `logs/`, `jobs/`, `scratch/`, `sandboxes/`, `snapshots/`.
    pub data_dir: PathBuf,
    /// Where `contents/`, kept `volumes/` and `gpus/` are: there too, unless it shares them with the nodes of other runs.
    pub cache_dir: PathBuf,
    /// Whether runs of the worker with that directory may have outlived it.
    pub may_have_runs: fn(&std::path::Path) -> bool,
    /// Volumes, devices, registries and bucket.
    pub offers: crate::OfferConfig,
    /// The directories for the disks of VMs.
    pub storage_pools: BTreeMap<Name, PathBuf>,
    /// What it offers; `None`: what the machine has.
    pub capacity: Option<Resources>,
    /// What it offers in place of that from when this is set; it only grows.
    pub granted: tokio::sync::watch::Sender<Option<Resources>>,
    /// Whether plain, unisolated tasks may run here.
    pub allow_plain: bool,
    /// Which tasks may run as plain processes though they ask for a sandbox, where none can be made for them.
    pub plain_instead: PlainInstead,
    /// Whether all work here is that of whoever started it, so that plain tasks find programs as that person does.
    pub passes_own_env: bool,
    /// Whether tasks that ask for no disk have their files on it too. The worker finds out by itself: nothing would count them in memory,
    /// and where that space is full a program may go on without what it could not write.
    pub files_on_disk: bool,
    /// Whether a task at its limit is refused memory rather than killed. The worker finds out by itself.
    pub refuses_memory: bool,
    /// Memory in use, as a share of all, above which nothing new is started (0 to 1). Default 0.8.
    pub pressure_memory: f64,
    /// Disk in use, as a share of all, above which nothing new is started (0 to 1). Default 0.95: a laptop's disk is often
    /// four fifths full for good.
    pub pressure_disk: f64,
    /// Bytes kept of each output stream of a run.
    pub log_bytes: u64,
    /// Bytes of logs kept on the node in all, or a tenth of the disk if that is more; of who has most the oldest go first.
    pub logs_total: Bytes,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Millis,
    /// Time between heartbeats.
    pub heartbeat: Millis,
    /// Time between comparisons of the instances with their drivers' inventories.
    pub reconcile_interval: Millis,
    /// Kinds that the node does not offer. Their drivers still manage existing instances.
    pub disabled_kinds: Vec<String>,
    /// Maximum number of instances on this node, including stopped ones.
    pub sandboxes_max: u32,
    /// The node's service proxy. Without one, work that needs the service network fails to start.
    pub proxy: Option<prism_proxy::ProxyClient>,
    /// Set on a machine that a pool has borrowed.
    pub borrowed: Option<crate::BorrowedConfig>,
}

impl Config {
    /// Defaults for a node with this identity and directory.
    pub fn new(node: NodeId, name: Name, data_dir: PathBuf) -> Self {
        Self {
            node,
            name,
            labels: Labels::new(),
            may_have_runs: |_| false,
            cache_dir: data_dir.clone(),
            offers: crate::OfferConfig::default(),
            storage_pools: BTreeMap::new(),
            data_dir,
            capacity: None,
            granted: tokio::sync::watch::Sender::default(),
            allow_plain: false,
            plain_instead: PlainInstead::None,
            passes_own_env: false,
            files_on_disk: false,
            refuses_memory: false,
            pressure_memory: 0.8,
            pressure_disk: 0.95,
            log_bytes: 16 << 20,
            logs_total: Bytes(4 << 30),
            grace: prism_types::GRACE,
            heartbeat: Millis(2_000),
            reconcile_interval: Millis(30_000),
            disabled_kinds: Vec::new(),
            sandboxes_max: 20_000,
            proxy: None,
            borrowed: None,
        }
    }
}
