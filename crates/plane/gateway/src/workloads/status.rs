//! Derives a workload's summary state from its instances.

use std::collections::BTreeSet;

use prism_api::{ReplicaState, WorkloadState};
use prism_state::{InstanceRecord, Parent, State, WorkloadRecord};
use prism_types::{Health, InstanceState, WorkloadId};

/// An instance with its position in the workload.
pub(super) struct SlotInstance<'a> {
    pub slot: u32,
    pub revision: u64,
    pub record: &'a InstanceRecord,
}

impl SlotInstance<'_> {
    pub(super) fn state(&self) -> ReplicaState {
        match self.record.state {
            InstanceState::Pending => ReplicaState::Pending,
            InstanceState::Starting if self.record.next_restart.is_some() => {
                ReplicaState::Restarting
            }
            InstanceState::Starting => ReplicaState::Starting,
            InstanceState::Running => ReplicaState::Running,
            InstanceState::Stopping => ReplicaState::Stopping,
            InstanceState::Stopped => ReplicaState::Stopped,
            InstanceState::Failed => ReplicaState::Failed,
        }
    }

    /// Whether the instance has exited under its restart policy, so that it is not replaced.
    fn has_ended(&self) -> bool {
        let record = self.record;
        record.state.is_final() && !record.is_deleted() && !record.is_evicted()
    }

    fn is_failing(&self) -> bool {
        let record = self.record;
        match self.state() {
            ReplicaState::Restarting | ReplicaState::Failed => true,
            ReplicaState::Running => {
                record.health == Health::Unhealthy || record.restarts > 0 && !record.is_ready()
            }
            _ => false,
        }
    }
}

/// All instances of a workload, including replaced ones, by slot and then oldest first.
pub(super) fn slot_instances(state: &State, id: WorkloadId) -> Vec<SlotInstance<'_>> {
    let mut all: Vec<_> = state
        .instances_of(id)
        .filter_map(|record| match record.parent {
            Parent::Workload { slot, revision, .. } => Some(SlotInstance {
                slot,
                revision,
                record,
            }),
            Parent::Sandbox => None,
        })
        .collect();
    all.sort_by_key(|i| (i.slot, i.revision, !i.record.is_deleted(), i.record.created));
    all
}

/// The state of a workload as a whole.
pub(super) struct WorkloadSummary<'a> {
    pub state: WorkloadState,
    pub ready: u32,
    pub up_to_date: u32,
    /// The instance that makes the workload degraded or failed.
    pub failing: Option<&'a InstanceRecord>,
    /// Without replaced instances that have stopped.
    pub instances: Vec<SlotInstance<'a>>,
}

pub(super) fn summarize<'a>(state: &'a State, workload: &WorkloadRecord) -> WorkloadSummary<'a> {
    let mut instances = slot_instances(state, workload.id);
    instances.retain(|i| !(i.record.is_deleted() && i.record.state.is_final()));
    let wanted = || {
        instances
            .iter()
            .filter(|i| i.slot < workload.replicas && !i.record.is_deleted())
    };
    let current = || wanted().filter(|i| i.revision == workload.revision);
    let ready = count_slots(wanted().filter(|i| i.record.is_ready()));
    let up_to_date = count_slots(current().filter(|i| i.record.is_ready()));
    let ended = count_slots(current().filter(|i| i.has_ended()));
    let failing = current().find(|i| i.is_failing()).map(|i| i.record);
    let is_over = ended == workload.replicas && instances.iter().all(|i| i.record.state.is_final());
    let state = if workload.deleting {
        WorkloadState::Deleting
    } else if is_over {
        failing.map_or(WorkloadState::Stopped, |_| WorkloadState::Failed)
    } else if failing.is_some() {
        WorkloadState::Degraded
    } else if current().any(|i| i.state() == ReplicaState::Pending) {
        WorkloadState::Pending
    } else if instances.len() > count_slots(current()) as usize {
        WorkloadState::Updating
    } else if up_to_date + ended == workload.replicas {
        WorkloadState::Running
    } else {
        WorkloadState::Starting
    };
    WorkloadSummary {
        state,
        ready,
        up_to_date,
        failing,
        instances,
    }
}

fn count_slots<'a, 'b: 'a>(instances: impl Iterator<Item = &'a SlotInstance<'b>>) -> u32 {
    let slots: BTreeSet<u32> = instances.map(|i| i.slot).collect();
    u32::try_from(slots.len()).unwrap_or(u32::MAX)
}
