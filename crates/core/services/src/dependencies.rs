//! Evaluates `depends_on` on a node, for starts and stops that the leader does not order.

use std::collections::BTreeSet;

use prism_spec::{DependencyCondition, InstanceSpec, WorkloadDependency};
use prism_types::{Name, ServiceRelations};

use crate::{EndpointState, ServiceEndpoint, ServiceTable};

impl ServiceTable {
    /// The place of a workload's instance in the stop order. `None` for sandboxes and agents.
    pub fn relations(&self, spec: &InstanceSpec) -> Option<ServiceRelations> {
        let name = spec
            .name
            .as_ref()
            .filter(|_| !spec.is_sandbox() && spec.agent.is_none())?;
        let mut dependencies = BTreeSet::new();
        let mut stack: Vec<&WorkloadDependency> = spec.service.depends_on.iter().collect();
        while let Some(next) = stack.pop() {
            if dependencies.insert(next.workload.clone())
                && let Some(entry) = self.service_named(&spec.namespace, &next.workload)
            {
                stack.extend(&entry.spec.depends_on);
            }
        }
        Some(ServiceRelations {
            namespace: spec.namespace.clone(),
            name: name.clone(),
            dependencies,
        })
    }

    /// Whether a workload of `namespace` may start as far as `dependency` is concerned. `state_of`
    /// gives an endpoint's current state: after a reboot, the table is stale for local instances.
    /// A sleeping dependency counts as healthy, because only a request wakes it.
    pub fn dependency_met(
        &self,
        namespace: &Name,
        dependency: &WorkloadDependency,
        state_of: impl Fn(&ServiceEndpoint) -> EndpointState,
    ) -> bool {
        let Some(entry) = self.service_named(namespace, &dependency.workload) else {
            return !dependency.required;
        };
        let has = |state| {
            self.endpoints(entry.id)
                .any(|endpoint| state_of(endpoint) == state)
        };
        let is_healthy = || !entry.stopped && (entry.asleep || has(EndpointState::Ready));
        match dependency.condition {
            _ if entry.stopped && !dependency.required => true,
            DependencyCondition::Started => {
                entry.completed || is_healthy() || has(EndpointState::Starting)
            }
            DependencyCondition::Healthy => is_healthy(),
            DependencyCondition::Completed => entry.completed,
        }
    }
}
