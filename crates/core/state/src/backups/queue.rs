//! Queries on operations, and the order in which they start.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Id, NodeId};

use crate::{DataSubject, OperationKind, OperationRecord, OperationState, State};

const RUNNING_PER_NODE_MAX: usize = 4;
const RUNNING_MAX: usize = 128;

impl OperationRecord {
    fn is_backup(&self) -> bool {
        self.kind.target_repository().is_some()
    }

    /// Whether this is a backup that must not keep `later` waiting. A backup that a user requested
    /// keeps its turn before a restore or import, which would replace the data that it is to save.
    fn gives_way_to(&self, later: &Self) -> bool {
        self.is_backup()
            && match later.kind {
                OperationKind::Move { .. } | OperationKind::Recover { .. } => true,
                OperationKind::Restore { .. } | OperationKind::Import { .. } => self.automatic,
                _ => false,
            }
    }
}

/// Counts the operations that are running or about to start.
#[derive(Default)]
struct OperationLoad {
    total: usize,
    by_node: BTreeMap<Option<NodeId>, usize>,
}

impl OperationLoad {
    fn add(&mut self, nodes: &BTreeSet<Option<NodeId>>) {
        self.total += 1;
        for node in nodes {
            *self.by_node.entry(*node).or_default() += 1;
        }
    }

    fn has_room(&self, operation: &OperationRecord, nodes: &BTreeSet<Option<NodeId>>) -> bool {
        let divisor = if operation.automatic { 2 } else { 1 };
        let mut counts = nodes.iter().filter_map(|it| self.by_node.get(it));
        self.total < RUNNING_MAX / divisor
            && counts.all(|count| *count < RUNNING_PER_NODE_MAX / divisor)
    }
}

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
    /// order, except that a queued backup can be overtaken. Automatic operations leave half of the
    /// capacity to users. Backups can all hang on one bucket, so they take none from other kinds.
    pub fn startable_operations(&self) -> Vec<Id> {
        let is_running = |it: &&OperationRecord| it.state == OperationState::Running;
        let (running, queued): (Vec<_>, Vec<_>) = self.active_operations().partition(is_running);
        let (mut all, mut without_backups) = <(OperationLoad, OperationLoad)>::default();
        let mut startable = Vec::new();
        for operation in running.into_iter().chain(queued) {
            let nodes = self.operation_nodes(operation);
            if !is_running(&operation) {
                let load = if operation.is_backup() {
                    &all
                } else {
                    &without_backups
                };
                let is_ahead = |other: &OperationRecord| {
                    is_running(&other)
                        || other.id < operation.id
                            && (!other.gives_way_to(operation) || startable.contains(&other.id))
                };
                if !load.has_room(operation, &nodes)
                    || self.operations_sharing_data(operation).any(is_ahead)
                    || self.awaits_cluster_refresh(operation)
                {
                    continue;
                }
                startable.push(operation.id);
            }
            all.add(&nodes);
            if !operation.is_backup() {
                without_backups.add(&nodes);
            }
        }
        startable
    }

    /// A queued operation for which `backup` must stop if it makes no progress.
    pub fn operation_blocked_by<'a>(
        &'a self,
        backup: &'a OperationRecord,
    ) -> Option<&'a OperationRecord> {
        self.operations_sharing_data(backup)
            .find(|it| backup.gives_way_to(it))
    }

    /// The active operations on any subject of `operation`, including itself.
    fn operations_sharing_data<'a>(
        &'a self,
        operation: &'a OperationRecord,
    ) -> impl Iterator<Item = &'a OperationRecord> {
        let subjects = operation.subjects.iter();
        subjects.flat_map(|it| self.operations_on(it))
    }

    /// Operations that have no node yet share the limit of `None`.
    fn operation_nodes(&self, operation: &OperationRecord) -> BTreeSet<Option<NodeId>> {
        let source = operation.subjects.first().and_then(|it| self.data_node(it));
        let target = operation.kind.target_node();
        BTreeSet::from([source.or(target), target.or(source)])
    }
}
