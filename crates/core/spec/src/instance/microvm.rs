//! The `microvm` kind, and the resources that any guest needs on its node.

use std::fmt;
use std::str::FromStr;

use prism_types::{Bytes, MilliCpu, Resources, is_default};
use serde::{Deserialize, Serialize};

use super::ContainerSpec;
use crate::error::quoted;
use crate::{Attachments, limits};

/// A container with its own kernel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MicroVmSpec {
    /// The container that runs in the guest.
    pub container: ContainerSpec,
    /// `None` selects the node's best monitor.
    #[serde(default, skip_serializing_if = "is_default")]
    pub monitor: Option<MonitorChoice>,
    /// Boots from the snapshot's disk and ignores its memory.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cold_boot: bool,
}

impl MicroVmSpec {
    /// The name of this kind.
    pub const KIND: &str = "microvm";
}

/// The virtual machine monitor that a spec asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MonitorChoice {
    /// Firecracker, which cannot share directories.
    Firecracker,
    /// Cloud Hypervisor.
    CloudHypervisor,
    /// QEMU's `microvm` machine.
    Qemu,
}

impl MonitorChoice {
    /// Every monitor.
    pub const ALL: [Self; 3] = [Self::Firecracker, Self::CloudHypervisor, Self::Qemu];

    /// The monitor's name in spec files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Firecracker => "firecracker",
            Self::CloudHypervisor => "cloud-hypervisor",
            Self::Qemu => "qemu",
        }
    }
}

impl FromStr for MonitorChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL
            .into_iter()
            .find(|monitor| monitor.as_str() == text);
        found.ok_or_else(|| {
            format!(
                "expected firecracker, cloud-hypervisor or qemu, found {}",
                quoted(text)
            )
        })
    }
}

impl fmt::Display for MonitorChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The memory that a monitor needs in addition to its guest's `memory`, in whole MiB.
pub fn monitor_overhead(memory: Bytes) -> Bytes {
    Bytes::mib(160 + memory.0.div_ceil(64 << 20))
}

/// The resources of a guest and its monitor together.
pub fn with_monitor_overhead(guest: Resources) -> Resources {
    let overhead = monitor_overhead(guest.memory);
    Resources {
        memory: Bytes(guest.memory.0.saturating_add(overhead.0)),
        ..guest
    }
}

/// The number of virtual CPUs of a guest with this CPU limit.
pub fn vcpu_count(cpu: MilliCpu) -> u32 {
    cpu.0.div_ceil(1_000).max(1)
}

/// Checks that a VM or microVM can have these resources and devices.
///
/// # Errors
/// Returns the field and its problem.
pub fn check_guest(
    resources: &Resources,
    attached: &Attachments,
) -> Result<(), (&'static str, String)> {
    let (least, most) = (limits::GUEST_MEMORY_MIN, limits::VCPUS_MAX);
    Err(if resources.memory < least {
        (
            "resources.memory",
            format!(
                "a guest kernel cannot boot in {}; use at least {least}",
                resources.memory
            ),
        )
    } else if vcpu_count(resources.cpu) > most {
        (
            "resources.cpu",
            format!("a VM or microVM can have at most {most} CPUs"),
        )
    } else if !resources.gpu.is_none() {
        (
            "resources.gpu",
            "a VM or microVM cannot use the node's GPUs".to_owned(),
        )
    } else if !attached.devices.is_empty() {
        (
            "devices",
            "a VM or microVM cannot use the node's devices".to_owned(),
        )
    } else {
        return Ok(());
    })
}
