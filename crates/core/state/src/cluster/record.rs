//! The stored records of cluster metadata, nodes, idempotency keys and events. Field names and
//! order are part of the stored formats; see ADR 24.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{
    Bytes, Id, InstanceId, JobId, Labels, Name, NodeId, NodeNo, NodeOffers, NodeState, Reason,
    Resources, Rights, ScheduleId, TimeMs, TokenId, WorkloadId,
};
use serde::{Deserialize, Serialize};

/// Cluster-wide metadata, stored under `meta`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaRecord {
    /// The cluster's ID, once it is initialised.
    pub cluster: Option<Id>,
    /// When the cluster was initialised.
    pub created: TimeMs,
    /// Number of the next node that registers.
    pub next_node: u32,
    /// Events are contiguous from this sequence number on. Older ones are retained while their rings have capacity.
    pub events_first: u64,
    /// Sequence number of the next event.
    pub events_next: u64,
    /// The encoding in which records are written.
    #[serde(default, with = "prism_types::named::only")]
    pub data_format: crate::DataFormat,
    /// The positions at which address allocation continues.
    #[serde(default, with = "prism_types::named::only")]
    pub next_addresses: crate::AddressCursors,
    /// SHA-256 of the stored bytes of the last audit event; zeros before the first.
    #[serde(default, with = "crate::codec::binary")]
    pub audit_head: [u8; 32],
}

/// Facts that a node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// Operating system, such as `linux`.
    pub os: String,
    /// Kernel release.
    pub kernel: String,
    /// CPU architecture, such as `x86_64`.
    pub arch: String,
    /// The number of CPUs.
    pub cpus: u32,
    /// Total memory.
    pub memory: Bytes,
    /// Disk under the data directory.
    pub disk: Bytes,
    /// Version of `prismd`.
    pub version: String,
    /// Whether it can run isolated sandboxes.
    pub isolation: bool,
    /// Images loaded on the node, excluding `host`.
    pub images: BTreeSet<String>,
    /// The node's [`prism_types::DATA_FORMAT`], or 0 if unknown. Postcard records omit it, so it is
    /// 0 after loading one until the node registers again.
    #[serde(default, with = "prism_types::named::only")]
    pub data_format: u32,
}

/// A registered node, stored under `nodes/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node's ID.
    pub id: NodeId,
    /// A compact node number, never reused.
    pub no: NodeNo,
    /// The node's unique name.
    pub name: Name,
    /// The node's labels.
    pub labels: Labels,
    /// GPUs, volumes, devices and instance kinds.
    #[serde(default, with = "prism_types::named::only")]
    pub offers: NodeOffers,
    /// Total schedulable resources.
    pub capacity: Resources,
    /// Whether the node allows every right.
    pub allow_plain: bool,
    /// Self-reported facts.
    pub facts: NodeFacts,
    /// Health, derived from the node's lease.
    pub state: NodeState,
    /// When `state` last changed.
    pub since: TimeMs,
    /// Whether scheduling new work on the node is disabled.
    pub cordoned: bool,
    /// Time of the first registration.
    pub registered: TimeMs,
    /// The pool that provisioned this node, if any. Only jobs that opt in to the pool run here.
    #[serde(default, with = "prism_types::named::only")]
    pub pool: Option<Name>,
    /// The namespaces that the pool accepts. Empty: all.
    #[serde(default, with = "prism_types::named::only")]
    pub pool_namespaces: Vec<Name>,
    /// When a pool's node reaches its maximum lifetime.
    #[serde(default, with = "prism_types::named::only")]
    pub leaves: Option<TimeMs>,
    /// The current or completed drain.
    #[serde(default)]
    pub drain: Option<Drain>,
}

impl NodeRecord {
    /// The access that the node's operator allows.
    pub fn rights(&self) -> Rights {
        self.offers
            .rights
            .or_all(self.allow_plain)
            .intersection(Rights::NODE)
    }
}

/// Progress of a node drain. The node stays cordoned until it is explicitly uncordoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// When the drain was requested.
    pub since: TimeMs,
    /// When the remaining work is stopped. `None` waits for it to finish.
    pub deadline: Option<TimeMs>,
    /// The current phase.
    pub phase: DrainStage,
}

/// A draining node's phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainStage {
    /// Running work is allowed to finish.
    Waiting,
    /// Past the deadline: everything is being stopped.
    Stopping,
    /// No work remains on the node.
    Done,
}

/// The cached response for an idempotency key, stored under `keys/KEY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Digest of the request.
    #[serde(with = "crate::codec::binary")]
    pub digest: [u8; 32],
    /// The response to replay.
    pub reply: crate::Reply,
    /// Expiry time.
    pub expires: TimeMs,
}

/// The object that an event describes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster as a whole.
    Cluster,
    /// A node.
    Node(NodeId),
    /// A job or sweep.
    Job(JobId),
    /// A task of a job.
    Task(JobId, u32),
    /// A sandbox.
    Sandbox(InstanceId),
    /// A token.
    Token(TokenId),
    /// A namespace.
    Namespace(Name),
    /// A workload or one of its instances.
    Workload(WorkloadId),
    /// A schedule.
    Schedule(ScheduleId),
    /// An agent.
    Agent(prism_types::AgentId),
    /// A run of a pipeline.
    Pipeline(prism_types::PipelineId),
}

/// An entry in the event log, stored under `events/SEQ`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// The sequence number.
    pub seq: u64,
    /// When the event occurred.
    pub at: TimeMs,
    /// A stable event type, such as `job.completed`.
    pub kind: Arc<str>,
    /// The affected object.
    pub subject: Subject,
    /// The reason for a failure or stop.
    pub reason: Option<Reason>,
    /// A human-readable description.
    pub message: String,
    /// The attempt that failed, if the event reports one.
    #[serde(default, with = "prism_types::named::only")]
    pub attempt: Option<crate::FailedAttempt>,
    /// The affected object as `KIND/NAME`, so that its name outlives it.
    #[serde(default, with = "prism_types::named::only")]
    pub resource: Option<String>,
    /// The event's namespace, if any. Absent from events written by older versions.
    #[serde(default)]
    pub namespace: Option<Name>,
    /// Audit details, if the change was made through the API.
    #[serde(default)]
    pub audit: Option<Box<crate::Audit>>,
}
