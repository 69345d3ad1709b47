//! The workload controller keeps one instance in each slot. A visit first repairs every slot, and
//! advances a rollout only if nothing needed repair.

mod capacity;
mod rollout;
mod slot;

use prism_spec::InstanceSpec;
use prism_state::{Command, InstanceRecord, Parent, State, WorkloadRecord};
use prism_types::{Reason, TimeMs, WorkloadId};

use crate::{MAX_COMMANDS, Reconciled};
use slot::ReplicaSlot;

/// The inputs and decisions of one visit.
struct WorkloadVisit<'a> {
    state: &'a State,
    workload: &'a WorkloadRecord,
    /// The spec of the current revision.
    spec: &'a InstanceSpec,
    now: TimeMs,
    result: Reconciled,
}

pub(crate) fn reconcile(state: &State, id: WorkloadId, now: TimeMs) -> Option<Reconciled> {
    let mut visit = WorkloadVisit {
        state,
        workload: state.workload(id)?,
        spec: state.workload_spec(id)?.as_ref(),
        now,
        result: Reconciled::default(),
    };
    if visit.workload.deleting {
        visit.remove();
    } else {
        visit.converge();
    }
    Some(visit.result)
}

impl WorkloadVisit<'_> {
    fn remove(&mut self) {
        let (state, id) = (self.state, self.workload.id);
        for instance in state.instances_of(id).filter(|i| !i.is_deleted()) {
            self.delete(instance, "its workload was deleted");
        }
        if self.result.commands.is_empty() && state.instances_of(id).all(|i| i.state.is_final()) {
            self.push(Command::RemoveWorkload { id });
        }
    }

    fn converge(&mut self) {
        let state = self.state;
        let mut slots: Vec<_> = (0..self.workload.replicas).map(ReplicaSlot::new).collect();
        let mut is_any_stopping = false;
        for instance in state.instances_of(self.workload.id) {
            let Parent::Workload { slot, .. } = instance.parent else {
                continue;
            };
            is_any_stopping |= instance.is_deleted() && !instance.state.is_final();
            match slots.get_mut(slot as usize) {
                Some(slot) => self.classify(slot, instance),
                None if instance.is_deleted() => {}
                None => self.delete(instance, "its workload was scaled down"),
            }
        }
        // Deletions come first, so that a rejected creation cannot block them.
        for slot in &slots {
            self.retire_outgoing(slot);
        }
        for slot in &slots {
            if slot.current.is_none() && slot.outgoing.is_none() && !slot.blocked {
                self.create(slot);
            }
        }
        if self.result.commands.is_empty() && !is_any_stopping {
            self.advance_rollout(&slots);
        }
    }

    /// Whether `time` has been reached. If not, requests a visit at that time.
    fn wait_until(&mut self, time: TimeMs) -> bool {
        if time > self.now {
            self.result.wake_at = Some(self.result.wake_at.map_or(time, |set| set.min(time)));
        }
        time <= self.now
    }

    fn create(&mut self, slot: &ReplicaSlot<'_>) {
        self.push(Command::CreateInstance {
            workload: self.workload.id,
            slot: slot.number,
        });
    }

    fn delete(&mut self, instance: &InstanceRecord, message: &str) {
        self.push(Command::DeleteInstance {
            id: instance.id,
            reason: Some(Reason::Cancelled),
            message: message.to_owned(),
        });
    }

    fn push(&mut self, command: Command) {
        if self.result.commands.len() < MAX_COMMANDS {
            self.result.commands.push(command);
        }
    }
}
