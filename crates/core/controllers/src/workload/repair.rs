//! Replaces lost replicas of the stable revision while the target revision cannot start.

use prism_state::{Command, InstanceRecord, WorkloadCommand};
use prism_types::{DesiredState, RolloutPhase};

use super::slot::MIN_EVICTED_AGE;
use super::{InstanceSurvey, ReplicaSlot, VolumeOverlap, WorkloadReconciler, revision_of};

impl WorkloadReconciler<'_> {
    pub(super) fn repair_stable(&mut self, survey: &InstanceSurvey<'_>) {
        if !self.is_preparing() {
            return;
        }
        for slot in survey.open_slots() {
            if self.workload.stable_revision == Some(self.workload.revision) {
                self.fill(survey, slot);
            } else {
                self.recreate_lost(slot);
            }
        }
    }

    fn recreate_lost(&mut self, slot: &ReplicaSlot<'_>) {
        if slot.current.or(slot.outgoing).is_some() {
            if let Some(lost) = slot.lost {
                self.delete(lost, "replaced by another instance");
            }
            return;
        }
        let source = match slot.lost {
            Some(lost) => self
                .wait_until(lost.created.after(MIN_EVICTED_AGE))
                .then_some(lost),
            None => slot
                .disconnected
                .iter()
                .copied()
                .filter(|i| !self.state.is_held_offline(i))
                .find(|i| i.node != slot.node && self.may_recreate(slot, i)),
        };
        if let Some(source) = source.filter(|_| slot.active == 0) {
            self.push(Command::Workload(WorkloadCommand::RecreateReplica {
                id: source.id,
            }));
        }
    }

    /// Whether the instance ended because of its node, rather than its program or a user's stop.
    pub(super) fn is_lost(&self, instance: &InstanceRecord) -> bool {
        instance.is_evicted()
            && (instance.desired == DesiredState::Running
                || self
                    .node_of(instance)
                    .is_some_and(|node| node.record().drain.is_some()))
    }

    /// Replicas with data are excluded, because the hook may be migrating it.
    pub(super) fn may_recreate(&self, slot: &ReplicaSlot<'_>, instance: &InstanceRecord) -> bool {
        self.is_preparing()
            && self.is_outdated(instance)
            && self.workload.stable_revision == Some(revision_of(instance))
            && (slot.node.is_none() || self.workload.colocation_group().is_some())
            && !instance.spec.has_node_data()
            && self.strategy.overlap(&instance.spec) == VolumeOverlap::None
    }

    /// Whether the target revision still needs its download, its dependencies or a successful hook.
    fn is_preparing(&self) -> bool {
        let rollout = &self.workload.rollout;
        rollout.phase == RolloutPhase::Fetching || !rollout.hook_done || rollout.awaits_dependencies
    }
}
