//! The scheduler's plan.

use std::collections::BTreeMap;

use prism_types::{InstanceId, JobId, NodeId};

/// Where things shall run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Tasks.
    pub placements: Vec<Placement>,
    /// Instances.
    pub instances: Vec<(InstanceId, NodeId)>,
    /// Jobs whose tasks that wait on a node are called back from it: the place is another's.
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
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        !self.places() && self.recalls.is_empty() && self.preemptions.is_empty()
    }

    /// Whether it places anything.
    pub fn places(&self) -> bool {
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
    /// How many tasks of the job the node shall run at once in all; never lowers what it has.
    pub lanes: u32,
    /// Numbers of the tasks to give it; may be empty, to widen the lanes only.
    pub tasks: Vec<u32>,
}
