//! Combines the leader's table with the worker's knowledge of local instances.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::RwLockReadGuard;
use prism_services::{EndpointState, ServiceEndpoint, ServiceTable, TableChange, TableUpdate};
use prism_types::{InstanceId, NodeId, WorkloadId};

use super::endpoint::LiveEndpoint;
use super::load::ServiceActivity;
use super::{EndpointHandle, Upstreams};

#[derive(Default)]
pub(super) struct EndpointPools {
    pub services: HashMap<WorkloadId, ServicePool>,
    pub endpoints: HashMap<InstanceId, EndpointSlot>,
}

/// Exists while the service is in the table.
#[derive(Default)]
pub(super) struct ServicePool {
    pub activity: Arc<ServiceActivity>,
    /// In no particular order.
    pub endpoints: Vec<(ServiceEndpoint, Arc<LiveEndpoint>)>,
    /// The index of each instance in `endpoints`.
    positions: HashMap<InstanceId, usize>,
    /// An instance was ready since the service last stopped. For local instances only the worker's
    /// state counts, because the table may date from before a reboot.
    has_served: bool,
}

#[cfg(test)]
thread_local! {
    /// Counts the endpoints that this thread has written to a pool.
    pub(crate) static POOL_WRITES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

impl ServicePool {
    fn put(&mut self, listed: ServiceEndpoint, live: Arc<LiveEndpoint>) {
        #[cfg(test)]
        POOL_WRITES.set(POOL_WRITES.get() + 1);
        let end = self.endpoints.len();
        let position = *self.positions.entry(listed.instance).or_insert(end);
        match self.endpoints.get_mut(position) {
            Some(known) => *known = (listed, live),
            None => self.endpoints.push((listed, live)),
        }
    }

    fn remove(&mut self, instance: InstanceId) {
        let Some(position) = self.positions.remove(&instance) else {
            return;
        };
        self.endpoints.swap_remove(position);
        if let Some((moved, _)) = self.endpoints.get(position) {
            self.positions.insert(moved.instance, position);
        }
    }
}

/// Exists while the instance is in the table or is a member.
#[derive(Default)]
pub(super) struct EndpointSlot {
    pub live: Arc<LiveEndpoint>,
    /// The last entry in the table, which a drain needs after its removal.
    pub listed: Option<ServiceEndpoint>,
    local: Option<EndpointState>,
    is_member: bool,
}

impl EndpointSlot {
    fn is_serving(&self, node: NodeId) -> bool {
        let is_known = self.local.is_some() || self.listed.is_some_and(|it| it.node != node);
        is_known && self.live.is(EndpointState::Ready)
    }
}

impl EndpointPools {
    /// Brings one endpoint in line with the table, without reading the others of its service.
    fn refresh_endpoint(&mut self, table: &ServiceTable, instance: InstanceId, node: NodeId) {
        let listed = table.endpoint(instance).copied();
        let slot = self.endpoints.entry(instance).or_default();
        let left = slot
            .listed
            .filter(|old| listed.is_none_or(|new| new.service != old.service));
        if let Some(pool) = left.and_then(|old| self.services.get_mut(&old.service)) {
            pool.remove(instance);
        }
        slot.listed = listed.or(slot.listed);
        let state = match listed.map(|endpoint| endpoint.state) {
            None | Some(EndpointState::Draining) => EndpointState::Draining,
            Some(state) => slot.local.unwrap_or(state),
        };
        slot.live.set_state(state);
        if let Some(listed) = listed
            && let Some(pool) = self.services.get_mut(&listed.service)
        {
            pool.put(listed, slot.live.clone());
            pool.has_served |= slot.is_serving(node)
                && table
                    .service(listed.service)
                    .is_some_and(|entry| !entry.stopped);
            if matches!(state, EndpointState::Starting | EndpointState::Ready) {
                pool.activity.changed.notify_waiters();
            }
        }
        if listed.is_none() && !slot.is_member {
            self.endpoints.remove(&instance);
        }
    }

    /// Brings a service in line with the table. Its endpoints must have been refreshed.
    fn refresh_service(&mut self, table: &ServiceTable, service: WorkloadId, node: NodeId) {
        let Some(entry) = table.service(service) else {
            if let Some(pool) = self.services.remove(&service) {
                pool.activity.changed.notify_waiters();
            }
            return;
        };
        let slots = || {
            let listed = table.endpoints(service);
            listed.filter_map(|it| Some((*it, self.endpoints.get(&it.instance)?)))
        };
        let pool = self.services.entry(service).or_insert_with(|| {
            let mut pool = ServicePool::default();
            slots().for_each(|(listed, slot)| pool.put(listed, slot.live.clone()));
            pool
        });
        pool.has_served =
            !entry.stopped && (pool.has_served || slots().any(|(_, slot)| slot.is_serving(node)));
        pool.activity.changed.notify_waiters();
    }
}

impl Upstreams {
    /// Applies changes. Connections to unchanged endpoints are not disturbed, even by a reset.
    pub fn apply(&self, update: TableUpdate) {
        let mut table = self.0.table.write();
        let mut pools = self.0.pools.write();
        let (mut services, mut instances) = (HashSet::new(), Vec::new());
        if update.reset {
            services.extend(pools.services.keys().copied());
            instances.extend(pools.endpoints.keys().copied());
        }
        for change in &update.changes {
            match change {
                TableChange::Service(entry) => services.extend([entry.id]),
                TableChange::RemoveService(id) => {
                    services.insert(*id);
                    instances.extend(table.endpoints(*id).map(|endpoint| endpoint.instance));
                }
                TableChange::Endpoint(endpoint) => instances.push(endpoint.instance),
                TableChange::RemoveEndpoint(id) => instances.push(*id),
                _ => {}
            }
        }
        table.apply(update);
        for instance in instances {
            pools.refresh_endpoint(&table, instance, self.node());
        }
        for service in services {
            pools.refresh_service(&table, service, self.node());
        }
    }

    /// Records the worker's state of an instance. A failed health check does not end a drain.
    pub(crate) fn set_local(&self, instance: InstanceId, state: EndpointState) {
        self.change_slot(instance, |slot| {
            if (slot.local, state) != (Some(EndpointState::Draining), EndpointState::Starting) {
                slot.local = Some(state);
            }
        });
    }

    pub(crate) fn set_member(&self, instance: InstanceId, is_member: bool) {
        self.change_slot(instance, |slot| {
            slot.is_member = is_member;
            if !is_member {
                slot.local = Some(EndpointState::Pending);
            }
        });
    }

    /// A join means that a drained instance starts again.
    pub(crate) fn note_joined(&self, instance: InstanceId) {
        self.change_slot(instance, |slot| {
            if matches!(
                slot.local,
                Some(EndpointState::Draining | EndpointState::Pending)
            ) {
                slot.local = Some(EndpointState::Starting);
            }
        });
    }

    fn change_slot(&self, instance: InstanceId, change: impl FnOnce(&mut EndpointSlot)) {
        let table = self.table();
        let mut pools = self.0.pools.write();
        change(pools.endpoints.entry(instance).or_default());
        pools.refresh_endpoint(&table, instance, self.node());
    }

    pub(super) fn pools(&self) -> RwLockReadGuard<'_, EndpointPools> {
        self.0.pools.read()
    }

    /// The endpoint of an instance in any state.
    pub(crate) fn endpoint(&self, instance: InstanceId) -> Option<EndpointHandle> {
        let pools = self.pools();
        let slot = pools.endpoints.get(&instance)?;
        Some(EndpointHandle::new(slot.listed?, slot.live.clone()))
    }

    pub(crate) fn has_served(&self, service: WorkloadId) -> bool {
        self.pools()
            .services
            .get(&service)
            .is_some_and(|pool| pool.has_served)
    }

    pub(crate) fn ready_endpoints(&self, service: WorkloadId) -> Vec<ServiceEndpoint> {
        self.endpoints_in(service, EndpointState::Ready)
    }

    pub(crate) fn endpoints_in(
        &self,
        service: WorkloadId,
        state: EndpointState,
    ) -> Vec<ServiceEndpoint> {
        let pools = self.pools();
        let all = pools
            .services
            .get(&service)
            .into_iter()
            .flat_map(|pool| &pool.endpoints);
        all.filter(|(_, live)| live.is(state))
            .map(|(listed, _)| *listed)
            .collect()
    }
}
