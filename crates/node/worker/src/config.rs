//! Worker configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use prism_runtime::UnsandboxedFallback;
use prism_types::{Bytes, Labels, Millis, Name, NodeId, Resources};

/// Settings of a worker.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's ID.
    pub node: NodeId,
    /// The node's name.
    pub name: Name,
    /// The node's labels.
    pub labels: Labels,
    /// The directory for `logs/`, `jobs/`, `scratch/`, `sandboxes/` and `snapshots/`.
    pub data_dir: PathBuf,
    /// The directory for `contents/`, persistent `volumes/` and `gpus/`. Equal to `data_dir`,
    /// unless it is shared with the nodes of other runs.
    pub cache_dir: PathBuf,
    /// Returns whether the worker that used the given directory may have left runs behind.
    pub may_have_runs: fn(&std::path::Path) -> bool,
    /// Receives one line about work that cannot start without a leader, or an empty one once it can.
    pub report_status: fn(&str),
    /// The volumes, devices, registries and bucket that this node makes available.
    pub offers: crate::OfferConfig,
    /// The ports of the node's own listeners.
    pub reserved_ports: Vec<u16>,
    /// The directories for the disks of VMs.
    pub storage_pools: BTreeMap<Name, PathBuf>,
    /// The resources available for scheduling. `None` means all of the machine's resources.
    pub capacity: Option<Resources>,
    /// Capacity granted while the worker runs. Once set, it overrides `capacity` and only grows.
    pub granted: tokio::sync::watch::Sender<Option<Resources>>,
    /// The access to the host that work may have here.
    pub rights: prism_types::Rights,
    /// Which tasks may run unsandboxed if the sandbox that they request is unavailable.
    pub unsandboxed_fallback: UnsandboxedFallback,
    /// Whether unsandboxed tasks find programs through the worker's environment variables. Set when
    /// all work belongs to the user who started the worker.
    pub inherits_worker_env: bool,
    /// Whether tasks that request no disk also store their files on disk. Detected by the worker:
    /// in memory the files would not be accounted for, and a program might ignore failed writes
    /// once that space is full.
    pub files_on_disk: bool,
    /// Whether allocations fail at a task's memory limit, instead of the task being killed. Detected by the worker.
    pub allocations_fail_at_limit: bool,
    /// Fraction of memory in use (0 to 1) above which no new work starts. Default 0.8.
    pub pressure_memory: f64,
    /// Fraction of disk in use (0 to 1) above which no new work starts. Default 0.95, because
    /// laptop disks are often permanently 80% full.
    pub pressure_disk: f64,
    /// Bytes retained of each output stream of a run.
    pub log_bytes: u64,
    /// Total bytes of logs retained on the node, or a tenth of the disk if that is more. The oldest
    /// logs of the largest consumer are deleted first.
    pub logs_total: Bytes,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Millis,
    /// Time between heartbeats.
    pub heartbeat: Millis,
    /// Time between comparisons of the instances with their drivers' inventories.
    pub reconcile_interval: Millis,
    /// Limits for the logs of each workload or agent.
    pub log_limits: prism_logs::LogLimits,
    /// Workload kinds that the node does not accept. Their drivers still manage existing instances.
    pub disabled_kinds: Vec<String>,
    /// Workload kinds that nobody asked for, so a host that cannot run them is no cause for a warning.
    pub optional_kinds: Vec<String>,
    /// Maximum number of instances on this node, including stopped ones.
    pub sandboxes_max: u32,
    /// The node's service proxy. Without one, work that needs the service network fails to start.
    pub proxy: Option<prism_proxy::ProxyClient>,
    /// Settings for a machine that a node pool uses temporarily. `None` on other nodes.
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
            report_status: |_| {},
            cache_dir: data_dir.clone(),
            offers: crate::OfferConfig::default(),
            reserved_ports: Vec::new(),
            storage_pools: BTreeMap::new(),
            data_dir,
            capacity: None,
            granted: tokio::sync::watch::Sender::default(),
            rights: prism_types::Rights::NONE,
            unsandboxed_fallback: UnsandboxedFallback::None,
            inherits_worker_env: false,
            files_on_disk: false,
            allocations_fail_at_limit: false,
            pressure_memory: 0.8,
            pressure_disk: 0.95,
            log_bytes: 16 << 20,
            logs_total: Bytes(4 << 30),
            grace: prism_types::GRACE,
            heartbeat: Millis(2_000),
            reconcile_interval: Millis(30_000),
            log_limits: prism_logs::LogLimits::default(),
            disabled_kinds: Vec::new(),
            optional_kinds: Vec::new(),
            sandboxes_max: 20_000,
            proxy: None,
            borrowed: None,
        }
    }
}
