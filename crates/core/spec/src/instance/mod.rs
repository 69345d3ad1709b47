//! The spec of an instance: one long-lived thing on one node. These types are encoded only with
//! field names, never with postcard.

mod agent;
mod app_data;
mod build_step;
mod capabilities;
mod compare;
mod container;
mod custom;
mod derived;
mod docker;
mod health;
mod kind;
mod microvm;
mod mounts;
mod options;
mod order;
mod pool_disks;
mod process;
mod program;
mod resolved;
mod restart;
mod service;
mod vm;
mod vm_disk;
mod vm_network;
mod volumes;

use std::collections::BTreeMap;

use prism_types::{Labels, Millis, Name, Resources, is_default};
use serde::{Deserialize, Serialize};

use crate::{Attachments, ImageRef, Project, limits};

pub use agent::AgentIdentity;
pub use app_data::VolumePath;
pub use build_step::{BuildBind, BuildRoot, BuildStepSpec, RunInputs};
pub use capabilities::{CAPABILITIES, DEFAULT_CAPABILITIES};
pub use compare::FieldChange;
pub use container::ContainerSpec;
pub use custom::CustomSpec;
pub use docker::{DockerHostOptions, DockerSpec};
pub use health::{HealthCheck, HealthProbe, HealthSchedule};
pub use kind::KindSpec;
pub use microvm::{
    MicroVmSpec, MonitorChoice, check_guest, monitor_overhead, vcpu_count, with_monitor_overhead,
};
pub use mounts::{ContentMount, ContentSource};
pub use options::{
    ContainerOptions, FileAccess, TmpfsMount, ULIMIT_NAMES, UlimitRange, UnlimitedResources,
};
pub use order::{InstanceOrder, ReplicaIdentity};
pub use pool_disks::PoolDisk;
pub use process::ProcessSpec;
pub use program::ProgramSpec;
pub use resolved::ResolvedInputs;
pub(crate) use resolved::absolute;
pub use restart::{RestartMode, RestartPolicy};
pub use service::{DependencyCondition, ServicePort, ServiceSpec, StackMember, WorkloadDependency};
pub use vm::{VmFirmware, VmLogin, VmSpec};
pub use vm_disk::{DiskFormat, DiskLocation, ImageDigest, VmDisk, VmImage};
pub use vm_network::{MacAddress, VmNetwork};
pub use volumes::{image_volume_name, image_volume_slot, is_image_volume_of};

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
    /// Free-form data of a sandbox's clients.
    #[serde(default, skip_serializing_if = "is_default")]
    pub annotations: Labels,
    /// Resource limits.
    #[serde(default)]
    pub resources: Resources,
    /// Resources reserved on the node, including the overhead of a guest's monitor.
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
    /// When a sandbox pauses and resumes without being asked to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pause: crate::PausePolicy,
    /// When the worker restarts the instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: RestartPolicy,
    /// The stated health check; see [`Self::health_check`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub health: Option<HealthCheck>,
    /// Time between the stop signal and SIGKILL. `None` uses the node's default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub grace: Option<Millis>,
    /// Uploaded directories. Only `trees` is used.
    #[serde(default, skip_serializing_if = "is_default")]
    pub project: Project,
    /// Ports, names and dependencies on the service network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub service: ServiceSpec,
    /// Container settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ContainerOptions,
    /// Read-only files and directories.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mounts: Vec<ContentMount>,
    /// The worker fetches the image and trees, and runs nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fetch_only: bool,
    /// The pinned image and secret versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resolved: ResolvedInputs,
    /// Set if the instance is a run of an agent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub agent: Option<Box<AgentIdentity>>,
    /// Selects the driver and holds its settings.
    pub kind: KindSpec,
}

impl InstanceSpec {
    /// The image that the node's own image store needs, pinned if resolved. A kind that does not
    /// use that store returns `Host`, which every node has.
    pub fn image(&self) -> &ImageRef {
        static HOST: ImageRef = ImageRef::Host;
        match self.kind.container() {
            Some(container) => self.resolved.image.as_ref().unwrap_or(&container.image),
            None => &HOST,
        }
    }

    /// The snapshot that the instance's disk is created from.
    pub fn snapshot(&self) -> Option<&str> {
        self.kind.container()?.snapshot.as_deref()
    }

    /// Whether the node must be able to create sandboxes.
    pub fn needs_isolation(&self) -> bool {
        match self.kind {
            KindSpec::Process(_) | KindSpec::Container(_) | KindSpec::MicroVm(_) => true,
            // A VM needs no sandbox under libvirt.
            KindSpec::Vm(_) | KindSpec::Docker(_) | KindSpec::Custom(_) => false,
        }
    }

    /// Whether the node must fetch or set up something before a start.
    pub fn needs_staging(&self) -> bool {
        self.attached.needs_staging()
            || !self.project.trees.is_empty()
            || !self.mounts.is_empty()
            || !self.image_volumes().is_empty()
            || self.has_pool_disks()
            || self.build_step().is_some()
            || !self.resources.gpu.is_none()
            || self.image().digest().is_some()
    }

    /// The resources that the instance reserves on its node.
    pub fn reserves(&self) -> Resources {
        self.requests
    }

    /// The most that the instance can use, which quotas count: its limits and a monitor's overhead.
    pub fn charged(&self) -> Resources {
        match self.is_guest() && !self.fetch_only {
            true => with_monitor_overhead(self.resources),
            false => self.resources,
        }
    }

    /// Whether the instance must stop before its replacement starts: it holds ports of the node,
    /// devices or volumes that may be writable.
    pub fn is_exclusive(&self) -> bool {
        !self.attached.publish.is_empty()
            || !self.attached.devices.is_empty()
            || matches!(&self.kind, KindSpec::Docker(docker) if docker.host.network || !docker.host.devices.is_empty())
            || self.has_node_data()
    }

    /// The most replicas for this spec, and the workloads that have this limit, for messages.
    pub fn replica_limit(&self) -> (u32, &'static str) {
        match self.vm() {
            Some(vm) if vm.is_single() => {
                (1, "a VM with a fixed address or a writable disk `path`")
            }
            Some(_) => (limits::REPLICAS_WITH_DATA_MAX, "a VM workload"),
            None if self.has_node_data() => (
                limits::REPLICAS_WITH_DATA_MAX,
                "a workload with writable volumes",
            ),
            None => (limits::REPLICAS_MAX, "one workload"),
        }
    }

    /// Whether the instance runs in Docker's privileged mode.
    pub fn is_privileged(&self) -> bool {
        matches!(&self.kind, KindSpec::Docker(docker) if docker.privileged)
    }

    /// The kind that a node must offer. Older nodes offer `container` for sandboxes only, so a
    /// container with a main program needs `process`.
    pub fn required_kind(&self) -> &str {
        match &self.kind {
            KindSpec::Container(container) if container.program.is_some() => ProcessSpec::KIND,
            kind => kind.name(),
        }
    }
}
