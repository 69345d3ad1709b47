//! Decides which members may reach which services.

use std::collections::BTreeMap;

use prism_spec::{InstanceSpec, ServiceSpec};
use prism_types::{Name, NodeId, PortProtocol, WorkloadId, is_default};
use serde::{Deserialize, Serialize};

use crate::{ServiceEntry, ServiceTable};

/// The facts about a client that decide its names and access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberIdentity {
    /// The member's namespace.
    pub namespace: Name,
    /// The member's workload. Tasks and sandboxes have none, and are on no network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub workload: Option<WorkloadId>,
    /// The workload's stack.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stack: Option<Name>,
    /// As in [`ServiceSpec::networks`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: BTreeMap<String, Vec<String>>,
    /// As in [`ServiceSpec::links`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, Name>,
    /// The `services` field: `NAME`, `NAME.NAMESPACE` or `*`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub grants: Vec<String>,
}

impl MemberIdentity {
    /// The identity of a replica or hook, or of a sandbox if there is no `workload`.
    pub fn of_instance(spec: &InstanceSpec, workload: Option<WorkloadId>) -> Self {
        Self {
            namespace: spec.namespace.clone(),
            workload,
            stack: spec.service.stack.as_ref().map(|own| own.stack.clone()),
            networks: spec.service.networks.clone(),
            links: spec.service.links.clone(),
            grants: spec.attached.services.clone(),
        }
    }

    /// The identity of a job's tasks.
    pub fn of_job(namespace: Name, grants: Vec<String>) -> Self {
        Self {
            namespace,
            workload: None,
            stack: None,
            networks: BTreeMap::new(),
            links: BTreeMap::new(),
            grants,
        }
    }

    /// Whether the member may resolve `target` and connect to its open ports.
    pub fn may_reach(&self, target: &ServiceEntry) -> bool {
        if target.spec.isolated || !target.admits_namespace(&self.namespace) {
            return false;
        }
        let is_foreign = target.namespace != self.namespace;
        self.workload
            .is_some_and(|own| is_foreign || own == target.id)
            || self.shares_network(target)
            || self.has_grant(target)
    }

    pub(crate) fn shares_network(&self, target: &ServiceEntry) -> bool {
        let networks = &target.spec.networks;
        target.namespace == self.namespace
            && match networks.is_empty() {
                true => self.is_on(ServiceSpec::DEFAULT_NETWORK),
                false => networks.keys().any(|network| self.is_on(network)),
            }
    }

    pub(crate) fn is_on(&self, network: &str) -> bool {
        match self.networks.is_empty() {
            true => self.workload.is_some() && network == ServiceSpec::DEFAULT_NETWORK,
            false => self.networks.contains_key(network),
        }
    }

    fn has_grant(&self, target: &ServiceEntry) -> bool {
        self.grants.iter().any(|grant| {
            let own = (grant.as_str(), self.namespace.as_str());
            let (name, namespace) = grant.split_once('.').unwrap_or(own);
            namespace == target.namespace.as_str() && (grant == "*" || name == target.name.as_str())
        })
    }
}

impl ServiceTable {
    /// Whether a peer may open tunnel streams to the instances of a service.
    pub fn admits_peer(&self, node: NodeId, service: WorkloadId) -> bool {
        let Some(namespaces) = self.peer(node).and_then(|it| it.only_namespaces.as_ref()) else {
            return true;
        };
        self.service(service)
            .is_some_and(|entry| namespaces.iter().any(|it| entry.admits_namespace(it)))
    }

    /// Whether `member` may connect to a port of `target` or of one of its instances.
    pub fn may_connect(
        &self,
        member: &MemberIdentity,
        target: &ServiceEntry,
        port: u16,
        protocol: PortProtocol,
    ) -> bool {
        member.may_reach(target) && target.has_port(port, protocol)
    }
}
