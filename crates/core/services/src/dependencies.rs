//! Evaluates `depends_on` on a node, for starts that the leader does not order.

use prism_spec::{DependencyCondition, WorkloadDependency};
use prism_types::Name;

use crate::{EndpointState, ServiceEndpoint, ServiceTable};

impl ServiceTable {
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
