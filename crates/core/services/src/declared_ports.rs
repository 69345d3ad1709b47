//! The TCP ports that a workload's `ports`, `publish` and `routes` name.

use std::collections::BTreeSet;

use prism_spec::{RouteSpec, ServiceSpec};
use prism_types::{PortProtocol, PublishedPort, WATCHED_PORTS_MAX};

/// The inside TCP ports on which a workload is meant to listen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredPorts {
    /// The ports of all three fields.
    pub all: BTreeSet<u16>,
    /// The ports of `publish` and `routes`.
    pub published: BTreeSet<u16>,
}

impl DeclaredPorts {
    /// Takes the lowest [`WATCHED_PORTS_MAX`] ports of each field.
    pub fn new(spec: &ServiceSpec, publish: &[PublishedPort], routes: &[RouteSpec]) -> Self {
        let lowest =
            |ports: BTreeSet<u16>| BTreeSet::from_iter(ports.into_iter().take(WATCHED_PORTS_MAX));
        let outer = publish
            .iter()
            .filter(|port| port.protocol == PortProtocol::Tcp);
        let inner = spec
            .ports
            .iter()
            .filter(|port| port.protocol == PortProtocol::Tcp);
        let mut published = lowest(outer.map(|port| port.inside).collect());
        published.extend(lowest(routes.iter().map(|route| route.port).collect()));
        Self {
            all: &published | &lowest(inner.map(|port| port.port).collect()),
            published,
        }
    }
}
