//! Remembers a removed workload's mounts until its name is reused or its volumes are gone.

use std::collections::BTreeSet;

use prism_types::{Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::impact::KeptMount;
use crate::{
    AccessChange, Change, DataFormat, State, VolumeChange, WorkloadRecord, WorkloadRecordChange,
};

/// Beyond this many records, the oldest is dropped.
const RECORDS_MAX: usize = 1_000;

/// `kept-mounts/NAMESPACE/NAME`: the mounts of a removed workload that was in no stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptMountsRecord {
    pub(crate) namespace: Name,
    pub(crate) name: Name,
    pub(crate) mounts: BTreeSet<KeptMount>,
    removed: TimeMs,
}

impl KeptMountsRecord {
    fn removal(&self) -> Change {
        Change::Workload(WorkloadRecordChange::KeptMountsRemoved(
            self.namespace.clone(),
            self.name.clone(),
        ))
    }
}

impl State {
    /// The changes for a request to delete a workload.
    pub(crate) fn keep_mounts(
        &self,
        workload: &WorkloadRecord,
        volumes: bool,
        now: TimeMs,
    ) -> Vec<Change> {
        if volumes {
            return Vec::from_iter(self.forget_mounts(&workload.namespace, &workload.name));
        }
        let mounts = KeptMount::of_workload(self, workload, &BTreeSet::new());
        if workload.deleting || mounts.is_empty() || self.data_format() < DataFormat::Volumes {
            return Vec::new();
        }
        let mut changes = Vec::new();
        if self.kept_mounts.len() >= RECORDS_MAX {
            let oldest = self.kept_mounts.values().min_by_key(|it| it.removed);
            changes.extend(oldest.map(KeptMountsRecord::removal));
        }
        changes.push(Change::Workload(WorkloadRecordChange::KeptMounts(
            Box::new(KeptMountsRecord {
                namespace: workload.namespace.clone(),
                name: workload.name.clone(),
                mounts,
                removed: now,
            }),
        )));
        changes
    }

    pub(crate) fn forget_mounts(&self, namespace: &Name, name: &Name) -> Option<Change> {
        let record = self.kept_mounts.get(&(namespace.clone(), name.clone()));
        record.map(KeptMountsRecord::removal)
    }

    /// Forgets the mounts of the volumes and namespaces that `changes` remove.
    pub(crate) fn obsolete_mounts(&self, changes: &[Change]) -> Vec<Change> {
        let (mut volumes, mut namespaces) = (BTreeSet::new(), BTreeSet::new());
        for change in changes {
            match change {
                Change::Volume(VolumeChange::Removed(key, node))
                    if self
                        .volume(key)
                        .is_some_and(|it| it.node == *node && it.owner().is_none()) =>
                {
                    volumes.insert(key.clone());
                }
                Change::Access(AccessChange::NamespaceRemoved(name)) => {
                    _ = namespaces.insert(name.clone())
                }
                _ => {}
            }
        }
        if volumes.is_empty() && namespaces.is_empty() {
            return Vec::new();
        }
        // A volume that is stored again has only changed its node.
        for change in changes {
            if let Change::Volume(VolumeChange::Put(volume)) = change {
                volumes.remove(&volume.key);
            }
        }
        let prune = |old: &KeptMountsRecord| {
            let mut new = old.clone();
            new.mounts.retain(|it| {
                it.volume_key(&old.namespace)
                    .is_none_or(|key| !volumes.contains(&key))
            });
            if new.mounts.is_empty() || namespaces.contains(&old.namespace) {
                return Some(old.removal());
            }
            (new != *old).then(|| Change::Workload(WorkloadRecordChange::KeptMounts(Box::new(new))))
        };
        self.kept_mounts.values().filter_map(prune).collect()
    }
}
