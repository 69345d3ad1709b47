//! Keeps running services up. Once a replica slot has started, its later instances are not new work.

use std::collections::BTreeMap;

use prism_types::{InstanceRole, WorkloadId};

use crate::decide::draft::ChangeBuilder;
use crate::{InstanceRecord, State, WorkloadRecord};

/// Records that the slots of these instances have started.
pub(crate) fn admit(d: &mut ChangeBuilder<'_>, started: &mut dyn Iterator<Item = &InstanceRecord>) {
    let state = d.state;
    let mut changed: BTreeMap<WorkloadId, WorkloadRecord> = BTreeMap::new();
    let replicas = started.filter(|it| it.role == InstanceRole::Replica);
    for (id, slot) in replicas.filter_map(|it| it.workload_slot()) {
        if let Some(old) = state
            .workload(id)
            .filter(|it| !it.admitted_slots.contains(&slot))
        {
            let new = changed.entry(id).or_insert_with(|| old.clone());
            new.admitted_slots.insert(slot);
        }
    }
    for workload in changed.into_values() {
        crate::workloads::decide::store(d, workload);
    }
}

/// Forgets the slots that a workload has given up. Starting them again is new work.
pub(crate) fn release_slots(workload: &mut WorkloadRecord) {
    if workload.stopped {
        workload.admitted_slots.clear();
    } else if !workload.policy.per_node {
        let replicas = workload.replicas;
        workload.admitted_slots.retain(|slot| *slot < replicas);
    }
}

impl State {
    /// Whether an instance continues a running service, so that allowances do not hold it back.
    pub fn continues_service(&self, instance: &InstanceRecord) -> bool {
        let Some((workload, (_, slot))) = self.workload_of(instance).zip(instance.workload_slot())
        else {
            return false;
        };
        let needs_gpu = instance.spec.resources.gpu.0 > 0;
        let may_wake = workload.stable_revision.is_some()
            && !needs_gpu
            && crate::wakes_on_request(&workload.policy, &instance.spec);
        let admitted = &workload.admitted_slots;
        match instance.role {
            // A one-shot released its GPUs when it finished.
            InstanceRole::Replica | InstanceRole::Hook if workload.policy.one_shot && needs_gpu => {
                false
            }
            InstanceRole::Replica => admitted.contains(&slot) || (may_wake && slot == 0),
            InstanceRole::Hook => may_wake || !admitted.is_empty(),
            InstanceRole::Prefetch => true,
        }
    }
}
