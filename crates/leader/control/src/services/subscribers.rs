//! Decides which services a node gets: the exposed ones, and those that its namespaces may reach.
//! A borrowed node gets only the latter, and nothing before its first instance.

use std::collections::BTreeSet;

use prism_protocol::TableKeys;
use prism_services::{ListenerStatus, ServiceEntry, TableChange};
use prism_state::{Action, State};
use prism_types::{InstanceId, JobId, Name, NodeId, WorkloadId};

use super::ServicePublisher;
use crate::Control;

#[derive(Default)]
pub(super) struct TableSubscriber {
    session: u64,
    pub(super) has_table: bool,
    pub(super) is_borrowed: bool,
    /// Sorted by service.
    pub(super) listeners: Vec<ListenerStatus>,
    /// The services that have open requests on the node.
    pub(super) busy: Vec<WorkloadId>,
    /// For a node without ingress, the hosts of the workloads that are pinned to it.
    only_hosts: Option<BTreeSet<String>>,
}

impl TableSubscriber {
    /// Whether the node may hold the private key of `host`.
    pub(super) fn serves(&self, host: &str) -> bool {
        !self.is_borrowed
            && self
                .only_hosts
                .as_ref()
                .is_none_or(|hosts| hosts.contains(host))
    }
}

/// Ends a session's subscription, unless a later session has replaced it.
pub(crate) struct SubscriptionGuard {
    pub(crate) control: Control,
    pub(crate) node: NodeId,
    pub(crate) number: u64,
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        let mut publisher = self.control.services();
        if publisher
            .subscribers
            .get(&self.node)
            .is_some_and(|s| s.session == self.number)
        {
            publisher.unsubscribe(self.node);
        }
    }
}

impl ServicePublisher {
    /// Forgets the node's previous session, and returns the number of the new one.
    pub(crate) fn begin_session(&mut self, node: NodeId) -> u64 {
        self.unsubscribe(node);
        self.last_session += 1;
        self.last_session
    }

    pub(crate) fn subscribe(&mut self, state: &State, node: NodeId, no_ingress: bool) {
        let pinned = self
            .hosts
            .keys()
            .filter(|host| self.pinned_nodes(host).contains(&node));
        let is_borrowed = state.pool_of(node).is_some();
        let only_hosts = (no_ingress && !is_borrowed).then(|| pinned.cloned().collect());
        let subscriber = self.subscribers.entry(node).or_default();
        subscriber.is_borrowed = is_borrowed;
        (subscriber.session, subscriber.only_hosts) = (self.last_session, only_hosts);
        if self.has_services() || !namespaces_on(state, node).is_empty() {
            self.send_table(state, node);
        }
    }

    fn pinned_nodes(&self, host: &str) -> BTreeSet<NodeId> {
        self.table
            .routes_for(host)
            .filter(|(_, route)| route.host == host && route.tls != prism_spec::RouteTls::Off)
            .filter_map(|(entry, _)| entry.only_node)
            .collect()
    }

    /// Sends or withdraws a host's key when its workloads are pinned to other nodes without ingress.
    pub(super) fn refresh_key_holders(&mut self, host: &str) {
        let pinned = self.pinned_nodes(host);
        let certificate = self.table.certificate(host).filter(|it| it.host == host);
        for (node, subscriber) in &mut self.subscribers {
            let Some(hosts) = &mut subscriber.only_hosts else {
                continue;
            };
            if pinned.contains(node) {
                if hosts.insert(host.to_owned())
                    && let Some(certificate) = certificate
                {
                    self.outbox
                        .push(*node, TableChange::Certificate(certificate.clone()));
                }
            } else if hosts.remove(host) {
                self.outbox
                    .push(*node, TableChange::RemoveCertificate(host.to_owned()));
            }
        }
    }

    pub(crate) fn unsubscribe(&mut self, node: NodeId) {
        self.set_load(node, &[]);
        if self.subscribers.remove(&node).is_some() {
            self.nodes_by_namespace.retain(|_, nodes| {
                nodes.remove(&node);
                !nodes.is_empty()
            });
        }
    }

    fn is_borrowed(&self, node: NodeId) -> bool {
        self.subscribers.get(&node).is_some_and(|it| it.is_borrowed)
    }

    pub(super) fn send_table(&mut self, state: &State, node: NodeId) {
        if let Some(subscriber) = self.subscribers.get_mut(&node) {
            if subscriber.is_borrowed
                && !subscriber.has_table
                && namespaces_on(state, node).is_empty()
            {
                return;
            }
            subscriber.has_table = true;
        }
        for namespace in namespaces_on(state, node) {
            self.nodes_by_namespace
                .entry(namespace.clone())
                .or_default()
                .insert(node);
        }
        let visible = self
            .table
            .services()
            .filter(|entry| self.receives(node, entry));
        let services: BTreeSet<_> = visible.map(|entry| entry.id).collect();
        let endpoints = services.iter().flat_map(|id| self.table.endpoints(*id));
        let subscriber = self.subscribers.get(&node);
        let serves = |host: &str| subscriber.is_some_and(|it| it.serves(host));
        let keys = TableKeys {
            services: services.clone(),
            endpoints: endpoints.map(|endpoint| endpoint.instance).collect(),
            hosts: self
                .hosts
                .keys()
                .filter(|host| serves(host))
                .cloned()
                .collect(),
            peers: self
                .table
                .peers()
                .filter(|_| self.has_services())
                .cloned()
                .collect(),
        };
        self.outbox.restart(node, keys);
        for certificate in self.table.certificates().filter(|it| serves(&it.host)) {
            self.outbox
                .push(node, TableChange::Certificate(certificate.clone()));
        }
        let challenges = (!self.is_borrowed(node)).then(|| self.challenges.clone());
        for (token, response) in challenges.into_iter().flatten() {
            self.outbox
                .push(node, TableChange::Challenge { token, response });
        }
        for id in services {
            self.send_service(node, id);
        }
        self.send_scope(node);
    }

    fn send_scope(&mut self, node: NodeId) {
        let covered = self
            .nodes_by_namespace
            .iter()
            .filter(|(_, nodes)| nodes.contains(&node));
        let namespaces = covered.map(|(namespace, _)| namespace.clone()).collect();
        self.outbox.push_scope(node, namespaces);
    }

    pub(super) fn send_service(&mut self, node: NodeId, id: WorkloadId) {
        if let Some(entry) = self.table.service(id) {
            self.outbox
                .push(node, TableChange::Service(Box::new(entry.clone())));
        }
        for endpoint in self.table.endpoints(id) {
            self.outbox.push(node, TableChange::Endpoint(*endpoint));
        }
    }

    /// Sends the services that an order or assignment needs.
    pub(super) fn prepare_for(&mut self, state: &State, action: &Action) {
        let (node, namespace) = match action {
            Action::ApplyInstance { node, id } => (node, instance_namespace(state, *id)),
            Action::Assign { node, job, .. } => (node, job_namespace(state, *job)),
            _ => return,
        };
        if let Some(namespace) = namespace {
            if self
                .subscribers
                .get(node)
                .is_some_and(|it| it.is_borrowed && !it.has_table)
            {
                self.send_table(state, *node);
            }
            self.add_namespace(*node, namespace);
        }
    }

    pub(super) fn add_namespace(&mut self, node: NodeId, namespace: &Name) {
        let is_listed = self
            .nodes_by_namespace
            .get(namespace)
            .is_some_and(|nodes| nodes.contains(&node));
        if is_listed || !self.subscribers.contains_key(&node) {
            return;
        }
        let added: Vec<_> = self
            .table
            .services()
            .filter(|entry| entry.admits_namespace(namespace) && !self.receives(node, entry))
            .map(|entry| entry.id)
            .collect();
        self.nodes_by_namespace
            .entry(namespace.clone())
            .or_default()
            .insert(node);
        for id in added {
            self.send_service(node, id);
        }
        self.send_scope(node);
    }

    pub(super) fn recipients(&self, id: WorkloadId) -> BTreeSet<NodeId> {
        match self.table.service(id) {
            Some(entry) if entry.is_exposed() => {
                let nodes = self.subscribers.keys().copied();
                nodes.filter(|node| self.receives(*node, entry)).collect()
            }
            Some(entry) => self.client_nodes(entry).flatten().copied().collect(),
            None => BTreeSet::new(),
        }
    }

    pub(super) fn receives(&self, node: NodeId, entry: &ServiceEntry) -> bool {
        (entry.is_exposed() && !self.is_borrowed(node))
            || self.client_nodes(entry).any(|nodes| nodes.contains(&node))
    }

    fn client_nodes<'a>(
        &'a self,
        entry: &'a ServiceEntry,
    ) -> impl Iterator<Item = &'a BTreeSet<NodeId>> {
        std::iter::once(&entry.namespace)
            .chain(&entry.allow_namespaces)
            .filter_map(move |namespace| self.nodes_by_namespace.get(namespace))
    }
}

fn namespaces_on(state: &State, node: NodeId) -> BTreeSet<&Name> {
    let instances = state.node(node).into_iter().flat_map(|n| n.instances());
    let jobs = state.desired_for(node).jobs.into_iter();
    instances
        .filter_map(|id| instance_namespace(state, *id))
        .chain(jobs.filter_map(|desired| job_namespace(state, desired.job)))
        .collect()
}

/// A replica outside the service network still needs the table for its dependencies.
fn instance_namespace(state: &State, id: InstanceId) -> Option<&Name> {
    let spec = &state.instance(id)?.spec;
    (spec.is_service_member() || !spec.service.depends_on.is_empty()).then_some(&spec.namespace)
}

fn job_namespace(state: &State, id: JobId) -> Option<&Name> {
    let spec = state.job(id)?.spec();
    spec.attached.uses_services().then_some(&spec.namespace)
}
