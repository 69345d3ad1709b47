//! Read-only queries on instances and sandboxes.

use std::collections::BTreeSet;

use prism_types::{InstanceId, NodeId, WorkloadId};

use crate::{InstanceRecord, Node, State};

impl State {
    /// An instance by id.
    pub fn instance(&self, id: InstanceId) -> Option<&InstanceRecord> {
        self.instances.get(&id)
    }

    /// Every instance, in id order.
    pub fn instances(&self) -> impl DoubleEndedIterator<Item = &InstanceRecord> {
        self.instances.values()
    }

    /// The instances of a workload by revision and then by age, including recently deleted ones.
    pub fn instances_of(&self, id: WorkloadId) -> impl DoubleEndedIterator<Item = &InstanceRecord> {
        let revisions = self
            .index
            .instances
            .by_revision
            .range((id, 0)..=(id, u64::MAX));
        revisions
            .flat_map(|(_, ids)| ids)
            .filter_map(|id| self.instance(*id))
    }

    /// The active instances on a node.
    pub fn instances_on<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a InstanceRecord> {
        node.instances.iter().filter_map(|id| self.instance(*id))
    }

    /// Instances that wait to be scheduled, sandboxes first.
    pub fn instances_pending(&self) -> impl Iterator<Item = &InstanceRecord> {
        self.pending_groups().flatten()
    }

    /// Pending instances in groups, each oldest first: all sandboxes, each workload revision, then each
    /// [`crate::StartQueue`].
    pub fn pending_groups(&self) -> impl Iterator<Item = impl Iterator<Item = &InstanceRecord>> {
        let index = &self.index.instances;
        let groups = index.pending.values().chain(index.pending_runs.values());
        groups.map(move |ids| ids.iter().filter_map(move |id| self.instance(*id)))
    }

    /// The pending runs in a start queue that wait for an allowance.
    pub fn held_runs(&self, queue: crate::StartQueue) -> usize {
        let check = crate::AllowanceCheck::new(self);
        let ids = self
            .index
            .instances
            .pending_runs
            .get(&queue)
            .filter(|_| self.has_allowances());
        ids.into_iter()
            .flatten()
            .filter_map(|id| check.instance_reason(self.instance(*id)?))
            .count()
    }

    /// Finished or pending instances whose files a node must keep.
    pub fn instances_kept(&self, node: NodeId) -> impl Iterator<Item = InstanceId> {
        of_node(&self.index.instances.kept, node)
    }

    /// Instances whose files a node must remove. It may have been offline when they were deleted.
    pub fn instances_deleted(&self, node: NodeId) -> impl Iterator<Item = InstanceId> {
        of_node(&self.index.instances.deleted, node)
    }

    /// A sandbox by id.
    pub fn sandbox(&self, id: InstanceId) -> Option<&InstanceRecord> {
        self.instance(id).filter(|instance| instance.is_sandbox())
    }

    /// Every sandbox, oldest first, including recently finished ones.
    pub fn sandboxes(&self) -> impl DoubleEndedIterator<Item = &InstanceRecord> {
        self.instances().filter(|instance| instance.is_sandbox())
    }

    /// Sandboxes that wait to be scheduled, oldest first.
    pub fn sandboxes_pending(&self) -> impl Iterator<Item = &InstanceRecord> {
        self.instances_pending()
            .take_while(|instance| instance.is_sandbox())
    }

    /// The number of active sandboxes on a node.
    pub fn sandbox_count_on(&self, node: &Node) -> usize {
        node.instances
            .iter()
            .filter_map(|id| self.sandbox(*id))
            .count()
    }

    /// The number of agents with an active instance on a node.
    pub fn agent_count_on(&self, node: &Node) -> usize {
        self.instances_on(node)
            .filter(|instance| instance.is_agent())
            .count()
    }

    /// Counts a node's instances for a message, such as `2 sandboxes and 1 workload instances`.
    pub(crate) fn describe_instances(&self, node: &Node) -> String {
        let sandboxes = self.sandbox_count_on(node);
        let agents = self.agent_count_on(node);
        match (agents, node.instances.len() - sandboxes - agents) {
            (0, 0) => format!("{sandboxes} sandboxes"),
            (_, 0) => format!("{sandboxes} sandboxes and {agents} agents"),
            (0, others) => format!("{sandboxes} sandboxes and {others} workload instances"),
            (_, others) => {
                format!("{sandboxes} sandboxes, {agents} agents and {others} workload instances")
            }
        }
    }
}

fn of_node(all: &BTreeSet<(NodeId, InstanceId)>, node: NodeId) -> impl Iterator<Item = InstanceId> {
    let from = all.range((node, InstanceId::new(0, 0))..);
    from.take_while(move |(on, _)| *on == node)
        .map(|(_, id)| *id)
}
