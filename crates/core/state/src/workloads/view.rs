//! Queries for placing and scaling workloads.

use prism_types::{InstanceRole, Name, NodeId, WorkloadId};

use crate::{InstanceRecord, Node, State, WorkloadRecord, instance_mismatch, unmet_constraint};

impl State {
    /// The replicas of the target revision, including finished ones but not retired ones.
    pub fn target_replicas<'a>(
        &'a self,
        workload: &WorkloadRecord,
    ) -> impl Iterator<Item = &'a InstanceRecord> + use<'a> {
        let ids = self
            .index
            .instances
            .by_revision
            .get(&(workload.id, workload.revision));
        ids.into_iter()
            .flatten()
            .filter_map(move |id| self.instance(*id))
            .filter(|i| i.role == InstanceRole::Replica && !i.is_retired())
    }

    /// Whether every replica of the target revision has exited with code 0 and is not restarted.
    pub fn is_completed(&self, workload: &WorkloadRecord) -> bool {
        self.target_replicas(workload).all(|i| i.has_succeeded())
            && self.target_replicas(workload).count()
                >= self.desired_replicas(workload).max(1) as usize
    }

    /// Whether a workload has scaled to zero and waits for a request.
    pub fn is_asleep(&self, workload: &WorkloadRecord) -> bool {
        workload.replicas == 0
            && !workload.stopped
            && !workload.deleting
            && self
                .workload_spec(workload.id)
                .is_some_and(|spec| crate::wakes_on_request(&workload.policy, spec))
    }

    /// The number of active, undeleted replicas of the target revision on each node that has any.
    pub fn replicas_by_node(&self, id: WorkloadId) -> impl Iterator<Item = (NodeId, u32)> {
        let replicas = &self.index.instances.replicas;
        let counts = self
            .workload(id)
            .and_then(|workload| replicas.get(&(id, workload.revision)));
        counts
            .into_iter()
            .flatten()
            .map(|(node, count)| (*node, *count))
    }

    /// One node's entry of [`State::replicas_by_node`].
    pub fn replicas_on(&self, id: WorkloadId, node: NodeId) -> u32 {
        let replicas = &self.index.instances.replicas;
        let counts = self
            .workload(id)
            .and_then(|workload| replicas.get(&(id, workload.revision)));
        counts
            .and_then(|counts| counts.get(&node))
            .copied()
            .unwrap_or(0)
    }

    /// The nodes on which a `per_node` workload should have a replica. A node that already has one
    /// only needs to meet the constraints, so a cordon, partition or driver error removes nothing.
    pub fn eligible_nodes<'a>(
        &'a self,
        workload: &WorkloadRecord,
    ) -> impl Iterator<Item = &'a Node> + use<'a> {
        let id = workload.id;
        let spec = self.workload_spec(id);
        let revisions = self
            .index
            .instances
            .replicas
            .range((id, 0)..=(id, u64::MAX));
        self.nodes().filter(move |node| {
            let Some(spec) = spec else { return false };
            if revisions
                .clone()
                .any(|(_, on)| on.contains_key(&node.record.id))
            {
                unmet_constraint(&node.record, &spec.attached).is_none()
            } else {
                node.is_schedulable() && instance_mismatch(&node.record, spec).is_none()
            }
        })
    }

    /// The number of slots of a workload, even if it is stopped.
    pub fn desired_replicas(&self, workload: &WorkloadRecord) -> u32 {
        match workload.policy.per_node {
            true => u32::try_from(self.eligible_nodes(workload).count()).unwrap_or(u32::MAX),
            false => workload.replicas,
        }
    }

    /// The workloads with a slot whose data is on a node.
    pub fn workloads_with_data_on(&self, node: NodeId) -> impl Iterator<Item = &WorkloadRecord> {
        self.workloads()
            .filter(move |workload| workload.data_nodes.values().any(|on| *on == node))
    }

    /// The secrets that were set again after the target revision recorded their versions.
    pub fn stale_secrets(&self, id: WorkloadId) -> Vec<String> {
        let Some(spec) = self.workload_spec(id) else {
            return Vec::new();
        };
        let stale = spec
            .resolved
            .secret_versions
            .iter()
            .filter(|(name, version)| {
                self.secret(&spec.namespace, name)
                    .is_some_and(|secret| secret.updated != **version)
            });
        stale.map(|(name, _)| name.clone()).collect()
    }

    /// The number of unfinished tasks in all jobs with this name or group.
    pub fn queue_length(&self, namespace: &Name, job: &Name) -> u64 {
        let members = self.active_in_group(namespace, job);
        let jobs =
            (self.active_named(namespace, job)).chain(members.filter(|it| it.spec.name != *job));
        jobs.map(|job| u64::from(job.counts.total() - job.counts.finished()))
            .sum()
    }
}
