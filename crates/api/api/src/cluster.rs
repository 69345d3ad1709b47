//! API types for the cluster and its nodes.

use prism_types::{Labels, Name, NodeId, NodeState, Resources, TimeMs};

use crate::TaskCounts;

words! {
    /// A server's state according to gossip. Advisory only.
    pub enum GossipState {
        /// The server responds.
        Alive = "alive",
        /// The server missed a probe and may still respond.
        Suspect = "suspect",
        /// The server is unreachable.
        Failed = "failed",
        /// The server announced that it was leaving.
        Left = "left",
    }
}

wire! {
    /// Nodes by state.
    pub struct NodeCounts {
        /// All known nodes.
        pub total: u32,
        /// Nodes with a current lease.
        pub healthy: u32,
        /// Nodes with an overdue heartbeat.
        pub suspect: u32,
        /// Nodes whose lease expired.
        pub offline: u32,
        /// Nodes that were closed to new work.
        pub cordoned: u32,
    }

    /// An unresponsive node.
    pub struct MissingNode {
        /// Unique ID.
        pub id: NodeId,
        /// Node name.
        pub name: String,
        /// `SUSPECT` if a heartbeat is overdue; `OFFLINE` if the lease expired and the node's work
        /// was rescheduled.
        pub state: NodeState,
        /// Time at which the node entered this state.
        pub since: TimeMs,
        /// Time of the last heartbeat; `null` if the current leader has received none.
        pub last_heartbeat: Option<TimeMs>,
    }

    /// A current problem of background work.
    pub struct ConditionView {
        /// The work that has the problem, such as `route_certificate`. Later versions add kinds.
        pub kind: String,
        /// The affected object or activity. May be empty.
        pub subject: String,
        /// Namespace of the subject, if it has one.
        pub namespace: Option<Name>,
        /// The node that reported the problem, if one did.
        pub node: Option<Name>,
        /// `warning` or `critical`.
        pub severity: String,
        /// The cause.
        pub message: String,
        /// Time at which the condition was raised.
        pub since: TimeMs,
    }

    /// Summary of the cluster.
    pub struct ClusterInfo {
        /// Name of the responding server.
        pub name: String,
        /// Prism version.
        pub version: String,
        /// Name of the leader.
        pub leader: Option<String>,
        /// Number of servers.
        pub servers: u32,
        /// Nodes by state.
        pub nodes: NodeCounts,
        /// Unresponsive nodes, sorted by name.
        #[serde(default)]
        pub missing: Vec<MissingNode>,
        /// Number of active jobs, including sweeps.
        pub jobs_active: u32,
        /// Number of all jobs, including sweeps.
        pub jobs_total: u32,
        /// Task counts of the active jobs.
        pub tasks: TaskCounts,
        /// Number of active sandboxes.
        pub sandboxes: u32,
        /// Agent counts. Absent from older servers.
        pub agents: Option<crate::AgentCounts>,
        /// Capacity of the nodes that are not offline.
        pub capacity: Resources,
        /// Resources allocated to work.
        pub allocated: Resources,
        /// Default retention policy. A token limited to one namespace gets that namespace's policy.
        pub retention: Option<crate::RetentionView>,
        /// Current problems of background work, critical ones first. Absent from older servers,
        /// and `null` if the caller may not read events.
        pub conditions: Option<Vec<ConditionView>>,
        /// Configuration warnings. Returned only to administrators of all namespaces.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cautions: Option<Vec<String>>,
        /// The caller's rights.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow: Option<Vec<prism_types::Right>>,
        /// Whether the caller has every right.
        pub allow_plain: Option<bool>,
        /// Revision of the store.
        pub revision: u64,
        /// When this server started.
        pub started: TimeMs,
        /// The server's clock.
        pub now: TimeMs,
    }

    /// A server of the cluster.
    pub struct MemberView {
        /// Server name.
        pub name: String,
        /// API address.
        pub address: String,
        /// Whether this server is the leader.
        pub leader: bool,
        /// Prism version.
        pub version: String,
        /// Start time.
        pub started: TimeMs,
    }

    /// A server in the cluster's replication configuration.
    pub struct PeerView {
        /// Peer number.
        pub number: u64,
        /// Node ID.
        pub id: Option<NodeId>,
        /// Server name.
        pub name: Option<Name>,
        /// Address that other servers and workers connect to.
        pub address: String,
        /// Whether this server is the leader.
        pub leader: bool,
        /// Whether the server is a voter. Non-voters are still catching up.
        pub voter: bool,
        /// Replication lag in log entries; `null` if the current leader has had no contact.
        pub behind: Option<u64>,
        /// Milliseconds since the last contact; `null` if the current leader has had none.
        pub heard_ms: Option<u64>,
        /// Advisory gossip state; `null` if unknown.
        pub gossip: Option<GossipState>,
        /// Round-trip time from the leader in microseconds; `null` if unknown and for the leader
        /// itself.
        pub round_trip_us: Option<u64>,
        /// Why an unreachable server has not been removed automatically; `null` while it is
        /// reachable.
        pub stays: Option<String>,
    }

    /// Request to install a gossip key on all servers.
    #[request]
    pub struct GossipKeyInstall {
        /// Key in the form `pk1.KEY.CHECK`. By default a new key is generated.
        pub key: Option<String>,
    }

    /// The gossip encryption keyring, without the secrets.
    pub struct GossipKeysView {
        /// Counter that increases by one with each change.
        pub revision: u64,
        /// The keys, primary key first.
        pub keys: Vec<GossipKeyView>,
        /// The keys that each server reports.
        pub servers: Vec<GossipHolderView>,
    }

    /// A key, without its secret.
    pub struct GossipKeyView {
        /// Key ID.
        pub id: String,
        /// Whether this key encrypts outgoing gossip.
        pub primary: bool,
        /// Number of servers that report having the key.
        pub have: u32,
    }

    /// The gossip keys on one server.
    pub struct GossipHolderView {
        /// Node ID.
        pub id: NodeId,
        /// Server name.
        pub name: Option<Name>,
        /// Key IDs, primary key first; `null` if the server did not respond.
        pub keys: Option<Vec<String>>,
    }

    /// Progress of a backup upload and, after the last chunk, the result of the restore.
    pub struct RestoreView {
        /// Bytes received so far.
        pub received: u64,
        /// Whether the restore is complete.
        pub restored: bool,
        /// ID of the cluster that was backed up.
        pub cluster: Option<String>,
        /// Store revision of the backup.
        pub revision: Option<u64>,
        /// Number of restored jobs, including sweeps.
        pub jobs: Option<u32>,
        /// Number of tasks that were on nodes and will be retried.
        pub retried: Option<u32>,
        /// Number of sandboxes that were running and are now marked as finished.
        pub ended: Option<u32>,
        /// Number of restored events.
        pub events: Option<u32>,
        /// The result of a restore from a repository.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub report: Option<ClusterDataReport>,
    }

    /// Request to restore a whole cluster from a repository.
    #[request]
    pub struct RepositoryRestoreBody {
        /// A directory on the server, or a bucket's URL.
        pub location: String,
        /// The repository's passphrase.
        pub passphrase: String,
        /// A bucket's settings, such as `AWS_ACCESS_KEY_ID`.
        pub variables: Option<std::collections::BTreeMap<String, String>>,
        /// A prefix of a cluster backup's ID for the data of that time, or a cluster's ID. Default: the newest data.
        pub backup: Option<String>,
        /// Restore volumes only once this many nodes are connected. Default: 1.
        pub nodes: Option<u32>,
        /// Pause job schedules, and leave out backup schedules and webhooks.
        pub drill: Option<bool>,
    }

    /// The result of backing up or restoring a whole cluster.
    #[derive(Default)]
    pub struct ClusterDataReport {
        /// The data that was copied or left out.
        pub items: Vec<ClusterDataItem>,
        /// IDs of a backup's operations.
        pub operations: Vec<String>,
        /// Other problems.
        pub warnings: Vec<String>,
    }

    /// One part of a cluster's data.
    pub struct ClusterDataItem {
        /// Names the data.
        pub name: String,
        /// When it was backed up.
        pub time: Option<TimeMs>,
        /// Why it was not copied.
        pub error: Option<String>,
    }

    /// Capacity and allocation across the cluster.
    pub struct ClusterResources {
        /// Capacity of the nodes that are not offline.
        pub capacity: Resources,
        /// Resources allocated to work.
        pub allocated: Resources,
        /// Unallocated resources.
        pub free: Resources,
        /// Resources and latest measurements of each node.
        pub nodes: Vec<NodeResources>,
        /// Unresponsive nodes, sorted by name.
        #[serde(default)]
        pub missing: Vec<MissingNode>,
    }

    /// A node's hardware and software.
    pub struct NodeFactsView {
        /// Operating system.
        pub os: String,
        /// Kernel release.
        pub kernel: String,
        /// Machine architecture.
        pub arch: String,
        /// Number of logical CPUs.
        pub cpus: u32,
        /// Physical memory, bytes.
        pub memory_bytes: u64,
        /// Size of the data directory's file system in bytes.
        pub disk_bytes: u64,
        /// Prism version.
        pub version: String,
        /// Host name.
        pub hostname: String,
        /// Sandbox support and missing features, one per line.
        pub sandbox: Vec<String>,
        /// Whether the node allows unsandboxed tasks.
        pub allow_plain: bool,
    }

    /// A node's measurements. Unavailable values are `null`.
    pub struct NodeReadings {
        /// Utilisation across all CPUs, from 0 to 1.
        pub cpu: Option<f64>,
        /// Load averages over 1, 5 and 15 minutes.
        pub load: Option<[f64; 3]>,
        /// Memory in use, bytes.
        pub memory_used: Option<u64>,
        /// Physical memory, bytes.
        pub memory_total: Option<u64>,
        /// Disk in use, bytes.
        pub disk_used: Option<u64>,
        /// Size of the disk, bytes.
        pub disk_total: Option<u64>,
        /// Number of running tasks.
        pub running: u32,
        /// Number of tasks in the node's local queue.
        pub waiting: u32,
        /// Number of active sandboxes.
        pub sandboxes: u32,
        /// Whether the node refuses new work because of memory or disk pressure.
        pub pressure: bool,
    }

    /// Progress of a node drain.
    pub struct DrainView {
        /// `waiting` while running work may finish, `stopping` after the deadline, and `done` when
        /// the node is empty.
        pub phase: String,
        /// Time at which the drain was requested.
        pub since: TimeMs,
        /// Time at which remaining work is stopped; `null` if there is no deadline.
        pub deadline: Option<TimeMs>,
        /// Number of remaining tasks.
        pub tasks: u32,
        /// Number of remaining sandboxes.
        pub sandboxes: u32,
        /// Number of remaining workload instances, if there are any.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub instances: Option<u32>,
        /// Apps' replicas on the node that were removed without consent, and that have or may have
        /// a database.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub set_aside: Option<Vec<crate::SetAsideView>>,
    }

    /// Request to change a node's labels.
    #[request]
    pub struct LabelsBody {
        /// Labels to set. They override the node's own labels.
        #[serde(default, deserialize_with = "crate::lenient::table")]
        pub set: Option<Labels>,
        /// Keys of the labels to remove.
        pub remove: Option<Vec<String>>,
    }

    /// Request to drain a node.
    #[request]
    pub struct DrainBody {
        /// Time allowed for running work, such as `10m`. `0` stops it immediately and `none` waits
        /// indefinitely. Default: `1h`.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub deadline: Option<String>,
    }

    /// A node's support for one kind of instance.
    pub struct DriverView {
        /// Kind, such as `docker`.
        pub kind: String,
        /// Whether the node can start instances of this kind.
        pub available: bool,
        /// Version of the runtime, such as the Docker engine.
        pub version: Option<String>,
        /// Why the driver is unavailable. Its instances may still be running.
        pub error: Option<String>,
        /// Whether the node allows privileged instances of this kind.
        pub privileged: bool,
        /// Whether guests of this kind run on an emulated CPU.
        pub emulated: bool,
        /// The virtual machine monitors that work on the node.
        pub monitors: Vec<String>,
    }

    /// A node.
    pub struct NodeView {
        /// Unique ID.
        pub id: NodeId,
        /// Node name.
        pub name: String,
        /// State of the node's lease.
        pub state: NodeState,
        /// Whether the node was closed to new work.
        pub cordoned: bool,
        /// The rights that the node allows with `--allow` or `--allow-plain`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub allow: Option<Vec<prism_types::Right>>,
        /// Explanation, if jobs avoid the node because of task failures there.
        pub failing: Option<String>,
        /// The pool that provisioned this node.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub pool: Option<Name>,
        /// Drain progress; `null` if no drain was requested.
        pub drain: Option<DrainView>,
        /// Key-value labels.
        pub labels: Labels,
        /// Total schedulable resources.
        pub capacity: Resources,
        /// Resources allocated to work.
        pub allocated: Resources,
        /// The node's GPUs, if it has any and reports them.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub gpus: Option<Vec<crate::GpuView>>,
        /// Hardware and software; `null` while disconnected.
        pub facts: Option<NodeFactsView>,
        /// Drivers as last reported, sorted by kind. Absent in responses of older servers.
        pub drivers: Option<Vec<DriverView>>,
        /// Storage pools, if the node runs VMs.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub storage_pools: Option<Vec<crate::StoragePoolView>>,
        /// Latest measurements; `null` while disconnected.
        pub readings: Option<NodeReadings>,
        /// Round-trip time to the leader in milliseconds; `null` until measured and for the
        /// leader's own node.
        pub rtt_ms: Option<f64>,
        /// Time of the last heartbeat; `null` if there was none since this server started.
        pub last_heartbeat: Option<TimeMs>,
        /// Start of the current session; `null` while disconnected.
        pub connected: Option<TimeMs>,
        /// Number of assigned and running tasks. Absent in responses of older servers.
        pub tasks: Option<u32>,
        /// Number of task attempts that the node has finished under the current leader, including
        /// failed ones. Absent in responses of older servers.
        pub tasks_handled: Option<u64>,
        /// The node's reliability score, from 0 to 1. It starts at 1 under each leader, falls when
        /// the node loses a task or cannot start one, and rises with other outcomes. Absent in
        /// responses of older servers.
        pub reliability: Option<f64>,
        /// Number of active sandboxes and workload instances. Absent in responses of older servers.
        pub instances: Option<u32>,
    }

    /// Capacity and allocation of one node.
    pub struct NodeResources {
        /// Unique ID.
        pub id: NodeId,
        /// Node name.
        pub name: String,
        /// Total schedulable resources.
        pub capacity: Resources,
        /// Resources allocated to work.
        pub allocated: Resources,
        /// Unallocated resources.
        pub free: Resources,
        /// Latest measurements; `null` while disconnected.
        pub readings: Option<NodeReadings>,
    }

    /// Readiness of a node.
    pub struct NodeHealth {
        /// Unique ID.
        pub id: NodeId,
        /// Node name.
        pub name: String,
        /// State of the node's lease.
        pub state: NodeState,
        /// Whether the node accepts new work.
        pub ready: bool,
        /// Reasons why the node is not ready.
        pub reasons: Vec<String>,
        /// Time of the last heartbeat.
        pub last_heartbeat: Option<TimeMs>,
    }
}

impl ClusterDataItem {
    /// Creates an item from the time of its backup, or an error.
    pub fn new(name: String, result: Result<TimeMs, String>) -> Self {
        Self {
            name,
            time: result.as_ref().ok().copied(),
            error: result.err(),
        }
    }
}
