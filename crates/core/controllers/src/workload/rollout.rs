//! Replaces ready instances within `max_surge` and `max_unavailable`, for a new revision or a
//! draining node.

use prism_state::InstanceRecord;
use prism_types::{InstanceState, WorkloadReason};

use super::capacity::{PlacementNeed, is_contested};
use super::{InstanceSurvey, PENDING_WAIT, ReplicaSlot, VolumeOverlap, WorkloadReconciler};

/// A slot and its outgoing instance.
pub(super) type Replacement<'s> = (&'s ReplicaSlot<'s>, &'s InstanceRecord);

impl WorkloadReconciler<'_> {
    pub(super) fn replace_outgoing(&mut self, survey: &InstanceSurvey<'_>) {
        let may_update = self.may_update();
        if !survey.volume_users.is_empty() {
            if may_update {
                self.stop_volume_users(survey, None);
            }
            return;
        }
        let (stop_first, start_first): (Vec<Replacement<'_>>, Vec<Replacement<'_>>) = survey
            .outgoing()
            .filter(|(slot, old)| slot.current.is_none() && (may_update || !self.is_outdated(old)))
            .partition(|(_, old)| self.strategy.stops_first(&old.spec));
        self.stop_within_limit(survey, &stop_first);
        let in_progress = survey
            .open_slots()
            .filter(|slot| slot.active > 1 || slot.current.and(slot.outgoing).is_some())
            .count();
        let mut surge =
            (self.workload.policy.update.max_surge as usize).saturating_sub(in_progress);
        for (slot, _) in start_first {
            if surge > 0 && slot.active == 1 && self.may_start(survey, slot) {
                self.create_replica(survey, slot);
                surge -= 1;
            }
        }
        // The instance survey is stale once this pass has issued a command.
        if may_update && self.result.commands.is_empty() && !survey.is_any_stopping {
            self.free_capacity(survey);
        }
    }

    fn stop_within_limit(&mut self, survey: &InstanceSurvey<'_>, candidates: &[Replacement<'_>]) {
        let limit = self.strategy.stop_limit(VolumeOverlap::None);
        if limit == 0 && !candidates.is_empty() {
            return self.report_limit(1, limit);
        }
        let need = PlacementNeed::new(self.state, self.spec);
        let chosen: Vec<&InstanceRecord> = candidates
            .iter()
            .filter(|(slot, old)| self.replacement_fits(&need, slot, old))
            .take(limit.saturating_sub(survey.unavailable()))
            .map(|(_, old)| *old)
            .collect();
        self.stop_after_fetch(survey, &chosen);
    }

    /// Stops the old instances whose volumes the new revision needs, in every slot or in
    /// `hook_slot`. Stops either all of them or none.
    pub(super) fn stop_volume_users(
        &mut self,
        survey: &InstanceSurvey<'_>,
        hook_slot: Option<u32>,
    ) {
        // One volume user is on a disconnected node. Stopping the others now would only lengthen the outage.
        if let Some(node) = survey
            .volume_users
            .iter()
            .find(|i| i.disconnected)
            .and_then(|i| i.node)
        {
            return self.report_blocker(self.waiting_for_node(node));
        }
        let users: Vec<Replacement<'_>> = survey
            .outgoing()
            .filter(|(_, old)| self.is_outdated(old) && !old.state.is_final())
            .filter(|(slot, old)| match self.strategy.overlap(&old.spec) {
                VolumeOverlap::None => false,
                VolumeOverlap::SameSlot => hook_slot == Some(slot.number),
                VolumeOverlap::AllSlots => true,
            })
            .collect();
        let overlap = if survey.volume_users.is_empty() {
            VolumeOverlap::SameSlot
        } else {
            VolumeOverlap::AllSlots
        };
        let limit = self.strategy.stop_limit(overlap);
        let ready = users.iter().filter(|(_, old)| old.is_ready()).count();
        let unavailable = survey.unavailable() + ready;
        if ready > 0 && unavailable > limit {
            return self.report_limit(unavailable, limit);
        }
        let need = PlacementNeed::new(self.state, self.spec);
        if users
            .iter()
            .all(|(slot, old)| !old.is_ready() || self.replacement_fits(&need, slot, old))
        {
            let old_instances: Vec<&InstanceRecord> = users.iter().map(|(_, old)| *old).collect();
            self.stop_after_fetch(survey, &old_instances);
        }
    }

    /// Stops an old instance if only its resources keep its replacement from being scheduled.
    fn free_capacity(&mut self, survey: &InstanceSurvey<'_>) {
        let need = PlacementNeed::new(self.state, self.spec);
        let limit = self.strategy.no_surge_limit(survey.open_slots().count());
        let unavailable = survey.unavailable();
        for (slot, old) in survey.outgoing() {
            let Some(new) = slot
                .current
                .filter(|new| new.state == InstanceState::Pending)
            else {
                continue;
            };
            if !self.is_outdated(old) || !self.wait_until(new.created.after(PENDING_WAIT)) {
                continue;
            }
            self.check_again();
            if need.fits_now(slot.node)
                || need.can_borrow(None, self.now)
                || !self.replacement_fits(&need, slot, old)
            {
                continue;
            }
            let detail = if unavailable >= limit {
                format!(
                    "add capacity, or set update.max_unavailable to {} to stop an old instance first",
                    unavailable + 1
                )
            } else if is_contested(self.state, old) {
                "other pending work would take the capacity of a stopped instance".to_owned()
            } else {
                return self.stop_after_fetch(survey, &[old]);
            };
            let message = format!("no capacity or quota for one more instance; {detail}");
            return self.report_blocker(self.failure(WorkloadReason::NoCapacity, message, None));
        }
    }

    fn stop_after_fetch(&mut self, survey: &InstanceSurvey<'_>, old_instances: &[&InstanceRecord]) {
        if self.prefetch(survey, old_instances) {
            for old in old_instances {
                self.retire_as_replaced(old);
            }
        }
    }

    /// Whether a new instance could be scheduled once `old` has stopped. If not, records the reason
    /// as the rollout's blocker.
    fn replacement_fits(
        &mut self,
        need: &PlacementNeed<'_>,
        slot: &ReplicaSlot<'_>,
        old: &InstanceRecord,
    ) -> bool {
        let fits = need.fits_without(slot.node, old)
            || (self.is_draining(old) && need.can_borrow(Some(old), self.now));
        if !fits && self.blocker.is_none() {
            let blocker = self.unavailable_node(slot).unwrap_or_else(|| {
                let message = format!("the new instance of slot {} would fit no eligible node or exceed the quota, even with the old one stopped", slot.number);
                self.failure(WorkloadReason::NoCapacity, message, None)
            });
            self.report_blocker(blocker);
        }
        fits
    }

    fn report_limit(&mut self, needed: usize, limit: usize) {
        let message = format!(
            "old instances must stop first, which would leave {needed} unavailable, but the limit is {limit}; raise update.max_unavailable"
        );
        self.report_blocker(self.failure(WorkloadReason::NoCapacity, message, None));
    }
}
