//! Finds the pool disks of VM replicas, and their outdated copies.

use prism_types::{NodeId, StoredDisk};

use crate::{DataSubject, State, WorkloadSlot};

impl State {
    fn replica_slot(&self, subject: &DataSubject) -> Option<WorkloadSlot> {
        let DataSubject::Replica {
            namespace,
            workload,
            slot,
        } = subject
        else {
            return None;
        };
        Some((self.workload_named(namespace, workload)?.id, *slot))
    }

    /// The disks of a replica that a node has reported, whether or not they are current.
    pub fn replica_disks_on(&self, subject: &DataSubject, node: NodeId) -> Vec<&StoredDisk> {
        let slot = self.replica_slot(subject);
        let disks = self
            .node(node)
            .into_iter()
            .flat_map(|it| &it.record().offers.storage.disks);
        disks
            .filter(|it| Some((it.workload, it.slot)) == slot)
            .collect()
    }

    /// The disks in a replica's spec, followed by those that earlier revisions left.
    pub fn replica_disks(&self, subject: &DataSubject) -> Vec<StoredDisk> {
        let Some((workload, slot)) = self.replica_slot(subject) else {
            return Vec::new();
        };
        let wanted = self
            .workload_spec(workload)
            .into_iter()
            .flat_map(|spec| spec.pool_disks());
        let mut disks = Vec::from_iter(wanted.map(|it| StoredDisk {
            workload,
            slot,
            name: it.name.clone(),
            pool: it.pool.clone(),
            size: it.size,
            origin: None,
        }));
        for old in self
            .data_node(subject)
            .into_iter()
            .flat_map(|node| self.replica_disks_on(subject, node))
        {
            match disks.iter_mut().find(|it| it.name == old.name) {
                Some(disk) => (disk.size, disk.pool) = (disk.size.max(old.size), old.pool.clone()),
                None => disks.push(StoredDisk {
                    origin: None,
                    ..old.clone()
                }),
            }
        }
        disks
    }

    /// Why a node cannot receive a replica's disks.
    pub(super) fn disk_obstacle(&self, subject: &DataSubject, node: NodeId) -> Option<String> {
        let record = self.node(node)?.record();
        if !self.replica_disks_on(subject, node).is_empty() {
            return Some(crate::NodeMismatch::old_copy(record, &subject.name()).message);
        }
        let mut disks = self.replica_disks(subject).into_iter();
        let disk = disks.find(|it| !record.offers.storage.pools.contains_key(&it.pool))?;
        Some(format!(
            "has no storage pool {} for the disk {}",
            disk.pool, disk.name
        ))
    }
}
