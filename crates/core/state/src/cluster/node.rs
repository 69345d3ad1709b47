//! A node in memory: its record and allocations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{InstanceId, JobId, NodeState, PublishedPort, Resources};

use super::node_failures::NodeFailures;
use super::ports::PortTable;
use crate::NodeRecord;

/// A node.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub(crate) record: Arc<NodeRecord>,
    pub(crate) reserved: Resources,
    pub(crate) slots: BTreeMap<JobId, u32>,
    pub(crate) jobs: BTreeSet<JobId>,
    pub(crate) tasks: u32,
    pub(crate) instances: BTreeSet<InstanceId>,
    pub(crate) ports: PortTable,
    pub(crate) failures: NodeFailures,
}

impl Node {
    pub(crate) fn new(record: Arc<NodeRecord>) -> Self {
        Self {
            record,
            reserved: Resources::default(),
            slots: BTreeMap::new(),
            jobs: BTreeSet::new(),
            tasks: 0,
            instances: BTreeSet::new(),
            ports: PortTable::default(),
            failures: NodeFailures::default(),
        }
    }

    /// The stored record.
    pub fn record(&self) -> &NodeRecord {
        &self.record
    }

    /// Resources granted to slots and instances. Never exceeds the node's capacity.
    pub fn reserved(&self) -> Resources {
        self.reserved
    }

    /// Unreserved capacity.
    pub fn free(&self) -> Resources {
        self.record.capacity.minus(&self.reserved, 1)
    }

    /// Concurrency slots by job.
    pub fn slots(&self) -> &BTreeMap<JobId, u32> {
        &self.slots
    }

    /// Jobs with tasks on this node.
    pub fn jobs(&self) -> &BTreeSet<JobId> {
        &self.jobs
    }

    /// The number of assigned tasks, waiting or running.
    pub fn tasks(&self) -> u32 {
        self.tasks
    }

    /// Active instances on the node.
    pub fn instances(&self) -> &BTreeSet<InstanceId> {
        &self.instances
    }

    /// Whether an active instance, or a job with tasks here, publishes a conflicting port.
    pub fn port_in_use(&self, port: &PublishedPort) -> bool {
        self.ports.conflicts(port, |_| true)
    }

    /// Whether the node has no work, apart from disconnected instances.
    pub fn is_idle(&self) -> bool {
        self.tasks == 0 && (self.instances.is_empty() || self.record.state == NodeState::Offline)
    }

    /// Whether new work may be scheduled on this node.
    pub fn is_schedulable(&self) -> bool {
        self.record.state == NodeState::Healthy && !self.record.cordoned
    }
}
