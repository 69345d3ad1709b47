//! Replaces ready instances one slot at a time, for a new revision or a draining node.

use prism_state::InstanceRecord;
use prism_types::{InstanceState, Millis};

use super::{ReplicaSlot, WorkloadVisit, capacity};

/// How long a new instance stays pending before an old one makes way for it. Also the interval
/// between checks, because other work releases capacity without changing the workload.
const PENDING_WAIT: Millis = Millis(2_000);

impl WorkloadVisit<'_> {
    pub(super) fn advance_rollout(&mut self, slots: &[ReplicaSlot<'_>]) {
        if slots.iter().all(|slot| slot.outgoing.is_none()) {
            return;
        }
        let unstable: Vec<&InstanceRecord> = slots
            .iter()
            .filter_map(|slot| slot.current)
            .filter(|instance| !self.wait_until_stable(instance))
            .collect();
        let replacing = slots
            .iter()
            .find_map(|slot| slot.current.and(slot.outgoing));
        let outgoing = || slots.iter().filter_map(|slot| Some((slot, slot.outgoing?)));
        // An unstable instance may mean that the revision is broken. That is no reason to delay a
        // move within that revision, unless the move takes a second slot out of service.
        let is_any_starting = unstable.iter().any(|i| !i.state.is_final());
        let may_replace = |old: &InstanceRecord| {
            if self.is_outdated(old) {
                unstable.is_empty()
            } else {
                !(is_any_starting && self.must_stop_first(old))
            }
        };
        let next = outgoing().find(|(_, old)| may_replace(old));
        match (replacing, next) {
            (Some(old), _) => self.free_capacity(&unstable, vec![old]),
            (None, Some((_, old))) if self.must_stop_first(old) => self.delete_replaced(old),
            (None, Some((slot, _))) => self.create(slot),
            // With more replicas than capacity, the pending instance is in another slot.
            (None, None) => self.free_capacity(&unstable, outgoing().map(|(_, old)| old).collect()),
        }
    }

    /// Deletes one of `candidates` if only its resources keep the new revision from being placed.
    fn free_capacity(
        &mut self,
        unstable: &[&InstanceRecord],
        mut candidates: Vec<&InstanceRecord>,
    ) {
        candidates.retain(|old| self.is_outdated(old));
        if candidates.is_empty() || unstable.iter().any(|i| i.state != InstanceState::Pending) {
            return;
        }
        let Some(pending) = unstable.iter().min_by_key(|i| i.created) else {
            return;
        };
        if !self.wait_until(pending.created.after(PENDING_WAIT)) {
            return;
        }
        match capacity::find_blocker(self.state, pending, &candidates) {
            Some(old) => self.delete_replaced(old),
            None => {
                self.wait_until(self.now.after(PENDING_WAIT));
            }
        }
    }
}
