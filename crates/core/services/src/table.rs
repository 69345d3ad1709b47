//! The service table and its indexes.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use prism_types::{InstanceId, Name, NodeId, WorkloadId};

use crate::index::MultiIndex;
use crate::{PeerEntry, RouteCertificate, ServiceEndpoint, ServiceEntry, TableChange, TableUpdate};

/// The services that one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTable {
    services: BTreeMap<WorkloadId, ServiceEntry>,
    endpoints: BTreeMap<InstanceId, ServiceEndpoint>,
    peers: BTreeMap<NodeId, PeerEntry>,
    pub(crate) certificates: BTreeMap<String, RouteCertificate>,
    pub(crate) challenges: BTreeMap<String, String>,
    /// Workload names and aliases in lower case, of all namespaces.
    by_name: MultiIndex<String, WorkloadId>,
    by_address: MultiIndex<Ipv4Addr, WorkloadId>,
    pub(crate) by_host: MultiIndex<String, WorkloadId>,
    endpoints_by_service: MultiIndex<WorkloadId, InstanceId>,
    endpoints_by_address: MultiIndex<Ipv4Addr, InstanceId>,
}

impl ServiceTable {
    /// Applies the changes in order.
    pub fn apply(&mut self, update: TableUpdate) {
        if update.reset {
            *self = Self::default();
        }
        for change in update.changes {
            self.apply_change(change);
        }
    }

    /// Applies one change.
    pub fn apply_change(&mut self, change: TableChange) {
        match change {
            TableChange::Service(entry) => {
                self.remove_service(entry.id);
                self.index_service(&entry, true);
                self.services.insert(entry.id, *entry);
            }
            TableChange::RemoveService(id) => {
                self.remove_service(id);
                let instances: Vec<_> = self.endpoints_by_service.get(&id).collect();
                for instance in instances {
                    self.remove_endpoint(instance);
                }
            }
            TableChange::Endpoint(endpoint) => {
                self.remove_endpoint(endpoint.instance);
                self.index_endpoint(&endpoint, true);
                self.endpoints.insert(endpoint.instance, endpoint);
            }
            TableChange::RemoveEndpoint(id) => self.remove_endpoint(id),
            TableChange::Peer(peer) => {
                self.peers.insert(peer.node, peer);
            }
            TableChange::RemovePeer(node) => {
                self.peers.remove(&node);
            }
            TableChange::Certificate(new) => {
                self.certificates.insert(new.host.clone(), new);
            }
            TableChange::RemoveCertificate(host) => {
                self.certificates.remove(&host);
            }
            TableChange::Challenge { token, response } => {
                self.challenges.insert(token, response);
            }
            TableChange::RemoveChallenge(token) => {
                self.challenges.remove(&token);
            }
        }
    }

    /// An update that turns any table into this one. It contains private keys.
    pub fn snapshot(&self) -> TableUpdate {
        let mut changes: Vec<_> = self.peers().cloned().map(TableChange::Peer).collect();
        let services = self.services().cloned().map(Box::new);
        changes.extend(services.map(TableChange::Service));
        changes.extend(self.all_endpoints().copied().map(TableChange::Endpoint));
        changes.extend(self.certificates().cloned().map(TableChange::Certificate));
        for (token, response) in self.challenges.clone() {
            changes.push(TableChange::Challenge { token, response });
        }
        TableUpdate {
            reset: true,
            changes,
        }
    }

    /// All services, by ID.
    pub fn services(&self) -> impl Iterator<Item = &ServiceEntry> {
        self.services.values()
    }

    /// The service of a workload.
    pub fn service(&self, id: WorkloadId) -> Option<&ServiceEntry> {
        self.services.get(&id)
    }

    /// The service with this balanced address.
    pub fn service_at(&self, address: Ipv4Addr) -> Option<&ServiceEntry> {
        self.service(self.by_address.get(&address).next_back()?)
    }

    /// The service with this workload name.
    pub fn service_named(&self, namespace: &Name, name: &Name) -> Option<&ServiceEntry> {
        self.known_as(name.as_str())
            .find(|entry| entry.namespace == *namespace && entry.name == *name)
    }

    /// The services that have this name or alias, newest first.
    pub(crate) fn known_as<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a ServiceEntry> + use<'a> {
        self.by_name
            .get(name)
            .rev()
            .filter_map(|id| self.service(id))
    }

    /// The endpoints of all services.
    pub fn all_endpoints(&self) -> impl ExactSizeIterator<Item = &ServiceEndpoint> {
        self.endpoints.values()
    }

    /// The endpoints of one service in any state, oldest first.
    pub fn endpoints(&self, service: WorkloadId) -> impl Iterator<Item = &ServiceEndpoint> {
        self.endpoints_by_service
            .get(&service)
            .filter_map(|id| self.endpoint(id))
    }

    /// The endpoint of an instance.
    pub fn endpoint(&self, instance: InstanceId) -> Option<&ServiceEndpoint> {
        self.endpoints.get(&instance)
    }

    /// The endpoint with this instance address.
    pub fn endpoint_at(&self, address: Ipv4Addr) -> Option<&ServiceEndpoint> {
        self.endpoint(self.endpoints_by_address.get(&address).next_back()?)
    }

    /// All peers.
    pub fn peers(&self) -> impl Iterator<Item = &PeerEntry> {
        self.peers.values()
    }

    /// The peer entry of a node.
    pub fn peer(&self, node: NodeId) -> Option<&PeerEntry> {
        self.peers.get(&node)
    }

    fn remove_service(&mut self, id: WorkloadId) {
        if let Some(entry) = self.services.remove(&id) {
            self.index_service(&entry, false);
        }
    }

    fn index_service(&mut self, entry: &ServiceEntry, present: bool) {
        self.by_address.set(entry.address, entry.id, present);
        self.by_name.set(entry.name.to_string(), entry.id, present);
        let service = entry.spec.stack.as_ref().map(|member| &member.service);
        for alias in entry.spec.networks.values().flatten().chain(service) {
            self.by_name
                .set(alias.to_ascii_lowercase(), entry.id, present);
        }
        for route in &entry.routes {
            self.by_host.set(route.host.clone(), entry.id, present);
        }
    }

    fn remove_endpoint(&mut self, id: InstanceId) {
        if let Some(endpoint) = self.endpoints.remove(&id) {
            self.index_endpoint(&endpoint, false);
        }
    }

    fn index_endpoint(&mut self, endpoint: &ServiceEndpoint, present: bool) {
        let id = endpoint.instance;
        self.endpoints_by_service.set(endpoint.service, id, present);
        self.endpoints_by_address.set(endpoint.address, id, present);
    }
}
