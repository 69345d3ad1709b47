//! The published ports and routes of workloads.

use core::net::Ipv6Addr;
use std::collections::BTreeSet;

use prism_spec::{InstanceSpec, RouteSpec, RouteTls};
use prism_types::{NodeId, PortProtocol, PublishedPort, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::{State, WorkloadRecord};

/// The settings of a workload's policy that name ports of its program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortExposure {
    pub(crate) requested: Vec<PublishedPort>,
    /// The entries of `requested`, with their allocated ports.
    pub(crate) published: Vec<PublishedPort>,
    pub(crate) proxy_protocol: Vec<u16>,
    pub(crate) routes: Vec<RouteSpec>,
}

impl PortExposure {
    pub(crate) fn of(workload: &WorkloadRecord) -> Self {
        Self {
            requested: workload.policy.publish.clone(),
            published: workload.published.clone(),
            proxy_protocol: workload.policy.proxy_protocol.clone(),
            routes: workload.policy.routes.clone(),
        }
    }

    pub(crate) fn assign_to(self, workload: &mut WorkloadRecord) {
        workload.policy.publish = self.requested;
        workload.published = self.published;
        workload.policy.proxy_protocol = self.proxy_protocol;
        workload.policy.routes = self.routes;
    }

    pub(crate) fn inside_ports(&self) -> BTreeSet<u16> {
        let routed = self.routes.iter().map(|route| route.port);
        self.published
            .iter()
            .map(|port| port.inside)
            .chain(routed)
            .collect()
    }

    /// Whether a change to `other` would admit visitors whom these routes require to log in.
    pub(crate) fn is_weakened_by(&self, other: &Self) -> bool {
        let Some(strictest) = self
            .routes
            .iter()
            .filter_map(RouteSpec::required_login)
            .max()
        else {
            return false;
        };
        let is_weaker = |route: &RouteSpec| {
            let own = self.routes.iter().find(|it| it.has_address_of(route));
            route.required_login() < own.map_or(Some(strictest), RouteSpec::required_login)
        };
        other.routes.iter().any(is_weaker)
            || other
                .published
                .iter()
                .any(|it| !self.published.contains(it))
    }

    /// Points the outside ports and routes that `earlier` also has at its inside ports, unless one
    /// of them would then reach a protected port without authentication.
    pub(crate) fn with_inside_ports_of(self, earlier: &Self) -> Self {
        let moved = self.clone().moved_to(earlier);
        match RouteSpec::login_bypass(&moved.routes, &moved.published) {
            Some(_) => self,
            None => moved,
        }
    }

    fn moved_to(mut self, earlier: &Self) -> Self {
        for (port, requested) in self.published.iter_mut().zip(&mut self.requested) {
            if let Some(old) = earlier
                .published
                .iter()
                .find(|old| old.conflicts_with(port))
            {
                (port.inside, requested.inside) = (old.inside, old.inside);
            }
        }
        for route in &mut self.routes {
            if let Some(old) = earlier
                .routes
                .iter()
                .find(|old| old.host == route.host && old.path == route.path)
            {
                route.port = old.port;
            }
        }
        let (used, known) = (self.inside_ports(), earlier.inside_ports());
        self.proxy_protocol.retain(|port| !known.contains(port));
        self.proxy_protocol.extend(&earlier.proxy_protocol);
        self.proxy_protocol.retain(|port| used.contains(port));
        self
    }
}

/// The node that a `node.id` constraint selects. A name does not count, because it can change.
pub(crate) fn pinned_node(spec: &InstanceSpec) -> Option<NodeId> {
    let mut constraints = spec.attached.placement.constraints.iter();
    let pin = constraints.find(|c| c.key == "node.id" && !c.negated && c.values.len() == 1)?;
    pin.values.first()?.parse().ok()
}

impl WorkloadRecord {
    /// The secrets that hold the certificates and keys of the workload's routes.
    pub fn route_secrets(&self) -> impl Iterator<Item = &str> {
        let pairs = self
            .policy
            .routes
            .iter()
            .filter_map(|route| match &route.tls {
                RouteTls::Secret { cert, key } => Some([cert.as_str(), key.as_str()]),
                RouteTls::Off | RouteTls::Auto => None,
            });
        pairs.flatten()
    }

    pub(crate) fn listens_on(&self, node: NodeId) -> bool {
        self.only_node.is_none_or(|only| only == node)
    }
}

impl State {
    /// Each secret that a route uses, with its workload.
    pub fn route_secrets(&self) -> impl Iterator<Item = (&WorkloadRecord, &str)> {
        self.workloads()
            .filter(|w| !w.deleting)
            .flat_map(|w| w.route_secrets().map(move |name| (w, name)))
    }

    /// Whether a workload, job or sandbox publishes this TCP port on any node and address, or
    /// waits to do so.
    pub fn is_port_published(&self, number: u16) -> bool {
        let port = PublishedPort {
            outside: (Ipv6Addr::UNSPECIFIED, number).into(),
            inside: number,
            protocol: PortProtocol::Tcp,
        };
        let has_port = |ports: &[PublishedPort]| ports.iter().any(|it| it.conflicts_with(&port));
        let mut jobs = self.active_jobs();
        let mut sandboxes = self.sandboxes().filter(|it| !it.state.is_final());
        self.workloads().any(|it| has_port(&it.published))
            || self.nodes().any(|it| it.port_in_use(&port))
            || jobs.any(|it| has_port(&it.spec().attached.publish))
            || sandboxes.any(|it| has_port(&it.spec.attached.publish))
    }

    /// The first of `ports` that a workload publishes on a node. Jobs and sandboxes wait for it.
    pub fn workload_port(&self, node: NodeId, ports: &[PublishedPort]) -> Option<PublishedPort> {
        let listens = |id| {
            self.workload(WorkloadId(id))
                .is_some_and(|w| w.listens_on(node))
        };
        ports
            .iter()
            .copied()
            .find(|port| self.index.workloads.service_ports.conflicts(port, listens))
    }
}
