//! The kinds of instances.

use serde::{Deserialize, Serialize};

use super::{ContainerSpec, CustomSpec, DockerSpec, ProcessSpec};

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
}

impl KindSpec {
    /// The name of the kind in spec files and driver fingerprints.
    pub fn name(&self) -> &str {
        match self {
            Self::Process(_) => ProcessSpec::KIND,
            Self::Container(_) => ContainerSpec::KIND,
            Self::Docker(_) => DockerSpec::KIND,
            Self::Custom(custom) => &custom.kind,
        }
    }
}
