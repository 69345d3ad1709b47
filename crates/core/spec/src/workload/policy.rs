//! The settings of a workload that can change without a new revision.

use prism_types::{Millis, Name, is_default};
use serde::{Deserialize, Serialize};

use crate::InstanceSpec;

/// How a workload's instances are placed, replaced and counted.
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
        }
    }
}

impl UpdatePolicy {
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
    /// Minimum number of replicas. Zero needs `queue`.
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
}

impl ScalePolicy {
    /// The default of `cooldown`.
    pub const DEFAULT_COOLDOWN: Millis = Millis(60_000);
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
