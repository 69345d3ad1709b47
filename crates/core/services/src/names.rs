//! Resolves the DNS names of workloads and their instances.

use core::net::Ipv4Addr;
use std::cmp::Reverse;

use prism_types::{HOST_NAMES, InstanceId, WorkloadId, service_net};

use crate::{EndpointState, MemberIdentity, ServiceEntry, ServiceTable};

/// The answer to a DNS query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedName {
    /// The service that the name belongs to.
    pub service: WorkloadId,
    /// The service's address, or addresses of its instances. `tasks.NAME` can have none.
    pub addresses: Vec<Ipv4Addr>,
}

/// Whether only the service table can answer for `name`, so that it must not be forwarded.
pub fn is_internal_name(name: &str) -> bool {
    let name = normalise(name);
    without_domain(&name).is_some() && !HOST_NAMES.contains(&name.as_str())
}

pub(crate) fn normalise(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

fn without_domain(name: &str) -> Option<&str> {
    name.strip_suffix(service_net::DOMAIN)?.strip_suffix('.')
}

/// The reason why a short name refers to a service. Earlier variants take precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NameMatch {
    OwnStack,
    Workload,
    Alias,
}

impl ServiceTable {
    /// Resolves `name` whatever the health of its service. Case and a final dot do not count. Returns
    /// `None` both for an unknown name and for a service that `member` may not reach.
    pub fn resolve(&self, member: &MemberIdentity, name: &str) -> Option<ResolvedName> {
        let name = normalise(name);
        let (name, namespace) = match without_domain(&name) {
            Some(rest) => rest.rsplit_once('.').map(|(name, ns)| (name, Some(ns)))?,
            None => (name.as_str(), None),
        };
        let find = |name: &str| match namespace {
            Some(namespace) => self.find_qualified(member, name, namespace),
            None => self.find_short(member, name),
        };
        let (service, addresses) = if let Some(entry) = find(name) {
            (entry.id, vec![entry.address])
        } else if let Some(entry) = name.strip_prefix("tasks.").and_then(find) {
            let staying = self
                .endpoints(entry.id)
                .filter(|e| e.state != EndpointState::Draining);
            (entry.id, staying.map(|e| e.address).collect())
        } else {
            let (name, slot) = name.rsplit_once('-')?;
            let slot = slot.parse::<u32>().ok().filter(|n| n.to_string() == slot)?;
            let entry = find(name)?;
            // Compose numbers a service's containers from 1.
            let slot = slot.checked_sub(u32::from(entry.spec.stack.is_some()))?;
            (entry.id, vec![self.slot_address(member, entry.id, slot)?])
        };
        Some(ResolvedName { service, addresses })
    }

    /// Resolves a short name of a stack's service for one of its own replicas. Programs bind that
    /// name, so it gives the replica's address and then those of the other slots, as on Docker.
    pub fn resolve_own(
        &self,
        member: &MemberIdentity,
        instance: InstanceId,
        name: &str,
    ) -> Option<ResolvedName> {
        let own = self.endpoint(instance)?;
        let entry = self
            .find_short(member, &normalise(name))
            .filter(|entry| entry.id == own.service && entry.spec.stack.is_some())?;
        let others = self.endpoints(entry.id).filter(|other| {
            other.slot != own.slot
                && matches!(other.state, EndpointState::Starting | EndpointState::Ready)
        });
        Some(ResolvedName {
            service: entry.id,
            addresses: std::iter::once(own)
                .chain(others)
                .map(|e| e.address)
                .collect(),
        })
    }

    fn find_qualified(
        &self,
        member: &MemberIdentity,
        name: &str,
        namespace: &str,
    ) -> Option<&ServiceEntry> {
        self.service_named(&namespace.parse().ok()?, &name.parse().ok()?)
            .filter(|entry| member.may_reach(entry))
    }

    fn find_short(&self, member: &MemberIdentity, name: &str) -> Option<&ServiceEntry> {
        let mut links = member.links.iter();
        if let Some((_, workload)) = links.find(|(alias, _)| alias.eq_ignore_ascii_case(name)) {
            return self
                .service_named(&member.namespace, workload)
                .filter(|entry| member.may_reach(entry));
        }
        let (_, id) = self
            .known_as(name)
            .filter(|entry| entry.namespace == member.namespace && member.may_reach(entry))
            .filter_map(|entry| Some((name_match(member, entry, name)?, entry.id)))
            .min()?;
        self.service(id)
    }

    /// During an update a slot has two instances. Other workloads get the one that is ready. The
    /// workload's own instances get the newer one, which may need its name to become ready.
    fn slot_address(
        &self,
        member: &MemberIdentity,
        service: WorkloadId,
        slot: u32,
    ) -> Option<Ipv4Addr> {
        let rank = |state| match state {
            EndpointState::Draining => 3,
            _ if member.workload == Some(service) => 0,
            EndpointState::Ready => 0,
            EndpointState::Starting => 1,
            EndpointState::Pending => 2,
        };
        self.endpoints(service)
            .filter(|endpoint| endpoint.slot == slot)
            .min_by_key(|endpoint| (rank(endpoint.state), Reverse(endpoint.instance)))
            .map(|endpoint| endpoint.address)
    }
}

fn name_match(member: &MemberIdentity, entry: &ServiceEntry, name: &str) -> Option<NameMatch> {
    let is_name = |alias: &String| alias.eq_ignore_ascii_case(name);
    let (stack, mut networks) = (entry.spec.stack.as_ref(), entry.spec.networks.iter());
    let is_alias = networks
        .any(|(network, aliases)| member.is_on(network) && aliases.iter().any(is_name))
        || (stack.is_some_and(|its| is_name(&its.service)) && member.shares_network(entry));
    if is_alias && stack.is_some_and(|its| member.stack.as_ref() == Some(&its.stack)) {
        Some(NameMatch::OwnStack)
    } else if entry.name.as_str() == name {
        Some(NameMatch::Workload)
    } else {
        is_alias.then_some(NameMatch::Alias)
    }
}
