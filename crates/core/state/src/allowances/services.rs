//! Keeps running services up. Once a replica slot has started, its later instances are not new work.

use std::collections::BTreeMap;

use prism_types::{InstanceRole, WorkloadId};

use crate::decide::draft::ChangeBuilder;
use crate::{InstanceRecord, State, WorkloadRecord};

/// Records that the slots of these instances have started.
pub(crate) fn admit(d: &mut ChangeBuilder<'_>, started: &mut dyn Iterator<Item = &InstanceRecord>) {
    let mut counts: BTreeMap<WorkloadId, u32> = BTreeMap::new();
    let replicas = started.filter(|it| it.role == InstanceRole::Replica);
    for (id, slot) in replicas.filter_map(|it| it.workload_slot()) {
        let count = counts.entry(id).or_default();
        *count = slot.saturating_add(1).max(*count);
    }
    let state = d.state;
    for (id, admitted_slots) in counts {
        if let Some(old) = state
            .workload(id)
            .filter(|it| it.admitted_slots < admitted_slots)
        {
            crate::workloads::decide::store(
                d,
                WorkloadRecord {
                    admitted_slots,
                    ..old.clone()
                },
            );
        }
    }
}

/// Forgets the slots that a workload has given up. Starting them again is new work.
pub(crate) fn release_slots(workload: &mut WorkloadRecord) {
    if workload.stopped {
        workload.admitted_slots = 0;
    } else if !workload.policy.per_node {
        workload.admitted_slots = workload.admitted_slots.min(workload.replicas);
    }
}

impl State {
    /// Whether an instance continues a running service, so that allowances do not hold it back.
    pub fn continues_service(&self, instance: &InstanceRecord) -> bool {
        let Some((workload, (_, slot))) = self.workload_of(instance).zip(instance.workload_slot())
        else {
            return false;
        };
        let may_wake = workload.stable_revision.is_some()
            && instance.spec.resources.gpu.0 == 0
            && crate::wakes_on_request(&workload.policy, &instance.spec);
        let admitted = workload.admitted_slots.max(u32::from(may_wake));
        match instance.role {
            InstanceRole::Replica => slot < admitted,
            InstanceRole::Hook => admitted > 0,
            InstanceRole::Prefetch => true,
        }
    }
}
