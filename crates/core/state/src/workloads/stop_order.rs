//! Builds the parts of the dependency graph that a stop needs, without scanning all workloads.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{InstanceRole, QualifiedName, StopOrder, WorkloadId};

use super::record::RevisionKey;
use crate::state::remove_from;
use crate::{InstanceRecord, Node, RevisionRecord, State, WorkloadRecord};

impl WorkloadRecord {
    /// The workload's name in a [`StopOrder`].
    pub fn qualified_name(&self) -> QualifiedName<'_> {
        (&self.namespace, &self.name)
    }
}

impl InstanceRecord {
    /// Whether the instance may have a running program whose exit its node can report.
    pub fn may_be_running(&self) -> bool {
        self.node.is_some()
            && !self.state.is_final()
            && !self.disconnected
            && self.role != InstanceRole::Prefetch
    }
}

impl State {
    /// The workloads that depend on `workload`, directly or through others, and their graph.
    pub fn workload_dependents<'a>(
        &'a self,
        workload: &'a WorkloadRecord,
    ) -> (Vec<&'a WorkloadRecord>, StopOrder<'a>) {
        let (mut found, mut order) = (BTreeMap::new(), StopOrder::default());
        let mut stack = vec![workload];
        while let Some(dependency) = stack.pop() {
            let key = (dependency.namespace.clone(), dependency.name.clone());
            for (id, revision) in self
                .index
                .workloads
                .dependent_revisions
                .get(&key)
                .into_iter()
                .flatten()
            {
                if let Some(dependent) = self.workload(*id)
                    && self.is_revision_in_effect(dependent, *revision)
                {
                    order.add(dependent.qualified_name(), &dependency.name);
                    if found.insert(*id, dependent).is_none() {
                        stack.push(dependent);
                    }
                }
            }
        }
        (found.into_values().collect(), order)
    }

    fn is_revision_in_effect(&self, workload: &WorkloadRecord, revision: u64) -> bool {
        let ids = self
            .index
            .instances
            .by_revision
            .get(&(workload.id, revision));
        workload.revision == revision
            || ids
                .into_iter()
                .flatten()
                .filter_map(|id| self.instance(*id))
                .any(InstanceRecord::may_be_running)
    }

    /// The workloads that must outlast the instances on `node` for which `is_leaving` holds.
    pub fn held_on_node<'a>(
        &'a self,
        node: &'a Node,
        is_leaving: &dyn Fn(&InstanceRecord) -> bool,
    ) -> BTreeSet<QualifiedName<'a>> {
        let (mut leaving, mut stack) = (Vec::new(), Vec::new());
        for instance in self.instances_on(node).filter(|i| i.may_be_running()) {
            if !instance.spec.service.depends_on.is_empty()
                && let Some(workload) = self.workload_of(instance)
            {
                stack.push((workload, &instance.spec));
                if is_leaving(instance) {
                    leaving.push(workload.qualified_name());
                }
            }
        }
        let (mut seen, mut order) = (BTreeSet::new(), StopOrder::default());
        while let Some((workload, spec)) = stack.pop() {
            for dependency in &spec.service.depends_on {
                order.add(workload.qualified_name(), &dependency.workload);
                if let Some(next) = self.workload_named(&workload.namespace, &dependency.workload)
                    && seen.insert(next.id)
                {
                    stack.extend(self.workload_spec(next.id).map(|spec| (next, spec)));
                }
            }
        }
        order.held_by(&leaving)
    }

    /// Whether the instance is a replica that a drain stops, because it cannot move.
    pub fn is_bound_replica(&self, instance: &InstanceRecord) -> bool {
        instance.role == InstanceRole::Replica
            && self.workload_of(instance).is_some_and(|workload| {
                workload.policy.per_node
                    || instance.spec.has_node_data()
                    || workload.colocation_group().is_some_and(|group| {
                        self.colocation_data_node(&workload.namespace, group) == instance.node
                    })
            })
    }

    /// The workloads that are being deleted.
    pub fn workloads_being_deleted(&self) -> impl Iterator<Item = &WorkloadRecord> {
        self.index
            .workloads
            .being_deleted
            .iter()
            .filter_map(|id| self.workload(*id))
    }

    pub(crate) fn put_revision(&mut self, id: WorkloadId, revision: &RevisionRecord) {
        let key = (id, revision.number);
        self.take_revision(key);
        for dependency in &revision.spec.service.depends_on {
            let name = (revision.spec.namespace.clone(), dependency.workload.clone());
            self.index
                .workloads
                .dependent_revisions
                .entry(name)
                .or_default()
                .insert(key);
        }
        self.revisions.insert(key, revision.clone());
    }

    pub(crate) fn take_revision(&mut self, key: RevisionKey) {
        let Some(old) = self.revisions.remove(&key) else {
            return;
        };
        for dependency in &old.spec.service.depends_on {
            let name = (old.spec.namespace.clone(), dependency.workload.clone());
            remove_from(&mut self.index.workloads.dependent_revisions, &name, &key);
        }
    }
}
