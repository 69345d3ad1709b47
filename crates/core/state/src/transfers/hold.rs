//! Decides which work a transfer stops, waits for and keeps from starting.

use prism_spec::Attachments;
use prism_types::{InstanceId, InstanceRole, InstanceState, NodeId, NodeState};

use super::Transfer;
use super::users::mounted;
use crate::{DataSubject, InstanceRecord, Node, OperationKind, OperationRecord, State};

fn is_holding(operation: &OperationRecord) -> bool {
    operation
        .transfer
        .as_ref()
        .is_some_and(Transfer::is_holding)
}

impl State {
    pub(super) fn online_node(&self, id: NodeId) -> Option<&Node> {
        self.node(id)
            .filter(|it| it.record().state != NodeState::Offline)
    }

    pub(super) fn online_data_node(&self, subjects: &[DataSubject]) -> Option<&Node> {
        self.online_node(self.data_node(subjects.first()?)?)
    }

    pub(crate) fn uses_any(&self, instance: &InstanceRecord, subjects: &[DataSubject]) -> bool {
        self.data_used_by(instance)
            .iter()
            .any(|it| subjects.contains(it))
    }

    pub(super) fn is_transfer_user(
        &self,
        operation: &OperationRecord,
        instance: &InstanceRecord,
    ) -> bool {
        let moves = operation
            .transfer
            .as_ref()
            .zip(instance.workload_slot())
            .is_some_and(|(transfer, slot)| transfer.slots.contains(&slot));
        (moves && instance.role != InstanceRole::Prefetch)
            || self.uses_any(instance, &operation.subjects)
    }

    /// The operation that keeps an instance from starting.
    pub fn holding_operation(&self, instance: &InstanceRecord) -> Option<&OperationRecord> {
        self.active_operations().next()?;
        if self
            .workload_of(instance)
            .is_some_and(|it| it.colocation_group().is_some())
        {
            return self
                .active_operations()
                .find(|it| is_holding(it) && self.is_transfer_user(it, instance));
        }
        self.data_used_by(instance)
            .iter()
            .flat_map(|it| self.operations_on(it))
            .find(|it| is_holding(it))
    }

    pub(crate) fn mounts_held_volume(&self, attached: &Attachments) -> bool {
        mounted(attached)
            .iter()
            .flat_map(|it| self.operations_on(it))
            .any(is_holding)
    }

    /// Whether the instance downloads an image for a move rather than for a rollout.
    pub fn is_transfer_prefetch(&self, id: InstanceId) -> bool {
        self.active_operations()
            .filter_map(|it| it.transfer.as_ref())
            .any(|it| it.prefetches.contains(&id))
    }

    /// Whether an unfinished move has yet to take data off the node, or to remove its old copy.
    pub(crate) fn is_moving_from(&self, node: NodeId) -> bool {
        self.active_operations()
            .any(|it| self.move_source(it) == Some(node))
    }

    pub(super) fn move_source(&self, operation: &OperationRecord) -> Option<NodeId> {
        match (&operation.kind, &operation.transfer) {
            (OperationKind::Move { .. }, Some(transfer)) => transfer.source,
            (OperationKind::Move { .. }, None) => self.data_node(operation.subjects.first()?),
            _ => None,
        }
    }

    /// The instances that must exit before the data is replaced.
    pub fn active_transfer_users(&self, operation: &OperationRecord) -> Vec<&InstanceRecord> {
        let node = self.online_data_node(&operation.subjects);
        node.into_iter()
            .flat_map(|it| self.instances_on(it))
            .filter(|it| self.is_transfer_user(operation, it))
            .collect()
    }

    /// The users that are not stopping yet, and that no other user depends on.
    pub fn transfer_users_to_stop(&self, operation: &OperationRecord) -> Vec<&InstanceRecord> {
        let Some(node) = self.online_data_node(&operation.subjects) else {
            return Vec::new();
        };
        let needed = self.held_on_node(node, &|it| self.is_transfer_user(operation, it));
        let mut users = self.active_transfer_users(operation);
        users.retain(|it| {
            it.state != InstanceState::Stopping
                && self
                    .workload_of(it)
                    .is_none_or(|workload| !needed.contains(&workload.qualified_name()))
        });
        users
    }

    /// Names a user that would lose its work if it were stopped.
    pub fn uninterruptible_user(
        &self,
        kind: &OperationKind,
        subjects: &[DataSubject],
    ) -> Option<String> {
        let node = self.online_data_node(subjects)?;
        let mut jobs = node.jobs().iter().filter_map(|id| self.job(*id));
        if let Some(job) = jobs.find(|job| {
            mounted(&job.spec().attached)
                .iter()
                .any(|it| subjects.contains(it))
        }) {
            return Some(format!("job {}", job.spec().name));
        }
        let is_working = |it: &InstanceRecord| match it.is_sandbox() {
            true => !it.is_paused() && it.state != InstanceState::Stopping,
            false if matches!(kind, OperationKind::Move { .. }) => self.must_finish(it),
            // A service that cannot start on damaged data must not block its replacement.
            false => self.is_migrating(it),
        };
        let user = self
            .instances_on(node)
            .find(|it| is_working(it) && self.uses_any(it, subjects))?;
        Some(self.data_user_name(user))
    }

    pub(super) fn data_user_name(&self, instance: &InstanceRecord) -> String {
        match (self.workload_of(instance), &instance.spec.agent) {
            (Some(workload), _) => format!("workload {}", workload.name),
            (None, Some(agent)) => format!("agent {}", agent.name),
            (None, None) => format!("sandbox {}", instance.id),
        }
    }

    /// Whether the replicas that a transfer interrupted are ready again, or no longer wanted.
    pub fn have_users_resumed(&self, transfer: &Transfer) -> bool {
        transfer.interrupted.iter().all(|&(id, slot)| {
            self.workload(id).is_none_or(|it| {
                it.stopped || it.deleting || it.policy.per_node || slot >= it.replicas
            }) || self.instances_of(id).any(|it| {
                it.role == InstanceRole::Replica
                    && it.workload_slot() == Some((id, slot))
                    && (it.is_ready() || it.has_succeeded())
            })
        })
    }

    /// Whether all interrupted users keep crashing on their new node. If only some do, they may be
    /// waiting for the others.
    pub fn are_users_crashing(&self, transfer: &Transfer) -> bool {
        const RESTARTS_MAX: u32 = 3;
        let is_crashing = |&(id, slot): &crate::WorkloadSlot| {
            self.instances_of(id).any(|it| {
                it.workload_slot() == Some((id, slot))
                    && it.node == Some(transfer.target)
                    && it.restarts >= RESTARTS_MAX
                    && !it.is_deleted()
                    && !it.state.is_final()
            })
        };
        transfer.former_node().is_some()
            && !self.have_users_resumed(transfer)
            && transfer.interrupted.iter().all(is_crashing)
    }
}
