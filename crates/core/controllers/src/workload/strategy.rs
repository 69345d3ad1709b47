//! The rules for replacing a workload's instances during an update, shared by the controller and the rollout preview.

use std::collections::BTreeSet;
use std::path::Path;

use prism_spec::{InstanceSpec, UpdateOrder, WorkloadPolicy};
use prism_state::{InstanceRecord, Node, State, instance_mismatch, unmet_constraint};
use prism_types::NodeId;

/// Which new instances would share a writable volume with an old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VolumeOverlap {
    None,
    SameSlot,
    AllSlots,
}

/// An update policy together with the spec that it rolls out.
#[derive(Clone, Copy)]
pub(super) struct UpdateStrategy<'a> {
    policy: &'a WorkloadPolicy,
    spec: &'a InstanceSpec,
    always_stops_first: bool,
}

impl<'a> UpdateStrategy<'a> {
    pub(super) fn new(policy: &'a WorkloadPolicy, spec: &'a InstanceSpec) -> Self {
        let always_stops_first =
            policy.update.stops_first(spec) || policy.update.max_surge == 0 || policy.one_shot;
        Self {
            policy,
            spec,
            always_stops_first,
        }
    }

    pub(super) fn overlap(&self, old: &InstanceSpec) -> VolumeOverlap {
        // A new volume gets an app's files only once their writer has stopped, even for a hook.
        if self.spec.inheriting_volumes(old).next().is_some() {
            return VolumeOverlap::AllSlots;
        }
        // Two guests on one disk would corrupt it, whatever order the policy asks for.
        let shares_disks = old.vm().is_some() && self.spec.vm().is_some();
        if self.policy.update.order == Some(UpdateOrder::StartFirst) && !shares_disks {
            return VolumeOverlap::None;
        }
        let is_shared = share_writable_mount(old, self.spec);
        if is_shared && !self.policy.per_node {
            VolumeOverlap::AllSlots
        } else if is_shared || shares_disks || share_image_volume(old, self.spec) {
            VolumeOverlap::SameSlot
        } else {
            VolumeOverlap::None
        }
    }

    pub(super) fn stops_first(&self, old: &InstanceSpec) -> bool {
        self.always_stops_first || self.overlap(old) != VolumeOverlap::None
    }

    /// How many slots may be out of service when old instances stop first.
    pub(super) fn stop_limit(&self, overlap: VolumeOverlap) -> usize {
        match (self.policy.update.max_unavailable, overlap) {
            (Some(configured), _) => configured as usize,
            (None, VolumeOverlap::AllSlots) => usize::MAX,
            (None, _) => 1,
        }
    }

    /// How many of `slots` may be out of service when there is no capacity for a surge.
    pub(super) fn no_surge_limit(&self, slots: usize) -> usize {
        let configured = self.policy.update.max_unavailable;
        configured.map_or(usize::from(slots > 1), |configured| configured as usize)
    }

    /// The node of `old`, if it must download the new image or files before `old` stops.
    pub(super) fn prefetch_node(&self, state: &State, old: &InstanceRecord) -> Option<NodeId> {
        let (new, node) = (self.spec, state.node(old.node?)?);
        let is_same_image = new.kind.name() == old.spec.kind.name()
            && new.written_image() == old.spec.written_image()
            && new.resolved.image == old.spec.resolved.image;
        let trees = BTreeSet::from_iter(old.spec.tree_digests());
        let has_content = (is_same_image || new.written_image().is_none())
            && BTreeSet::from_iter(new.tree_digests()).is_subset(&trees);
        (!has_content && accepts(node, new)).then_some(node.record().id)
    }
}

/// Whether the node could start the spec now, given enough capacity.
pub(super) fn accepts(node: &Node, spec: &InstanceSpec) -> bool {
    node.is_schedulable() && instance_mismatch(node.record(), spec).is_none()
}

pub(super) fn meets_constraints(node: &Node, spec: &InstanceSpec) -> bool {
    unmet_constraint(node.record(), &spec.attached).is_none()
}

/// Whether both specs mount one volume or host directory, and at least one may write to it.
pub(super) fn share_writable_mount(old: &InstanceSpec, new: &InstanceSpec) -> bool {
    let (old, new) = (&old.attached, &new.attached);
    let share_volume = old.volumes.iter().any(|a| {
        let mut same = new.volumes.iter().filter(|b| a.name == b.name);
        same.any(|b| a.read_only != Some(true) || b.read_only != Some(true))
    });
    let nested = |a: &str, b: &str| Path::new(a).starts_with(b) || Path::new(b).starts_with(a);
    share_volume
        || old.paths.iter().any(|a| {
            let mut same = new.paths.iter().filter(|b| nested(&a.path, &b.path));
            same.any(|b| !a.read_only || !b.read_only)
        })
}

pub(super) fn share_image_volume(old: &InstanceSpec, new: &InstanceSpec) -> bool {
    let paths = new.image_volumes();
    !paths.is_empty() && old.image_volumes().iter().any(|path| paths.contains(path))
}
