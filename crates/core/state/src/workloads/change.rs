//! Changes to the records of workloads, and their encoding.

use prism_types::{Name, WorkloadId};

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of workloads.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkloadRecordChange {
    /// `workloads/ID`.
    Put(Box<crate::WorkloadRecord>),
    /// `workloads/ID` removed.
    Removed(WorkloadId),
    /// `revisions/WORKLOAD/NUMBER`.
    Revision(WorkloadId, Box<crate::RevisionRecord>),
    /// `revisions/WORKLOAD/NUMBER` removed.
    RevisionRemoved(WorkloadId, u64),
    /// `kept-mounts/NAMESPACE/NAME`.
    KeptMounts(Box<crate::KeptMountsRecord>),
    /// `kept-mounts/NAMESPACE/NAME` removed.
    KeptMountsRemoved(Name, Name),
}

impl AreaChange for WorkloadRecordChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::KeptMounts(r) => {
                let key = (r.namespace.clone(), r.name.clone());
                state.kept_mounts.insert(key, (**r).clone());
            }
            Self::KeptMountsRemoved(namespace, name) => {
                state.kept_mounts.remove(&(namespace.clone(), name.clone()));
            }
            Self::Put(record) => state.put_workload(record),
            Self::Removed(id) => state.take_workload(*id),
            Self::Revision(id, revision) => state.put_revision(*id, revision),
            Self::RevisionRemoved(id, revision) => state.take_revision((*id, *revision)),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::workload(r.id), encode_named(r)),
            Self::Removed(id) => delete(key::workload(*id)),
            Self::Revision(id, r) => put(key::revision(*id, r.number), encode_named(r)),
            Self::RevisionRemoved(id, revision) => delete(key::revision(*id, *revision)),
            Self::KeptMounts(r) => put(key::kept_mounts(&r.namespace, &r.name), encode_named(r)),
            Self::KeptMountsRemoved(namespace, name) => delete(key::kept_mounts(namespace, name)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Put(r) => Some(key::workload(r.id)),
            _ => None,
        }
    }
}
