//! The spec of an instance: one long-lived thing on one node. These types are encoded only with
//! field names, never with postcard.

mod container;
mod custom;
mod health;
mod kind;
mod order;
mod process;
mod restart;

use std::collections::BTreeMap;

use prism_types::{Labels, Millis, Name, Resources, is_default};
use serde::{Deserialize, Serialize};

use crate::{Attachments, ImageRef};

pub use container::ContainerSpec;
pub use custom::CustomSpec;
pub use health::{HealthCheck, HealthProbe};
pub use kind::KindSpec;
pub use order::InstanceOrder;
pub use process::ProcessSpec;
pub use restart::{RestartMode, RestartPolicy};

/// Everything needed to schedule and run an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstanceSpec {
    /// Name of the sandbox, or of the workload that the instance belongs to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub name: Option<Name>,
    /// The namespace that owns the instance.
    pub namespace: Name,
    /// Labels for filtering.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: Labels,
    /// Resource limits.
    #[serde(default)]
    pub resources: Resources,
    /// Resources reserved on the node.
    #[serde(default)]
    pub requests: Resources,
    /// Environment of the main program and of every exec.
    #[serde(default, skip_serializing_if = "is_default")]
    pub env: BTreeMap<String, String>,
    /// Network, secrets, volumes and devices.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attached: Attachments,
    /// Initial lifetime, enforced by the leader. `None` never expires.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timeout: Option<Millis>,
    /// When the worker restarts the instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: RestartPolicy,
    /// The health check, if any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub health: Option<HealthCheck>,
    /// Time between SIGTERM and SIGKILL. `None` uses the node's default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub grace: Option<Millis>,
    /// Selects the driver and holds its settings.
    pub kind: KindSpec,
}

impl InstanceSpec {
    /// The image that the node needs. A kind without images returns `Host`, which every node has.
    pub fn image(&self) -> &ImageRef {
        static HOST: ImageRef = ImageRef::Host;
        match &self.kind {
            KindSpec::Container(container) => &container.image,
            KindSpec::Process(_) | KindSpec::Custom(_) => &HOST,
        }
    }

    /// The snapshot that the instance's disk is created from.
    pub fn snapshot(&self) -> Option<&str> {
        match &self.kind {
            KindSpec::Container(container) => container.snapshot.as_deref(),
            KindSpec::Process(_) | KindSpec::Custom(_) => None,
        }
    }

    /// Whether the node must be able to create sandboxes.
    pub fn needs_isolation(&self) -> bool {
        match self.kind {
            KindSpec::Process(_) | KindSpec::Container(_) => true,
            KindSpec::Custom(_) => false,
        }
    }

    /// Whether the node must fetch or set up something before a start.
    pub fn needs_staging(&self) -> bool {
        !is_default(&self.attached)
            || !self.resources.gpu.is_none()
            || self.image().digest().is_some()
    }

    /// The resources that the instance reserves on its node.
    pub fn reserves(&self) -> Resources {
        self.requests
    }

    /// Whether the instance must stop before its replacement starts: it has published ports,
    /// devices or volumes that may be writable.
    pub fn is_exclusive(&self) -> bool {
        let attached = &self.attached;
        !attached.publish.is_empty()
            || !attached.devices.is_empty()
            || attached.paths.iter().any(|v| !v.read_only)
            || attached.volumes.iter().any(|v| v.read_only != Some(true))
    }
}
