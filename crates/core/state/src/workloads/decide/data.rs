//! Binds each slot with writable volumes to the node that holds its data.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::InstanceSpec;
use prism_types::NodeId;

use crate::decide::draft::ChangeBuilder;
use crate::{InstanceRecord, Parent, RevisionRecord, State, WorkloadRecord, unmet_constraint};

/// Binds the slot of an instance that has run. The workload is rewritten once per slot.
pub(crate) fn bind(d: &mut ChangeBuilder<'_>, instance: &InstanceRecord) {
    let state = d.state;
    if let Parent::Workload { id, slot, .. } = instance.parent
        && let Some(node) = instance.node
        && instance.spec.has_node_data()
        && let Some(workload) = state.workload(id)
        && !workload.policy.per_node
        && !workload.data_nodes.contains_key(&slot)
        && let Some(target) = state.workload_spec(id)
        && shares_data(&instance.spec, target)
        && allows(state, target, node)
    {
        let mut workload = workload.clone();
        workload.data_nodes.insert(slot, node);
        super::store(d, workload);
    }
}

/// Updates the bindings for a change of target from `left` to `target`, and returns those dropped.
pub(super) fn rebind(
    state: &State,
    workload: &mut WorkloadRecord,
    left: &RevisionRecord,
    target: &RevisionRecord,
) -> BTreeMap<u32, NodeId> {
    let keeps_data = shares_data(&left.spec, &target.spec);
    let (mut bound, released): (BTreeMap<_, _>, BTreeMap<_, _>) =
        std::mem::take(&mut workload.data_nodes)
            .into_iter()
            .partition(|(_, node)| keeps_data && allows(state, &target.spec, *node));
    let earlier = state.revisions_of(workload.id).rev();
    for revision in earlier.filter(|revision| shares_data(&revision.spec, &target.spec)) {
        // A revision that never completed may have started on an empty volume elsewhere.
        let overrides = revision.number == target.number && !left.completed;
        for (slot, node) in &revision.released_data_nodes {
            if allows(state, &target.spec, *node)
                && !state.has_moved_from(workload, &target.spec, *slot, *node)
                && (overrides || !bound.contains_key(slot))
            {
                bound.insert(*slot, *node);
            }
        }
    }
    workload.data_nodes = bound;
    released
}

fn allows(state: &State, spec: &InstanceSpec, node: NodeId) -> bool {
    state
        .node(node)
        .is_some_and(|node| unmet_constraint(node.record(), &spec.attached).is_none())
}

fn shares_data(one: &InstanceSpec, other: &InstanceSpec) -> bool {
    !writable_volumes(one).is_disjoint(&writable_volumes(other))
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum VolumeSource<'a> {
    Named(&'a str),
    HostPath(&'a str),
    Image(&'a str),
    PoolDisk(&'a str),
}

fn writable_volumes(spec: &InstanceSpec) -> BTreeSet<VolumeSource<'_>> {
    let named = spec
        .attached
        .volumes
        .iter()
        .filter(|volume| volume.read_only != Some(true));
    let paths = spec
        .attached
        .paths
        .iter()
        .filter(|volume| !volume.read_only);
    let disks = spec
        .vm()
        .into_iter()
        .flat_map(|vm| &vm.disks)
        .map(|disk| match disk.path() {
            Some(path) => VolumeSource::HostPath(path),
            None => VolumeSource::PoolDisk(disk.name.as_str()),
        });
    named
        .map(|volume| VolumeSource::Named(volume.name.as_str()))
        .chain(paths.map(|volume| VolumeSource::HostPath(&volume.path)))
        .chain(spec.image_volumes().into_iter().map(VolumeSource::Image))
        .chain(disks)
        .collect()
}
