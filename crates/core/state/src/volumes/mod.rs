//! Managed volumes: their records, their users, and the data that workloads have lost.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
mod key;
mod lost;
mod owned;
mod record;
pub(crate) mod storage;
mod table;
mod users;

use prism_spec::{InstanceSpec, NamedVolume, image_volume_name};
use prism_types::{Name, NodeId};

use crate::{State, WorkloadRecord, unmet_constraint};

pub use lost::{LostData, LostSlot, LostSource};
pub use record::{VolumeRecord, VolumeState};
pub(crate) use table::VolumeTable;
pub use users::VolumeUser;

/// The keys of the volumes for the image's `VOLUME` paths in one slot.
pub(crate) fn image_volume_keys(workload: &Name, spec: &InstanceSpec, slot: u32) -> Vec<String> {
    let paths = spec.image_volumes().into_iter();
    paths
        .map(|path| image_volume_name(workload, slot, path))
        .map(|name| NamedVolume::key(&spec.namespace, &name, None))
        .collect()
}

impl State {
    /// Every copy of every managed volume, by key.
    pub fn volumes(&self) -> impl Iterator<Item = &VolumeRecord> {
        self.volumes.all().filter(|it| it.is_listed())
    }

    /// The volumes that a node has or has lost.
    pub fn volumes_on(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        self.volumes.on(node).filter(|it| it.is_listed())
    }

    /// The volumes of a namespace.
    pub fn volumes_in<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl Iterator<Item = &'a VolumeRecord> + use<'a> {
        self.volumes.within(namespace).filter(|it| it.is_listed())
    }

    /// The copies of one volume. A slot that has moved leaves its image volumes on several nodes.
    pub fn volume_copies<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = &'a VolumeRecord> + use<'a> {
        self.volumes.copies(key).iter().filter(|it| it.is_listed())
    }

    /// One node's copy of a volume.
    pub fn volume_on(&self, key: &str, node: NodeId) -> Option<&VolumeRecord> {
        self.volumes.get(key, node).filter(|it| it.is_listed())
    }

    /// An available copy of a volume, or else a lost one.
    pub fn volume(&self, key: &str) -> Option<&VolumeRecord> {
        let available = self.volume_copies(key).find(|it| it.is_available());
        available.or_else(|| self.volume_copies(key).find(|it| it.is_lost()))
    }

    /// The node with the latest available copy of a volume, among those that `spec` may run on.
    pub(crate) fn volume_node_for(&self, key: &str, spec: &InstanceSpec) -> Option<NodeId> {
        let usable = self.volume_copies(key).filter(|copy| {
            copy.is_available()
                && self
                    .node(copy.node)
                    .is_some_and(|node| unmet_constraint(node.record(), &spec.attached).is_none())
        });
        Some(usable.max_by_key(|copy| copy.since)?.node)
    }

    /// The node that already has the image volumes of a slot that is not bound to a node.
    pub fn image_volume_node(&self, workload: &WorkloadRecord, slot: u32) -> Option<NodeId> {
        let spec = self.workload_spec(workload.id)?;
        let keys = image_volume_keys(&workload.name, spec, slot);
        keys.iter().find_map(|key| self.volume_node_for(key, spec))
    }

    /// The node that must get the replacement of a lost volume, because a user is still bound to it.
    pub fn volume_replacement_node(&self, key: &str) -> Option<NodeId> {
        let mounts = |workload: &WorkloadRecord| {
            self.workload_spec(workload.id).is_some_and(|spec| {
                let mut volumes = spec.attached.volumes.iter();
                volumes.any(|volume| volume.managed.as_deref() == Some(key))
            })
        };
        let gone = self
            .volumes
            .copies(key)
            .iter()
            .filter(|it| !it.is_present());
        gone.map(|copy| copy.node)
            .find(|node| self.workloads_with_data_on(*node).any(mounts))
    }
}
