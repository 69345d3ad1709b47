//! Queries on operations, and the order in which they start.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Id, NodeId};

use crate::{DataSubject, OperationRecord, OperationState, State};

const RUNNING_PER_NODE_MAX: usize = 4;
const RUNNING_MAX: usize = 128;

impl State {
    /// The active and the recently finished operations, oldest first.
    pub fn operations(&self) -> impl DoubleEndedIterator<Item = &OperationRecord> {
        self.backups.operations.values()
    }

    /// Looks up an operation.
    pub fn operation(&self, id: Id) -> Option<&OperationRecord> {
        self.backups.operations.get(&id)
    }

    /// The queued and running operations, oldest first.
    pub fn active_operations(&self) -> impl Iterator<Item = &OperationRecord> {
        self.backups
            .active
            .iter()
            .filter_map(|id| self.operation(*id))
    }

    /// The queued and running operations on one subject, oldest first.
    pub fn operations_on<'a>(
        &'a self,
        subject: &DataSubject,
    ) -> impl Iterator<Item = &'a OperationRecord> + use<'a> {
        let ids = self.backups.active_by_subject.get(subject);
        ids.into_iter()
            .flatten()
            .filter_map(|id| self.operation(*id))
    }

    /// The queued operations that may start now. Each subject's operations run one at a time, in
    /// order. Automatic operations leave half of the capacity to users.
    pub fn startable_operations(&self) -> Vec<Id> {
        let is_running = |it: &&OperationRecord| it.state == OperationState::Running;
        let (running, queued): (Vec<_>, Vec<_>) = self.active_operations().partition(is_running);
        let mut busy = BTreeSet::from_iter(running.iter().flat_map(|it| &it.subjects));
        let mut load = BTreeMap::<Option<NodeId>, usize>::new();
        for node in running.iter().flat_map(|it| self.operation_nodes(it)) {
            *load.entry(node).or_default() += 1;
        }
        let mut startable = Vec::new();
        for operation in queued {
            let divisor = if operation.automatic { 2 } else { 1 };
            let nodes = self.operation_nodes(operation);
            if running.len() + startable.len() < RUNNING_MAX / divisor
                && !operation.subjects.iter().any(|it| busy.contains(it))
                && nodes
                    .iter()
                    .filter_map(|it| load.get(it))
                    .all(|count| *count < RUNNING_PER_NODE_MAX / divisor)
                && !self.awaits_cluster_refresh(operation)
            {
                startable.push(operation.id);
                for node in nodes {
                    *load.entry(node).or_default() += 1;
                }
            }
            busy.extend(&operation.subjects);
        }
        startable
    }

    /// Operations that have no node yet share the limit of `None`.
    fn operation_nodes(&self, operation: &OperationRecord) -> BTreeSet<Option<NodeId>> {
        let source = operation.subjects.first().and_then(|it| self.data_node(it));
        let target = operation.kind.target_node();
        BTreeSet::from([source.or(target), target.or(source)])
    }
}
