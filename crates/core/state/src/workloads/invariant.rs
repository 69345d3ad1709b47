//! Invariants of workloads, their revisions and their instances.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{InstanceState, NodeId, NodeState, RolloutPhase};

use super::record::RevisionKey;
use crate::{InstanceRecord, NodeAffinity, REVISIONS_KEPT, State, WorkloadRecord};

impl State {
    pub(crate) fn check_workloads(&self) -> Result<(), String> {
        self.check_revisions()?;
        for workload in self.workloads() {
            self.check_workload(workload)
                .map_err(|why| format!("{}: {why}", workload.id))?;
        }
        let mut replicas: BTreeMap<RevisionKey, BTreeMap<NodeId, u32>> = BTreeMap::new();
        for instance in self.instances().filter(|i| !i.is_sandbox()) {
            self.check_instance(instance)
                .map_err(|why| format!("{}: {why}", instance.id))?;
            if let Some((revision, node)) = instance.replica_location() {
                *replicas
                    .entry(revision)
                    .or_default()
                    .entry(node)
                    .or_default() += 1;
            }
        }
        let indexed = &self.index.instances.replicas;
        if replicas != *indexed {
            return Err(format!("replicas {replicas:?}, indexed {indexed:?}"));
        }
        Ok(())
    }

    /// Exactly the revisions that are retained or have instances are stored.
    fn check_revisions(&self) -> Result<(), String> {
        let mut needed: BTreeSet<_> = self
            .instances()
            .filter_map(|i| i.parent.revision_key())
            .collect();
        for w in self.workloads() {
            let newest = w.last_revision.saturating_sub(REVISIONS_KEPT) + 1..=w.last_revision;
            needed.extend(
                newest
                    .chain([w.revision])
                    .chain(w.stable_revision)
                    .map(|number| (w.id, number)),
            );
        }
        let stored = self.revisions.keys();
        if !needed.iter().eq(stored.clone()) {
            return Err(format!("revisions needed {needed:?}, stored {stored:?}"));
        }
        match self.orphaned_revision() {
            Some((id, _)) => Err(format!("{id}: an instance of an unknown workload")),
            None => Ok(()),
        }
    }

    fn check_workload(&self, workload: &WorkloadRecord) -> Result<(), &'static str> {
        let is_stable = workload.stable_revision == Some(workload.revision);
        let has_failure = workload.rollout.failure.is_some();
        let is_consistent = match workload.rollout.phase {
            RolloutPhase::Fetching | RolloutPhase::Hook | RolloutPhase::Rolling => true,
            RolloutPhase::Complete => is_stable && !has_failure,
            RolloutPhase::Failed => has_failure,
            RolloutPhase::RollingBack | RolloutPhase::RolledBack => is_stable && has_failure,
        };
        if !is_consistent || workload.revision > workload.last_revision {
            return Err("its rollout and its revisions disagree");
        }
        if workload
            .data_nodes
            .values()
            .any(|id| self.node(*id).is_none())
        {
            return Err("its data is on an unknown node");
        }
        Ok(())
    }

    fn check_instance(&self, instance: &InstanceRecord) -> Result<(), &'static str> {
        let is_active = !instance.state.is_final();
        let node = instance.node.and_then(|id| self.node(id));
        let is_offline = node.is_some_and(|node| node.record.state == NodeState::Offline);
        if instance.disconnected != (is_active && is_offline) {
            return Err("it and its node disagree on whether it is disconnected");
        }
        if instance.ready_since.is_some() != instance.is_ready() {
            return Err("its ready time does not match its state");
        }
        if instance.disk_node.is_some() && instance.state != InstanceState::Pending {
            return Err("it waits for its files but is not pending");
        }
        if is_active
            && let Some(NodeAffinity::Required(required)) = instance.affinity
            && (self.node(required).is_none() || instance.node.is_some_and(|id| id != required))
        {
            return Err("it requires a node that is unknown or not its own");
        }
        Ok(())
    }
}
