//! Moves replicas from borrowed machines to the cluster's own nodes, so that the machines become
//! idle. One replica moves at a time, and its replacement starts first.

use prism_state::{InstanceRecord, NodeAffinity};
use prism_types::{InstanceRole, Millis, TimeMs};

use super::capacity::PlacementNeed;
use super::{InstanceSurvey, PENDING_WAIT, ReplicaSlot, WorkloadReconciler};

/// Time between attempts. A refused attempt leaves no record, so the clock spaces them.
const ATTEMPT_INTERVAL: Millis = Millis(30_000);
/// After a successful move, the next may start at once for this long. It covers a default drain.
const FOLLOW_UP: Millis = Millis(45_000);

fn is_pinned(instance: &InstanceRecord) -> bool {
    matches!(instance.affinity, Some(NodeAffinity::Required(_)))
}

impl<'a> WorkloadReconciler<'a> {
    fn is_borrowed(&self, instance: &InstanceRecord) -> bool {
        self.node_of(instance)
            .is_some_and(|node| node.record().pool.is_some())
    }

    /// If `instance` and the slot's current one are the two ends of a move, assigns both.
    pub(super) fn pairs_with_move_home(
        &self,
        slot: &mut ReplicaSlot<'a>,
        instance: &'a InstanceRecord,
    ) -> bool {
        let Some(other) = slot.current.filter(|_| slot.outgoing.is_none()) else {
            return false;
        };
        let (old, new) = match self.is_borrowed(other) {
            true => (other, instance),
            false => (instance, other),
        };
        let is_move =
            self.is_borrowed(old) && old.is_ready() && is_pinned(new) && !self.is_borrowed(new);
        if is_move {
            (slot.outgoing, slot.current) = (Some(old), Some(new));
        }
        is_move
    }

    pub(super) fn move_home(&mut self, survey: &InstanceSurvey<'_>) {
        if !self.spec.uses_pools() || self.strategy.stops_first(self.spec) {
            return;
        }
        let borrowed = survey.open_slots().filter_map(|slot| {
            let current = slot.current.filter(|it| self.is_borrowed(it))?;
            Some((self.node_of(current)?, slot))
        });
        // Empty the least used machine first.
        let least_used =
            borrowed.min_by_key(|(node, _)| (node.instances().len(), node.record().no));
        let Some((_, slot)) = least_used else {
            return;
        };
        // Poll, because capacity that other work releases triggers no pass for this workload.
        let elapsed = self.now.0 % ATTEMPT_INTERVAL.0;
        self.wait_until(TimeMs(self.now.0 - elapsed).after(ATTEMPT_INTERVAL));
        let has_just_moved = |slot: &ReplicaSlot<'_>| {
            slot.current.is_some_and(is_pinned)
                && slot
                    .stable_since
                    .is_some_and(|at| at.after(FOLLOW_UP) > self.now)
        };
        let is_due = elapsed < PENDING_WAIT.0 || survey.open_slots().any(has_just_moved);
        let is_settled = |slot: &ReplicaSlot<'_>| slot.active <= 1 && slot.stable_since.is_some();
        if is_due
            && self.result.commands.is_empty()
            && !self.workload.rollout.is_active()
            && survey.open_slots().all(is_settled)
            && self.may_start(survey, slot)
            && let Some(home) = PlacementNeed::new(self.state, self.spec).own_node()
        {
            self.create(
                slot.number,
                InstanceRole::Replica,
                Some(NodeAffinity::Required(home)),
            );
        }
    }
}
