//! The kinds of instances.

use serde::{Deserialize, Serialize};

use super::{ContainerSpec, CustomSpec, DockerSpec, MicroVmSpec, ProcessSpec, VmSpec};

/// The part of an instance spec that its driver interprets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KindSpec {
    /// A sandboxed command on the host's `/usr`.
    Process(ProcessSpec),
    /// A container on Prism's own engine.
    Container(ContainerSpec),
    /// A container on a Docker engine.
    Docker(DockerSpec),
    /// A kind whose driver is registered by an embedding program.
    Custom(CustomSpec),
    /// A virtual machine that boots from a disk.
    Vm(VmSpec),
    /// A container with its own kernel.
    #[serde(rename = "microvm")]
    MicroVm(MicroVmSpec),
}

impl KindSpec {
    /// The name of the kind in spec files and driver fingerprints.
    pub fn name(&self) -> &str {
        match self {
            Self::Process(_) => ProcessSpec::KIND,
            Self::Container(_) => ContainerSpec::KIND,
            Self::Docker(_) => DockerSpec::KIND,
            Self::Custom(custom) => &custom.kind,
            Self::Vm(_) => VmSpec::KIND,
            Self::MicroVm(_) => MicroVmSpec::KIND,
        }
    }

    /// Whether instances have their own kernel.
    pub fn is_guest(&self) -> bool {
        matches!(self, Self::Vm(_) | Self::MicroVm(_))
    }

    /// Whether the runtime keeps container images outside the node's store.
    pub fn has_own_image_store(&self) -> bool {
        matches!(self, Self::Docker(_))
    }

    /// Whether the kind's settings forbid connections to outside networks.
    pub fn blocks_egress(&self) -> bool {
        matches!(self, Self::Docker(docker) if docker.host.no_egress)
    }

    /// Whether `/usr` comes from an image instead of the node.
    pub(crate) fn has_own_usr(&self) -> bool {
        match self {
            Self::Container(_) | Self::Docker(_) | Self::Vm(_) => true,
            Self::MicroVm(microvm) => microvm.container.image != crate::ImageRef::Host,
            Self::Process(_) | Self::Custom(_) => false,
        }
    }

    /// The container of the kinds `container` and `microvm`.
    pub fn container(&self) -> Option<&ContainerSpec> {
        match self {
            Self::Container(container) => Some(container),
            Self::MicroVm(microvm) => Some(&microvm.container),
            Self::Process(_) | Self::Docker(_) | Self::Custom(_) | Self::Vm(_) => None,
        }
    }
}
