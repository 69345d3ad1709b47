//! The indexes of workloads, and the code that keeps them current.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, WorkloadId};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WorkloadIndex {
    /// By name, then by namespace.
    pub by_name: BTreeMap<Name, BTreeMap<Name, WorkloadId>>,
    /// The addresses of workloads and their instances.
    pub addresses: BTreeSet<core::net::Ipv4Addr>,
    /// The published ports of workloads that are not being deleted.
    pub service_ports: crate::cluster::ports::PortTable,
    /// The revisions whose `depends_on` lists a workload, by its namespace and name.
    pub dependent_revisions: BTreeMap<(Name, Name), BTreeSet<(WorkloadId, u64)>>,
    pub being_deleted: BTreeSet<WorkloadId>,
    /// Workloads by namespace and `colocate` group.
    pub colocated: BTreeMap<(Name, Name), BTreeSet<WorkloadId>>,
}
