//! The settings of a workload that can change without a new revision.

use prism_types::{Millis, Name, PublishedPort, is_default};
use serde::{Deserialize, Serialize};

use crate::{InstanceSpec, RouteSpec};

/// How a workload's instances are placed, replaced, counted and exposed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorkloadPolicy {
    /// Runs one replica on every eligible node.
    #[serde(skip_serializing_if = "is_default")]
    pub per_node: bool,
    /// Distributes replicas over the values of this node label, or over nodes if it is `node`.
    #[serde(skip_serializing_if = "is_default")]
    pub spread: Option<String>,
    /// Higher is scheduled first; the range is that of jobs.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i32,
    /// How a new revision replaces the old one.
    #[serde(skip_serializing_if = "is_default")]
    pub update: UpdatePolicy,
    /// Autoscaling, if enabled.
    #[serde(skip_serializing_if = "is_default")]
    pub scale: Option<ScalePolicy>,
    /// Ports of the nodes that are balanced over the ready instances.
    #[serde(skip_serializing_if = "is_default")]
    pub publish: Vec<PublishedPort>,
    /// Inside ports whose published connections start with a PROXY protocol v2 header.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy_protocol: Vec<u16>,
    /// HTTP and HTTPS routes.
    #[serde(skip_serializing_if = "is_default")]
    pub routes: Vec<RouteSpec>,
    /// Other namespaces that may reach the workload.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_namespaces: Vec<Name>,
    /// Workloads of a namespace with the same value share one node.
    #[serde(skip_serializing_if = "is_default")]
    pub colocate: Option<Name>,
    /// A rollout completes only when the program exits with status 0.
    #[serde(skip_serializing_if = "is_default")]
    pub one_shot: bool,
    /// Marks the temporary service of a `stack run`. Needs data format 4.
    #[serde(skip_serializing_if = "is_default")]
    pub one_off: bool,
}

impl WorkloadPolicy {
    /// Whether clients outside the service network can reach the workload.
    pub fn is_exposed(&self) -> bool {
        !self.publish.is_empty() || !self.routes.is_empty()
    }
}

/// The order in which an instance is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    /// The old instance stops once the new one is ready.
    StartFirst,
    /// The new instance starts once the old one has stopped.
    StopFirst,
}

/// The `update` field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UpdatePolicy {
    /// A command that must succeed once before a new revision starts.
    #[serde(skip_serializing_if = "is_default")]
    pub before: Option<Vec<String>>,
    /// A hard limit on unavailable replicas. With `None`, the controller uses the least possible.
    #[serde(skip_serializing_if = "is_default")]
    pub max_unavailable: Option<u32>,
    /// Maximum number of instances above the replica count.
    pub max_surge: u32,
    /// The stated order; see [`Self::stops_first`].
    #[serde(skip_serializing_if = "is_default")]
    pub order: Option<UpdateOrder>,
    /// How long a new instance must stay ready before the rollout continues.
    pub min_healthy: Millis,
    /// The rollout fails after this long without progress.
    pub deadline: Millis,
    /// Whether a failed rollout returns to the last stable revision.
    pub rollback: bool,
    /// The longest wait for open connections before an instance is stopped. `None` uses
    /// [`Self::DEFAULT_REQUEST_DRAIN`] and [`Self::DEFAULT_CONNECTION_DRAIN`].
    #[serde(skip_serializing_if = "is_default")]
    pub drain: Option<Millis>,
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            before: None,
            max_unavailable: None,
            max_surge: 1,
            order: None,
            min_healthy: Millis(1_000),
            deadline: Millis(600_000),
            rollback: true,
            drain: None,
        }
    }
}

impl UpdatePolicy {
    /// The default of `drain` for HTTP requests.
    pub const DEFAULT_REQUEST_DRAIN: Millis = Millis(30_000);
    /// The default of `drain` for other connections.
    pub const DEFAULT_CONNECTION_DRAIN: Millis = Millis(5_000);

    /// Whether an old instance stops before its replacement with `spec` starts.
    pub fn stops_first(&self, spec: &InstanceSpec) -> bool {
        match self.order {
            Some(order) => order == UpdateOrder::StopFirst,
            None => self.max_surge == 0 || spec.is_exclusive(),
        }
    }
}

/// The `scale` field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScalePolicy {
    /// Minimum number of replicas. Zero needs `queue`, or a port that receives requests.
    pub min: u32,
    /// Maximum number of replicas.
    pub max: u32,
    /// Target CPU use, in percent of the CPU limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cpu: Option<u32>,
    /// Target queue length.
    #[serde(default, skip_serializing_if = "is_default")]
    pub queue: Option<QueueTarget>,
    /// The cool-down after a change of the replica count.
    pub cooldown: Millis,
    /// Target number of open requests per replica.
    #[serde(default, skip_serializing_if = "is_default")]
    pub requests: Option<u32>,
    /// Time without requests before scaling to zero. Files default it to `cooldown`.
    #[serde(default = "default_idle")]
    pub idle: Millis,
}

impl ScalePolicy {
    /// The default of `cooldown`.
    pub const DEFAULT_COOLDOWN: Millis = Millis(60_000);

    /// Whether the proxy must see and count every request.
    pub fn counts_requests(&self) -> bool {
        self.requests.is_some() || self.min == 0
    }
}

fn default_idle() -> Millis {
    ScalePolicy::DEFAULT_COOLDOWN
}

/// Scales a workload with the unfinished tasks of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueueTarget {
    /// The name of a job or group in the workload's namespace.
    pub job: Name,
    /// Unfinished tasks per replica.
    pub per_replica: u32,
}
