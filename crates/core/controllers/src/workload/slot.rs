//! Reconciles one slot (numbered replica position) of a workload: classifies its instances as
//! current or outgoing, retires the surplus, and starts an instance if the slot is empty.

use prism_state::{InstanceRecord, Node, NodeAffinity};
use prism_types::{
    DesiredState, Health, InstanceRole, InstanceState, Millis, NodeId, NodeState, TimeMs,
};

use super::capacity::PlacementNeed;
use super::{InstanceSurvey, PENDING_WAIT, WorkloadReconciler, bound_node, was_interrupted};

/// Minimum age at which an evicted instance is replaced. It limits the churn on a node that loses
/// every instance at once.
pub(super) const MIN_EVICTED_AGE: Millis = Millis(5_000);

#[derive(Default)]
pub(super) struct ReplicaSlot<'a> {
    pub(super) number: u32,
    /// The only node that the slot may use, because of `per_node`, `colocate` or its data.
    pub(super) node: Option<NodeId>,
    /// Whether this `per_node` slot is left as it is, because its node accepts no new instance.
    pub(super) is_frozen: bool,
    /// The instance of the target revision that should fill the slot.
    pub(super) current: Option<&'a InstanceRecord>,
    /// When `current` had been ready for `min_healthy`, or had finished successfully.
    pub(super) stable_since: Option<TimeMs>,
    /// An instance with another revision or on a draining node.
    pub(super) outgoing: Option<&'a InstanceRecord>,
    /// The latest evicted replica of the stable revision, kept until it has been recreated.
    pub(super) lost: Option<&'a InstanceRecord>,
    /// Instances on offline nodes. They are not retired until a replacement is stable.
    pub(super) disconnected: Vec<&'a InstanceRecord>,
    /// The number of unfinished replicas that are not disconnected, including stopping ones.
    pub(super) active: usize,
    /// Whether an unfinished instance uses volumes that a new one would use.
    pub(super) is_volume_in_use: bool,
    /// The node of the latest scheduled replica.
    pub(super) last_node: Option<NodeId>,
}

impl ReplicaSlot<'_> {
    pub(super) fn new(number: u32, node: Option<NodeId>) -> Self {
        Self {
            number,
            node,
            ..Self::default()
        }
    }

    pub(super) fn is_available(&self) -> bool {
        self.stable_since.is_some() || self.outgoing.is_some_and(|old| old.is_ready())
    }
}

impl<'a> WorkloadReconciler<'a> {
    pub(super) fn classify(&mut self, slot: &mut ReplicaSlot<'a>, instance: &'a InstanceRecord) {
        if instance.disconnected && !instance.state.is_final() {
            return slot.disconnected.push(instance);
        }
        if self.is_lost(instance) && self.may_recreate(slot, instance) {
            if let Some(earlier) = slot.lost.replace(instance) {
                self.delete(earlier, "replaced by another instance");
            }
            return;
        }
        let role = if self.is_outdated(instance) {
            // An old instance may recover, so it stays while nothing can replace it.
            if !instance.is_ready() && (self.may_update() || was_interrupted(instance)) {
                return self.retire_as_replaced(instance);
            }
            &mut slot.outgoing
        } else if self.may_leave_node(slot, instance) && self.is_draining(instance) {
            if !instance.is_ready() {
                return self.retire_as_replaced(instance);
            }
            &mut slot.outgoing
        } else if self.needs_replacement(slot, instance) {
            return self.delete(instance, "replaced by another instance");
        } else if self.pairs_with_move_home(slot, instance) {
            return;
        } else {
            &mut slot.current
        };
        // A cancelled drain, a returning node or a quick series of revisions leaves two candidates.
        let rank = |i: &InstanceRecord| {
            (
                !i.is_ready(),
                was_interrupted(i),
                i.state.is_final(),
                i.ready_since,
                i.id,
            )
        };
        match *role {
            Some(other) if rank(other) < rank(instance) => self.retire_as_replaced(instance),
            Some(other) => {
                self.retire_as_replaced(other);
                *role = Some(instance);
            }
            None => *role = Some(instance),
        }
    }

    /// Whether an instance of the target revision was lost, or waits for the wrong node.
    fn needs_replacement(&mut self, slot: &ReplicaSlot<'_>, instance: &InstanceRecord) -> bool {
        if instance.desired == DesiredState::Running && instance.is_evicted() {
            return self.wait_until(instance.created.after(MIN_EVICTED_AGE));
        }
        let node = bound_node(instance);
        // Poll, because the node of a `colocate` group can change without a change to this workload.
        if instance.state == InstanceState::Pending && self.workload.colocation_group().is_some() {
            self.check_again();
        }
        if instance.state != InstanceState::Pending || node == slot.node {
            return false;
        }
        if slot.node.is_none() && self.state.is_held_replica(instance) {
            return false;
        }
        // Any other restarted instance waits for its previous node only while that node has capacity.
        self.check_again();
        // The scheduler may refuse a node for its load, and a pool has other nodes to offer.
        let is_misplaced = slot.node.is_some()
            || self.spec.uses_pools()
            || !PlacementNeed::new(self.state, self.spec).has_node(node);
        is_misplaced && self.wait_until(instance.created.after(PENDING_WAIT))
    }

    /// When the instance became stable. Schedules another pass if that time is in the future.
    pub(super) fn stable_since(&mut self, instance: &InstanceRecord) -> Option<TimeMs> {
        if instance.has_succeeded() {
            return instance.finished;
        }
        if self.workload.policy.one_shot {
            return None;
        }
        // The reports of a node that misses its heartbeats may be out of date.
        let is_reporting = self.node_of(instance)?.record().state == NodeState::Healthy;
        let time = instance.ready_since?.after(self.min_healthy(instance));
        (is_reporting && instance.is_ready() && self.wait_until(time)).then_some(time)
    }

    /// How long the instance must stay ready to count as stable. Longer on an older worker, which
    /// reports readiness without waiting for ports to open.
    fn min_healthy(&self, instance: &InstanceRecord) -> Millis {
        let configured = self.workload.policy.update.min_healthy;
        if instance.health == Health::Unchecked
            && self.state.is_on_older_worker(instance)
            && let Some(check) = self.state.port_check(instance)
            && check.strict
        {
            return configured.max(check.brief_wait);
        }
        configured
    }

    /// Retires the old instances once their replacement is stable, or the replacement if it cannot succeed.
    pub(super) fn retire_replaced(&mut self, slot: &ReplicaSlot<'_>) {
        let Some(new) = slot.current else {
            return;
        };
        if self.is_update_paused(slot) {
            self.retire(new, "the rollout failed");
        } else if slot.stable_since.is_some() {
            for old in slot.outgoing.iter().chain(&slot.disconnected) {
                self.retire_as_replaced(old);
            }
        } else if slot.outgoing.is_some()
            && new.state.is_final()
            && self.may_update()
            && self.wait_until(new.created.after(MIN_EVICTED_AGE))
        {
            self.delete(new, "replaced by another instance");
        }
    }

    fn is_update_paused(&self, slot: &ReplicaSlot<'_>) -> bool {
        !self.may_update()
            && !self.workload.rollout.resumes
            && slot
                .outgoing
                .is_some_and(|old| old.is_ready() && self.is_outdated(old))
    }

    /// Starts an instance in a slot that has none running.
    pub(super) fn fill(&mut self, survey: &InstanceSurvey<'_>, slot: &ReplicaSlot<'_>) {
        if slot.outgoing.is_some() || !self.may_start(survey, slot) {
            return;
        }
        match slot.current {
            None => self.create_replica(survey, slot),
            Some(stopped)
                if stopped.desired == DesiredState::Stopped && stopped.state.is_final() =>
            {
                let can_resume = match slot.node {
                    Some(node) => stopped.node == Some(node),
                    None if self.state.is_held_replica(stopped) => true,
                    None => self.node_of(stopped).is_some_and(Node::is_schedulable),
                };
                if can_resume && stopped.is_kept() {
                    self.set_desired(stopped, DesiredState::Running);
                } else {
                    self.delete(stopped, "replaced by another instance");
                }
            }
            Some(_) => {}
        }
    }

    /// Whether a replica may start in this slot. Every start is checked here, which prevents two
    /// revisions from using the same volume.
    pub(super) fn may_start(&self, survey: &InstanceSurvey<'_>, slot: &ReplicaSlot<'_>) -> bool {
        let is_held = |it: &&InstanceRecord| self.state.is_held_offline(it);
        self.workload.rollout.hook_done
            && !self.workload.rollout.awaits_dependencies
            && survey.volume_users.is_empty()
            && !slot.is_volume_in_use
            && !self.awaits_lost_data(slot.number)
            && (slot.active == 0 || !self.strategy.stops_first(self.spec))
            && slot.disconnected.iter().all(|i| i.node != slot.node)
            && !slot.disconnected.iter().any(is_held)
    }

    pub(super) fn create_replica(&mut self, survey: &InstanceSurvey<'_>, slot: &ReplicaSlot<'_>) {
        let fetched = slot
            .last_node
            .filter(|node| survey.prefetches.contains_key(node));
        let affinity = slot
            .node
            .map(NodeAffinity::Required)
            .or(fetched.map(NodeAffinity::Preferred));
        self.create(slot.number, InstanceRole::Replica, affinity);
    }

    pub(super) fn retire_as_replaced(&mut self, instance: &InstanceRecord) {
        if self.state.is_migrating(instance) {
            return;
        }
        if self.is_outdated(instance) {
            self.retire(
                instance,
                &format!("replaced by revision {}", self.workload.revision),
            );
        } else if self.is_draining(instance) {
            self.delete(instance, "its node is draining");
        } else {
            self.delete(instance, "replaced by another instance");
        }
    }

    /// Whether the instance may move to another node: its slot is not pinned, or its `colocate` group has moved.
    fn may_leave_node(&self, slot: &ReplicaSlot<'_>, instance: &InstanceRecord) -> bool {
        slot.node.is_none()
            || (self.workload.colocation_group().is_some() && slot.node != bound_node(instance))
    }

    pub(super) fn is_draining(&self, instance: &InstanceRecord) -> bool {
        !instance.state.is_final()
            && self
                .node_of(instance)
                .is_some_and(|node| node.record().drain.is_some())
    }
}
