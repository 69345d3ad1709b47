//! Derives the node that the workloads of a `colocate` group share from their data and instances.

use prism_types::{InstanceRole, Name, NodeId, TimeMs};

use crate::{InstanceRecord, Node, State, WorkloadRecord, unmet_constraint};

impl WorkloadRecord {
    /// The `colocate` group, if it affects this workload's placement.
    pub fn colocation_group(&self) -> Option<&Name> {
        self.policy
            .colocate
            .as_ref()
            .filter(|_| !self.policy.per_node && !self.deleting)
    }

    pub(crate) fn colocation_key(&self) -> Option<(Name, Name)> {
        Some((self.namespace.clone(), self.colocation_group()?.clone()))
    }
}

impl State {
    /// The workloads of a group.
    pub fn colocated<'a>(
        &'a self,
        namespace: &Name,
        group: &Name,
    ) -> impl Iterator<Item = &'a WorkloadRecord> + use<'a> {
        let ids = self
            .index
            .workloads
            .colocated
            .get(&(namespace.clone(), group.clone()));
        ids.into_iter()
            .flatten()
            .filter_map(move |id| self.workload(*id))
    }

    /// The node for a group's new instances. With `None`, the scheduler chooses one.
    pub fn colocation_node(&self, namespace: &Name, group: &Name) -> Option<NodeId> {
        self.colocation_data_node(namespace, group).or_else(|| {
            let instances = self
                .colocated(namespace, group)
                .flat_map(|w| self.instances_of(w.id));
            let (.., node) = instances.filter_map(|i| self.anchor_rank(i)).max()?;
            Some(node)
        })
    }

    /// The node that holds a group's data. The whole group waits while it is unavailable.
    pub(crate) fn colocation_data_node(&self, namespace: &Name, group: &Name) -> Option<NodeId> {
        let members = || self.colocated(namespace, group);
        members()
            .find_map(|w| w.data_nodes.values().next().copied())
            .or_else(|| members().find_map(|w| self.volume_node(w)))
    }

    /// Volumes can exist before a workload first runs, such as those that `stack down` has kept.
    fn volume_node(&self, workload: &WorkloadRecord) -> Option<NodeId> {
        let spec = self.workload_spec(workload.id)?;
        let named = spec
            .attached
            .volumes
            .iter()
            .filter_map(|volume| volume.managed.clone());
        let of_image = crate::volumes::image_volume_keys(&workload.name, spec, 0);
        named
            .chain(of_image)
            .find_map(|key| self.volume_node_for(&key, spec))
    }

    /// Ranks an instance that ties its group to a node: active ones win, then newer ones.
    fn anchor_rank(&self, instance: &InstanceRecord) -> Option<(bool, TimeMs, NodeId)> {
        let node = self.node(instance.node.or(instance.disk_node)?)?;
        let is_active = instance.node.is_some() && !instance.state.is_final();
        let holds = match is_active {
            true => !instance.disconnected && node.record.drain.is_none(),
            false => !instance.is_deleted() && node.is_schedulable(),
        };
        (holds
            && instance.role != InstanceRole::Prefetch
            && self.may_stay(self.workload_of(instance)?, node))
        .then_some((is_active, instance.created, node.record.id))
    }

    fn may_stay(&self, workload: &WorkloadRecord, node: &Node) -> bool {
        self.workload_spec(workload.id)
            .is_some_and(|spec| unmet_constraint(&node.record, &spec.attached).is_none())
    }
}
