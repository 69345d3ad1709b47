//! The scheduler's plan.

use std::collections::BTreeMap;

use prism_types::{InstanceId, JobId, NodeId};

/// The placements, recalls and preemptions of one scheduling round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Task placements.
    pub placements: Vec<Placement>,
    /// The node chosen for each instance.
    pub instances: Vec<(InstanceId, NodeId)>,
    /// Jobs whose queued tasks are recalled from a node, so that other work can use its capacity.
    pub recalls: Vec<(JobId, NodeId)>,
    /// Why each of `instances` goes to its node.
    pub instance_notes: BTreeMap<InstanceId, String>,
    /// Tasks to stop and requeue.
    pub preemptions: Vec<Preemption>,
}

/// Tasks of one job that must free their capacity on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preemption {
    /// The node.
    pub node: NodeId,
    /// The job.
    pub job: JobId,
    /// How many tasks to stop, in addition to those that are already stopping.
    pub tasks: u32,
    /// The work that needs the capacity, for the job's events.
    pub by: String,
}

impl Plan {
    /// Whether the plan changes nothing.
    pub fn is_empty(&self) -> bool {
        !self.has_placements() && self.recalls.is_empty() && self.preemptions.is_empty()
    }

    /// Whether the plan places any task or instance.
    pub fn has_placements(&self) -> bool {
        !self.placements.is_empty() || !self.instances.is_empty()
    }
}

/// Tasks of one job for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The job.
    pub job: JobId,
    /// The node.
    pub node: NodeId,
    /// The job's total concurrency slots on the node. Never lowers the current number.
    pub slots: u32,
    /// Indices of the tasks to assign. May be empty if only the slots increase.
    pub tasks: Vec<u32>,
}
