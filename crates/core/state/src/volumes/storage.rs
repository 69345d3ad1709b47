//! Accounts for VM disks in storage pools and quotas. A disk counts with its full size.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::InstanceSpec;
use prism_types::{Bytes, Name, StoredDisk, WorkloadId};

use crate::{InstanceRecord, Node, NodeMismatch, State, WorkloadRecord};

/// A workload and one of its replica numbers.
pub type WorkloadSlot = (WorkloadId, u32);

impl InstanceRecord {
    /// The slot of a workload's instance.
    pub fn workload_slot(&self) -> Option<WorkloadSlot> {
        self.parent
            .replica()
            .map(|replica| (replica.workload, replica.slot))
    }
}

/// The bytes that instances need in a node's pools beyond the disks that the node has reported.
#[derive(Clone, Debug, Default)]
pub struct PoolDemand(BTreeMap<Name, u64>);

impl PoolDemand {
    /// Adds the new disks of an instance, and the growth of those that its slot has on the node.
    pub fn add(&mut self, node: &Node, spec: &InstanceSpec, slot: Option<WorkloadSlot>) {
        for disk in spec.pool_disks() {
            let mut stored = node.record.offers.storage.disks.iter();
            let old =
                stored.find(|old| Some((old.workload, old.slot)) == slot && old.name == *disk.name);
            let growth = disk.size.0.saturating_sub(old.map_or(0, |old| old.size.0));
            if growth > 0 {
                let sum = self.0.entry(disk.pool.clone()).or_default();
                *sum = sum.saturating_add(growth);
            }
        }
    }
}

impl State {
    /// Explains why the node's storage pools cannot hold an instance's disks in addition to the
    /// `planned` demand. Returns `None` if they fit.
    pub fn storage_shortage(
        &self,
        node: &Node,
        spec: &InstanceSpec,
        slot: Option<WorkloadSlot>,
        planned: &PoolDemand,
    ) -> Option<NodeMismatch> {
        let mut demand = PoolDemand::default();
        demand.add(node, spec, slot);
        if demand.0.is_empty() {
            return None;
        }
        let mut others = planned.clone();
        for other in self
            .instances_on(node)
            .filter(|other| other.workload_slot() != slot)
        {
            others.add(node, &other.spec, other.workload_slot());
        }
        demand.0.iter().find_map(|(pool, needed)| {
            let reported = node
                .record
                .offers
                .storage
                .pools
                .get(pool)
                .map_or(0, |space| space.free.0);
            let free = reported.saturating_sub(others.0.get(pool).copied().unwrap_or(0));
            (*needed > free).then(|| {
                NodeMismatch::other(format!(
                    "has {} free in the storage pool {pool}, but the disks need {}",
                    Bytes::mib(free >> 20),
                    Bytes(*needed)
                ))
            })
        })
    }

    /// The disks of a workload on all nodes.
    pub fn stored_disks(&self, id: WorkloadId) -> impl Iterator<Item = &StoredDisk> {
        self.all_disks().filter(move |disk| disk.workload == id)
    }

    /// Whether any node has a disk of the workload.
    pub fn has_stored_disks(&self, id: WorkloadId) -> bool {
        self.stored_disks(id).next().is_some()
    }

    fn all_disks(&self) -> impl Iterator<Item = &StoredDisk> {
        self.nodes()
            .flat_map(|node| &node.record.offers.storage.disks)
    }

    /// The bytes of the disks that a namespace's workloads have or may create.
    pub fn vm_disk_bytes(&self, namespace: &Name) -> u64 {
        let owners = BTreeSet::from_iter(self.all_disks().map(|disk| disk.workload));
        self.workloads()
            .filter(|workload| workload.namespace == *namespace)
            .filter_map(|workload| {
                let spec = self.workload_spec(workload.id)?;
                (spec.has_pool_disks() || owners.contains(&workload.id))
                    .then(|| self.disk_bytes_of(workload, spec))
            })
            .fold(0, u64::saturating_add)
    }

    /// The bytes of disk that a workload has or may create, including disks left over from earlier
    /// revisions and replica slots, and snapshots.
    pub(crate) fn disk_bytes_of(&self, workload: &WorkloadRecord, spec: &InstanceSpec) -> u64 {
        let policy = &workload.policy;
        let replicas = match &policy.scale {
            _ if policy.per_node => self
                .nodes()
                .filter(|node| crate::instance_mismatch(node.record(), spec).is_none())
                .count() as u64,
            Some(scale) => u64::from(scale.max),
            None => u64::from(workload.replicas),
        };
        let mut counted = BTreeSet::new();
        let remaining = self.stored_disks(workload.id).map(|old| {
            let is_in_use = (policy.per_node || u64::from(old.slot) < replicas)
                && counted.insert((old.slot, old.name.clone()));
            let wanted = spec
                .pool_disks()
                .find(|disk| is_in_use && *disk.name == old.name);
            let snapshots = workload.disk_snapshots.get(&old.slot).copied().unwrap_or(0);
            let size = old
                .size
                .0
                .max(wanted.as_ref().map_or(0, |disk| disk.size.0));
            size.saturating_mul(u64::from(snapshots) + 1)
                .saturating_sub(wanted.map_or(0, |disk| disk.size.0))
        });
        spec.pool_disks()
            .map(|disk| disk.size.0.saturating_mul(replicas))
            .chain(remaining)
            .fold(0, u64::saturating_add)
    }
}
