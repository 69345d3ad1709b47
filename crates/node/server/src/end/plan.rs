//! Reads the stop order and the grace periods from a stopped node's files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{GRACE, InstanceId, Millis, RunId, ServiceRelations, StopOrder};

#[derive(Default)]
pub(super) struct StopPlan {
    /// Includes finished instances, which link their dependents to their dependencies.
    services: BTreeMap<InstanceId, (Arc<InstanceSpec>, ServiceRelations)>,
    /// The same instances by their ID on the supervisor.
    pub(super) service_runs: BTreeMap<RunId, InstanceId>,
    /// Sandboxes and agents.
    pub(super) other_runs: BTreeSet<RunId>,
}

impl StopPlan {
    pub(super) fn load(data: &Path, warn: &(dyn Fn(&str) + Sync)) -> Self {
        let specs = prism_daemon::saved_instances(&data.join("worker")).unwrap_or_else(|error| {
            warn(&format!("cannot read the stop order, so Docker containers and libvirt VMs get {GRACE} to stop: {error}"));
            BTreeMap::new()
        });
        let table = prism_proxy::saved_table(&data.join(prism_daemon::PROXY_DIR));
        let mut plan = Self::default();
        for (id, spec) in specs {
            if let Some(relations) = table.relations(&spec) {
                plan.services.insert(id, (spec, relations));
                plan.service_runs.insert(RunId::sandbox(id), id);
            } else {
                plan.other_runs.insert(RunId::sandbox(id));
            }
        }
        plan
    }

    /// The instances of `running` that none of the others depends on.
    pub(super) fn next_to_stop(&self, mut running: BTreeSet<InstanceId>) -> BTreeSet<InstanceId> {
        let name = |id: &InstanceId| self.services.get(id).map(|(_, service)| service.key());
        let order = StopOrder::of(self.services.values().map(|(_, service)| service));
        let held = order.held_by(&Vec::from_iter(running.iter().filter_map(name)));
        running.retain(|id| name(id).is_none_or(|name| !held.contains(&name)));
        running
    }

    pub(super) fn grace(&self, id: InstanceId) -> Millis {
        self.services
            .get(&id)
            .and_then(|(spec, _)| spec.grace)
            .unwrap_or(GRACE)
    }

    pub(super) fn is_guest(&self, id: InstanceId) -> bool {
        self.services
            .get(&id)
            .is_some_and(|(spec, _)| spec.is_guest())
    }

    pub(super) fn label(&self, id: InstanceId) -> String {
        match self.services.get(&id) {
            Some((_, service)) => format!("workload {}", service.name),
            None => format!("instance {id}"),
        }
    }
}
