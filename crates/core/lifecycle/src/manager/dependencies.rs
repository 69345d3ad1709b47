//! Restores the order of `depends_on` after a reboot. The leader only orders the starts of rollouts.

use std::collections::{BTreeMap, BTreeSet};

use prism_services::{EndpointState, ServiceEndpoint, ServiceTable};
use prism_spec::{DependencyCondition, WorkloadDependency};
use prism_types::{BootMs, DesiredState, InstanceId, Millis, Name, NodeId, WorkloadId};

use super::InstanceManager;
use crate::instance::ManagedInstance;
use crate::record::DependencyWait;
use crate::{Effect, NodeTime, SavedInstance};

/// After this time without a leader, the saved table is believed about other nodes.
const LEADER_WAIT: Millis = Millis(30_000);
/// After this time, a dependency that is not required is skipped.
const OPTIONAL_WAIT: Millis = Millis(60_000);

/// A node's knowledge of the cluster's services.
#[derive(Clone, Copy, Debug)]
pub struct ServiceView<'a> {
    /// This node.
    pub node: NodeId,
    /// The service table.
    pub table: &'a ServiceTable,
    /// Whether the table came from a leader rather than from disk.
    pub is_live: bool,
}

#[derive(Debug, Default)]
pub(super) struct DependencyGate {
    /// Revisions rather than instances, because the leader replaces instances that never restart.
    revisions: BTreeSet<(WorkloadId, u64)>,
    /// The instances that wait, and since when.
    waiting: BTreeMap<InstanceId, BootMs>,
}

/// The workload and revision of an instance that has dependencies.
fn gate_key(record: &SavedInstance) -> Option<(WorkloadId, u64)> {
    let applies = !record.spec.service.depends_on.is_empty() && !record.spec.fetch_only;
    let replica = record.replica.filter(|_| applies)?;
    Some((replica.workload, replica.revision))
}

impl DependencyGate {
    /// Notes a change of the instance, and returns whether its start must wait.
    pub(super) fn holds(&mut self, instance: &mut ManagedInstance, now: BootMs) -> bool {
        let (id, key) = (instance.record.id, gate_key(&instance.record));
        if std::mem::take(&mut instance.interrupted) {
            self.revisions.extend(key);
        }
        let waits = key.is_some_and(|key| self.revisions.contains(&key))
            && instance.record.desired == DesiredState::Running
            && instance.awaits_start();
        if waits {
            self.waiting.entry(id).or_insert(now);
        } else {
            self.waiting.remove(&id);
            instance.record.waiting = None;
        }
        waits
    }
}

impl InstanceManager {
    /// Whether any start waits for [`Self::check_dependencies`].
    pub fn has_gated_starts(&self) -> bool {
        !self.gate.waiting.is_empty()
    }

    /// Starts the waiting instances whose dependencies are met, and reports why the others wait.
    #[must_use]
    pub fn check_dependencies(&mut self, view: ServiceView<'_>, now: NodeTime) -> Vec<Effect> {
        let mut verdicts: BTreeMap<_, Option<String>> = BTreeMap::new();
        for (id, since) in self.gate.waiting.clone() {
            let Some((record, key)) = self.record(id).and_then(|r| Some((r, gate_key(r)?))) else {
                continue;
            };
            let waited = Millis(now.boot.0.saturating_sub(since.0));
            let reason = verdicts
                .entry(key)
                .or_insert_with(|| self.wait_reason(record, view, waited))
                .clone();
            let since = record.waiting.as_ref().map_or(now.wall, |wait| wait.since);
            if reason.is_none() {
                self.gate.revisions.remove(&key);
            }
            self.update(id, now, |instance| {
                instance.record.waiting = reason.map(|reason| DependencyWait { since, reason });
            });
        }
        std::mem::take(&mut self.effects)
    }

    fn wait_reason(
        &self,
        record: &SavedInstance,
        mut view: ServiceView<'_>,
        waited: Millis,
    ) -> Option<String> {
        view.is_live |= waited >= LEADER_WAIT;
        let unmet = record.spec.service.depends_on.iter().find(|dependency| {
            (dependency.required || waited < OPTIONAL_WAIT)
                && !self.is_met(&record.spec.namespace, dependency, view)
        })?;
        let (name, condition) = (&unmet.workload, unmet.condition.as_str());
        Some(format!("waiting for dependency {name} to be {condition}"))
    }

    fn is_met(
        &self,
        namespace: &Name,
        dependency: &WorkloadDependency,
        view: ServiceView<'_>,
    ) -> bool {
        let state_of = |endpoint: &ServiceEndpoint| match endpoint.node == view.node {
            true => self.local_state(endpoint.instance),
            false if view.is_live => endpoint.state,
            false => EndpointState::Pending,
        };
        let entry = view.table.service_named(namespace, &dependency.workload);
        if entry.is_some() {
            return view.table.dependency_met(namespace, dependency, state_of);
        }
        // The saved table is missing, or the workload was removed and will never start.
        let unlisted = self.active().filter(|record| {
            let spec = &record.spec;
            spec.name.as_ref() == Some(&dependency.workload)
                && spec.namespace == *namespace
                && record.replica.is_some()
                && !spec.fetch_only
        });
        let states = Vec::from_iter(unlisted.map(|record| self.local_state(record.id)));
        let has = |state: EndpointState| states.contains(&state);
        match dependency.condition {
            _ if states.is_empty() => true,
            DependencyCondition::Completed => false,
            DependencyCondition::Started => {
                has(EndpointState::Ready) || has(EndpointState::Starting)
            }
            DependencyCondition::Healthy => has(EndpointState::Ready),
        }
    }

    fn local_state(&self, id: InstanceId) -> EndpointState {
        match self.instances.get(&id) {
            Some(instance) if !instance.awaits_driver => instance.record.endpoint_state(),
            _ => EndpointState::Pending,
        }
    }
}
