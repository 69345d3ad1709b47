//! Applies instance changes to the indexes, node reservations and namespace usage.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{InstanceId, InstanceState, Name, NodeId, TimeMs};

use crate::state::remove_from;
use crate::workloads::record::RevisionKey;
use crate::{InstanceRecord, Parent, StartQueue, State};

/// Lookup tables that are derived from the instance records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct InstanceIndex {
    /// The number of records that are sandboxes.
    pub sandbox_count: usize,
    /// Sandboxes that hold their name, by name and then by namespace.
    pub sandbox_by_name: BTreeMap<Name, BTreeMap<Name, InstanceId>>,
    pub by_revision: BTreeMap<RevisionKey, BTreeSet<InstanceId>>,
    /// The number of instances with each [`InstanceRecord::replica_location`].
    pub replicas: BTreeMap<RevisionKey, BTreeMap<NodeId, u32>>,
    /// Unscheduled instances by revision. Sandboxes have none, so they sort first.
    pub pending: BTreeMap<Option<RevisionKey>, BTreeSet<InstanceId>>,
    /// Unscheduled instances of agents, which are not in `pending`.
    pub pending_runs: BTreeMap<StartQueue, BTreeSet<InstanceId>>,
    /// Instances of agents that are active on a node.
    pub placed_runs: BTreeMap<StartQueue, BTreeSet<InstanceId>>,
    /// Instances by [`InstanceRecord::due`].
    pub timers: BTreeSet<(TimeMs, InstanceId)>,
    /// The timers of workload instances that are deleted and finished.
    pub retired: BTreeSet<(TimeMs, InstanceId)>,
    /// Running and paused sandboxes with `pause.idle`.
    pub pausing_when_idle: BTreeSet<InstanceId>,
    /// Sandboxes for which [`InstanceRecord::is_waking`] holds.
    pub waking: BTreeSet<InstanceId>,
    pub kept: BTreeSet<(NodeId, InstanceId)>,
    pub deleted: BTreeSet<(NodeId, InstanceId)>,
}

impl InstanceIndex {
    fn insert(&mut self, record: &InstanceRecord) {
        let id = record.id;
        let timer = record.due().map(|at| (at, id));
        self.timers.extend(timer);
        if record.spec.pause.idle.is_some() && record.state == InstanceState::Running {
            self.pausing_when_idle.insert(id);
            self.waking.extend(record.is_waking().then_some(id));
        }
        match record.parent.revision_key() {
            Some(revision) => {
                self.by_revision.entry(revision).or_default().insert(id);
                self.retired
                    .extend(timer.filter(|_| record.state.is_final()));
            }
            None => self.sandbox_count += usize::from(record.is_sandbox()),
        }
        if let Parent::Agent { queue, .. } = record.parent
            && !record.state.is_final()
        {
            let runs = match record.node {
                Some(_) => &mut self.placed_runs,
                None => &mut self.pending_runs,
            };
            runs.entry(queue).or_default().insert(id);
        }
        if let Some((revision, node)) = record.replica_location() {
            *self
                .replicas
                .entry(revision)
                .or_default()
                .entry(node)
                .or_default() += 1;
        }
        self.kept.extend(record.disk_node.map(|node| (node, id)));
        let on_node = record.node.map(|node| (node, id));
        self.kept.extend(on_node.filter(|_| record.is_kept()));
        self.deleted.extend(on_node.filter(|_| record.is_deleted()));
        if let Some(name) = record.spec.name.as_ref().filter(|_| record.holds_name()) {
            let named = self.sandbox_by_name.entry(name.clone()).or_default();
            named.insert(record.spec.namespace.clone(), id);
        }
    }

    fn remove(&mut self, record: &InstanceRecord) {
        let (id, revision) = (record.id, record.parent.revision_key());
        if let Some(at) = record.due() {
            self.timers.remove(&(at, id));
            self.retired.remove(&(at, id));
        }
        match revision {
            Some(revision) => remove_from(&mut self.by_revision, &revision, &id),
            None => self.sandbox_count -= usize::from(record.is_sandbox()),
        }
        if let Parent::Agent { queue, .. } = record.parent {
            remove_from(&mut self.pending_runs, &queue, &id);
            remove_from(&mut self.placed_runs, &queue, &id);
        }
        remove_from(&mut self.pending, &revision, &id);
        self.pausing_when_idle.remove(&id);
        self.waking.remove(&id);
        if let Some((revision, node)) = record.replica_location()
            && let Some(counts) = self.replicas.get_mut(&revision)
        {
            if let Some(count @ 2..) = counts.remove(&node) {
                counts.insert(node, count - 1);
            }
            if counts.is_empty() {
                self.replicas.remove(&revision);
            }
        }
        if let Some(node) = record.node.or(record.disk_node) {
            self.kept.remove(&(node, id));
            self.deleted.remove(&(node, id));
        }
        if let Some(name) = &record.spec.name
            && let Some(named) = self.sandbox_by_name.get_mut(name)
            && named.get(&record.spec.namespace) == Some(&id)
        {
            named.remove(&record.spec.namespace);
            if named.is_empty() {
                self.sandbox_by_name.remove(name);
            }
        }
    }
}

impl State {
    #[inline(never)]
    pub(crate) fn put_instance(&mut self, record: &InstanceRecord) {
        let (id, spec) = (record.id, &record.spec);
        self.take_instance(id);
        self.index.instances.insert(record);
        self.index.workloads.addresses.extend(record.address);
        let mut placed = 0;
        if !record.state.is_final() {
            match record.node.and_then(|n| self.nodes.get_mut(&n)) {
                Some(node) => {
                    node.instances.insert(id);
                    node.reserved = node.reserved.plus(&spec.reserves(), 1);
                    node.ports.insert(id.0, &spec.attached.publish);
                    placed = u32::from(!record.disconnected);
                }
                None if record.is_agent() => {}
                None => {
                    let pending = &mut self.index.instances.pending;
                    pending
                        .entry(record.parent.revision_key())
                        .or_default()
                        .insert(id);
                }
            }
        }
        self.index.update_usage(&spec.namespace, |usage| {
            usage.sandboxes += u32::from(record.counts_as_sandbox());
            usage.resources = usage.resources.plus(&spec.charged(), placed);
            usage.resources.disk.0 += record.kept_disk().0;
        });
        self.instances.insert(id, record.clone());
    }

    #[inline(never)]
    pub(crate) fn take_instance(&mut self, id: InstanceId) {
        let Some(old) = self.instances.remove(&id) else {
            return;
        };
        self.index.instances.remove(&old);
        if let Some(address) = old.address {
            self.index.workloads.addresses.remove(&address);
        }
        let mut placed = 0;
        if let Some(node) = old.node.and_then(|n| self.nodes.get_mut(&n))
            && node.instances.remove(&id)
        {
            node.reserved = node.reserved.minus(&old.spec.reserves(), 1);
            node.ports.remove(id.0, &old.spec.attached.publish);
            placed = u32::from(!old.disconnected);
        }
        self.index.update_usage(&old.spec.namespace, |usage| {
            usage.sandboxes -= u32::from(old.counts_as_sandbox());
            usage.resources = usage.resources.minus(&old.spec.charged(), placed);
            usage.resources.disk.0 -= old.kept_disk().0;
        });
    }
}
