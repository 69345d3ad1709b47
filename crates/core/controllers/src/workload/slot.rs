//! Determines the role of each instance in its slot, and deletes the instances without one.

use prism_state::{InstanceRecord, Parent};
use prism_types::Millis;

use super::WorkloadVisit;

/// How long a replacement must have run before the previous instance is deleted.
const MIN_RUN: Millis = Millis(1_000);

/// Minimum age at which an evicted instance is replaced. It limits the churn on a node that loses
/// every instance at once.
const MIN_EVICTED_AGE: Millis = Millis(5_000);

pub(super) struct ReplicaSlot<'a> {
    pub(super) number: u32,
    /// The instance of the current revision that should fill the slot.
    pub(super) current: Option<&'a InstanceRecord>,
    /// A ready instance with an old revision or on a draining node.
    pub(super) outgoing: Option<&'a InstanceRecord>,
    /// Whether a new instance must wait for an exclusive one to stop.
    pub(super) blocked: bool,
}

impl ReplicaSlot<'_> {
    pub(super) fn new(number: u32) -> Self {
        Self {
            number,
            current: None,
            outgoing: None,
            blocked: false,
        }
    }
}

impl WorkloadVisit<'_> {
    pub(super) fn classify<'a>(
        &mut self,
        slot: &mut ReplicaSlot<'a>,
        instance: &'a InstanceRecord,
    ) {
        slot.blocked |= !instance.state.is_final() && self.must_stop_first(instance);
        if instance.is_deleted() {
            return;
        }
        let role = if self.is_outdated(instance) || self.is_draining(instance) {
            if !instance.is_ready() {
                return self.delete_replaced(instance);
            }
            &mut slot.outgoing
        } else if instance.is_evicted() && self.wait_until(instance.created.after(MIN_EVICTED_AGE))
        {
            return self.delete_replaced(instance);
        } else {
            &mut slot.current
        };
        // A cancelled drain or a quick series of revisions leaves two candidates.
        let rank = |i: &InstanceRecord| (!i.is_ready(), i.state.is_final(), i.created, i.id);
        match *role {
            Some(other) if rank(other) < rank(instance) => self.delete_replaced(instance),
            Some(other) => {
                self.delete_replaced(other);
                *role = Some(instance);
            }
            None => *role = Some(instance),
        }
    }

    pub(super) fn retire_outgoing(&mut self, slot: &ReplicaSlot<'_>) {
        if let (Some(old), Some(new)) = (slot.outgoing, slot.current)
            && self.wait_until_stable(new)
        {
            self.delete_replaced(old);
        }
    }

    /// Whether the instance is ready and has run for [`MIN_RUN`].
    pub(super) fn wait_until_stable(&mut self, instance: &InstanceRecord) -> bool {
        let started = instance.started.unwrap_or(instance.created);
        instance.is_ready() && self.wait_until(started.after(MIN_RUN))
    }

    pub(super) fn delete_replaced(&mut self, instance: &InstanceRecord) {
        let message = if self.is_outdated(instance) {
            format!("replaced by revision {}", self.workload.revision)
        } else if self.is_draining(instance) {
            "its node is draining".to_owned()
        } else {
            "replaced by another instance".to_owned()
        };
        self.delete(instance, &message);
    }

    pub(super) fn must_stop_first(&self, instance: &InstanceRecord) -> bool {
        instance.spec.is_exclusive() || self.spec.is_exclusive()
    }

    pub(super) fn is_outdated(&self, instance: &InstanceRecord) -> bool {
        let current = self.workload.revision;
        matches!(instance.parent, Parent::Workload { revision, .. } if revision != current)
    }

    fn is_draining(&self, instance: &InstanceRecord) -> bool {
        let node = instance.node.and_then(|id| self.state.node(id));
        !instance.state.is_final() && node.is_some_and(|node| node.record().drain.is_some())
    }
}
