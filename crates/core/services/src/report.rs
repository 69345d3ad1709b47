//! The status that a node's proxy reports to the leader.

use core::net::SocketAddr;

use prism_types::{Name, PortProtocol, WorkloadId};
use serde::{Deserialize, Serialize};

/// The whole status of one proxy. Each report replaces the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyReport {
    /// The tunnel listener's addresses, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// The namespaces of the node's members, filled in by the worker.
    pub namespaces: Vec<Name>,
    /// Requests that entered at this node, for services that count them.
    pub load: Vec<ServiceLoad>,
    /// The listeners of published ports and routes.
    pub listeners: Vec<ListenerStatus>,
}

/// The requests for one service at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLoad {
    /// The workload.
    pub service: WorkloadId,
    /// Open requests, including those that wait for an instance.
    pub open: u32,
    /// Whether any request was open since the previous report.
    pub active: bool,
}

/// One listener of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerStatus {
    /// The workload.
    pub service: WorkloadId,
    /// The address on the node.
    pub address: SocketAddr,
    /// The transport protocol.
    pub protocol: PortProtocol,
    /// Whether the listener serves routes rather than a published port.
    #[serde(default)]
    pub route: bool,
    /// The reason why the address could not be bound.
    #[serde(default)]
    pub error: Option<String>,
}
