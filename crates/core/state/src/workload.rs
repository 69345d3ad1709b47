//! Workload records, their revisions and queries on them.

use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{Name, Reason, Rejection, TimeMs, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::{DataFormat, State};

/// A workload and one of its revision numbers.
pub(crate) type RevisionKey = (WorkloadId, u64);

/// `workloads/ID`: a number of identical instances that the cluster keeps running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadRecord {
    /// The workload.
    pub id: WorkloadId,
    /// Unique within the namespace.
    pub name: Name,
    /// The namespace that owns the workload.
    pub namespace: Name,
    /// The current revision, from 1. Raised when the instance spec changes.
    pub revision: u64,
    /// The desired number of instances.
    pub replicas: u32,
    /// The counter from which the next instance id is derived.
    pub next_instance: u64,
    /// Set from the delete request until all instances have finished.
    pub deleting: bool,
    /// Creation time.
    pub created: TimeMs,
    /// When a request last changed the workload.
    pub updated: TimeMs,
}

impl State {
    /// Checks that the cluster's data format can store workloads.
    ///
    /// # Errors
    /// A retryable `wrong_state` until all servers are upgraded.
    pub fn check_workload_support(&self) -> Result<(), Rejection> {
        match self.data_format() {
            DataFormat::Named => Ok(()),
            DataFormat::Legacy => Err(Rejection::retryable(
                Reason::WrongState,
                "workloads need a newer data format than this cluster uses; upgrade all servers and try again",
            )),
        }
    }

    /// A revision whose workload is missing. Only deleted instances may outlive their workload.
    pub(crate) fn orphaned_revision(&self) -> Option<RevisionKey> {
        self.revisions.keys().copied().find(|key| {
            self.workload(key.0).is_none()
                && (!self.index.instances.by_revision.contains_key(key)
                    || self.instances_of(key.0).any(|i| !i.is_deleted()))
        })
    }

    /// A workload by id.
    pub fn workload(&self, id: WorkloadId) -> Option<&WorkloadRecord> {
        self.workloads.get(&id)
    }

    /// Every workload, oldest first.
    pub fn workloads(&self) -> impl DoubleEndedIterator<Item = &WorkloadRecord> {
        self.workloads.values()
    }

    /// A workload by namespace and name.
    pub fn workload_named(&self, namespace: &Name, name: &Name) -> Option<&WorkloadRecord> {
        self.workload(*self.index.workload_by_name.get(name)?.get(namespace)?)
    }

    /// The instance spec of a workload's current revision.
    pub fn workload_spec(&self, id: WorkloadId) -> Option<&Arc<InstanceSpec>> {
        self.revisions.get(&(id, self.workload(id)?.revision))
    }

    #[inline(never)]
    pub(crate) fn put_workload(&mut self, record: &WorkloadRecord) {
        let named = self.index.workload_by_name.entry(record.name.clone());
        named
            .or_default()
            .insert(record.namespace.clone(), record.id);
        self.workloads.insert(record.id, record.clone());
    }

    #[inline(never)]
    pub(crate) fn take_workload(&mut self, id: WorkloadId) {
        if let Some(old) = self.workloads.remove(&id)
            && let Some(named) = self.index.workload_by_name.get_mut(&old.name)
        {
            named.remove(&old.namespace);
            if named.is_empty() {
                self.index.workload_by_name.remove(&old.name);
            }
        }
    }
}
