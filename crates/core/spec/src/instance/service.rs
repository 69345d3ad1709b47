//! An instance's membership of the service network.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use prism_types::{Name, PortProtocol, is_default};
use serde::{Deserialize, Serialize};

use super::{InstanceSpec, KindSpec};
use crate::error::quoted;

/// How other workloads find and reach a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServiceSpec {
    /// Ports that members can reach, in addition to those of `publish` and `routes`.
    #[serde(skip_serializing_if = "is_default")]
    pub ports: Vec<ServicePort>,
    /// Opens every port: `ports: all`.
    #[serde(skip_serializing_if = "is_default")]
    pub all_ports: bool,
    /// Stays out of the service network: `services: none`.
    #[serde(skip_serializing_if = "is_default")]
    pub isolated: bool,
    /// The stack that owns the workload.
    #[serde(skip_serializing_if = "is_default")]
    pub stack: Option<StackMember>,
    /// Aliases by network. Network names are shared by the namespace, so a stack must prefix its
    /// own. An empty map means [`Self::DEFAULT_NETWORK`].
    #[serde(skip_serializing_if = "is_default")]
    pub networks: BTreeMap<String, Vec<String>>,
    /// Workloads by an alias that only this workload sees.
    #[serde(skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, Name>,
    /// Workloads of the same namespace that start first.
    #[serde(skip_serializing_if = "is_default")]
    pub depends_on: Vec<WorkloadDependency>,
}

impl ServiceSpec {
    /// The network of all workloads of a namespace that list no `networks`.
    pub const DEFAULT_NETWORK: &str = "default";

    /// Whether these settings cannot work without the service network.
    pub fn is_required(&self) -> bool {
        !self.isolated
            && (self.all_ports
                || !self.ports.is_empty()
                || !self.networks.is_empty()
                || !self.links.is_empty())
    }
}

/// A port inside an instance: `8000` or `53/udp`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct ServicePort {
    /// The port number.
    pub port: u16,
    /// The transport protocol.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: PortProtocol,
}

impl FromStr for ServicePort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains(':') {
            return Err(format!(
                "{} maps a port of the node; list it under `publish`",
                quoted(text)
            ));
        }
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        match (number.parse(), protocol) {
            (Ok(port @ 1..), "tcp") => Ok(Self {
                port,
                protocol: PortProtocol::Tcp,
            }),
            (Ok(port @ 1..), "udp") => Ok(Self {
                port,
                protocol: PortProtocol::Udp,
            }),
            _ => Err(format!(
                "expected a port from 1 to 65535, such as 8000 or 53/udp, found {}",
                quoted(text)
            )),
        }
    }
}

impl fmt::Display for ServicePort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol {
            PortProtocol::Tcp => write!(f, "{}", self.port),
            PortProtocol::Udp => write!(f, "{}/udp", self.port),
        }
    }
}

/// The Compose service that a workload was translated from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StackMember {
    /// The stack's name.
    pub stack: Name,
    /// The service's name in the Compose file. It is an alias on each of the workload's networks.
    pub service: String,
}

/// One entry of `depends_on`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadDependency {
    /// A workload of the same namespace.
    pub workload: Name,
    /// The state that the dependency must reach.
    pub condition: DependencyCondition,
    /// If false, a missing or stopped dependency is skipped.
    pub required: bool,
    /// Whether an update of the dependency restarts this workload.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: bool,
}

/// The state that a dependency must reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DependencyCondition {
    /// An instance is running.
    #[default]
    Started,
    /// An instance is ready.
    Healthy,
    /// The program has exited with status 0.
    Completed,
}

impl DependencyCondition {
    /// The condition's name in workload files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Healthy => "healthy",
            Self::Completed => "completed",
        }
    }
}

impl InstanceSpec {
    /// Whether the instance joins the service network. Replicas and hooks do by default, sandboxes,
    /// agents and custom kinds only if they ask for it, and prefetch instances never.
    pub fn is_service_member(&self) -> bool {
        match &self.kind {
            _ if self.fetch_only || self.service.isolated => false,
            _ if self.is_sandbox() || self.agent.is_some() => self.attached.uses_services(),
            KindSpec::Process(_)
            | KindSpec::Container(_)
            | KindSpec::Vm(_)
            | KindSpec::MicroVm(_) => true,
            KindSpec::Docker(docker) => !docker.host.network,
            KindSpec::Custom(_) => self.uses_services(),
        }
    }

    /// Whether the instance must fail on a node that has no service network. `publish` and `routes`
    /// also need it, but belong to the workload's policy.
    pub fn needs_service_network(&self) -> bool {
        self.is_service_member() && self.uses_services()
    }

    fn uses_services(&self) -> bool {
        self.service.is_required() || self.attached.uses_services()
    }
}
