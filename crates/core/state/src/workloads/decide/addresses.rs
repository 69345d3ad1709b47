//! Assigns addresses to records that were stored without one.

use std::collections::BTreeMap;

use prism_types::InstanceRole;

use super::WorkloadOverlay;
use crate::decide::draft::ChangeBuilder;
use crate::{Change, InstanceChange, InstanceRecord};

pub(crate) fn assign_missing_addresses(d: &mut ChangeBuilder<'_>) {
    let state = d.state;
    let workloads: Vec<_> = WorkloadOverlay::of(d)
        .all()
        .filter(|w| w.address.is_none())
        .cloned()
        .collect();
    for mut workload in workloads {
        workload.address = d.meta.next_addresses.next_workload(state).ok();
        workload.only_node = state
            .workload_spec(workload.id)
            .and_then(|spec| crate::workloads::exposure::pinned_node(spec));
        super::store(d, workload);
    }
    let written = d.changes.iter().filter_map(|change| match change {
        Change::Instance(InstanceChange::Put(record)) => Some(record),
        _ => None,
    });
    let mut instances = BTreeMap::new();
    for instance in state
        .instances()
        .chain(written)
        .filter(|i| lacks_address(i))
    {
        instances.insert(instance.id, instance.clone());
    }
    for mut instance in instances.into_values() {
        instance.address = d.meta.next_addresses.next_instance(state).ok();
        d.push(InstanceChange::Put(instance));
    }
}

fn lacks_address(instance: &InstanceRecord) -> bool {
    instance.address.is_none()
        && instance.is_workload()
        && !instance.is_deleted()
        && instance.role != InstanceRole::Prefetch
}
