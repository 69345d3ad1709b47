//! The steps before instances are replaced: downloading the new revision and running its hook.

use std::collections::BTreeMap;

use prism_state::{InstanceRecord, NodeAffinity, RolloutStep};
use prism_types::{InstanceRole, InstanceState, Millis, NodeId, RolloutPhase};

use super::capacity::PlacementNeed;
use super::slot::MIN_EVICTED_AGE;
use super::{InstanceSurvey, WorkloadReconciler, is_rolling_out, slot_of, was_interrupted};

/// Interval between attempts at a download whose failure can no longer fail the rollout.
const FETCH_RETRY: Millis = Millis(30_000);

impl WorkloadReconciler<'_> {
    pub(super) fn run_fetch_phase(&mut self, survey: &InstanceSurvey<'_>) {
        // A failed download ends this phase too, so the allowance comes first.
        if !self.pass_allowance() {
            return;
        }
        let olds: Vec<&InstanceRecord> = survey
            .outgoing()
            .map(|(_, old)| old)
            .filter(|old| self.strategy.stops_first(&old.spec))
            .collect();
        if !self.prefetch(survey, &olds) {
            // A download that becomes necessary during a wait gets a full deadline.
            if self.workload.rollout.waiting.is_some() {
                self.advance(RolloutStep::Progress);
            }
        } else if self.pass_migrations() && self.pass_dependencies() {
            let next = if self.workload.rollout.hook_done {
                RolloutPhase::Rolling
            } else {
                RolloutPhase::Hook
            };
            self.advance(RolloutStep::Phase(next));
        }
    }

    /// Whether the nodes of `olds` have the target revision's image and files. Starts the missing
    /// downloads.
    pub(super) fn prefetch(
        &mut self,
        survey: &InstanceSurvey<'_>,
        olds: &[&InstanceRecord],
    ) -> bool {
        let nodes: BTreeMap<NodeId, u32> = olds
            .iter()
            .filter(|old| !old.state.is_final())
            .filter_map(|old| Some((self.strategy.prefetch_node(self.state, old)?, slot_of(old))))
            .collect();
        let mut is_done = true;
        for (node, slot) in nodes {
            match survey.prefetches.get(&node) {
                Some(fetch) if fetch.has_succeeded() => continue,
                Some(fetch) => {
                    let delay = if was_interrupted(fetch) {
                        MIN_EVICTED_AGE
                    } else {
                        FETCH_RETRY
                    };
                    if fetch.state.is_final() && self.wait_until(fetch.created.after(delay)) {
                        self.delete(fetch, "the download is retried");
                    }
                }
                None => self.create(
                    slot,
                    InstanceRole::Prefetch,
                    Some(NodeAffinity::Required(node)),
                ),
            }
            is_done = false;
        }
        is_done
    }

    pub(super) fn run_hook_phase(&mut self, survey: &InstanceSurvey<'_>) {
        if self.workload.rollout.hook_done {
            return self.advance(RolloutStep::Phase(RolloutPhase::Rolling));
        }
        if let Some(hook) = survey.hook {
            if hook.has_succeeded() {
                self.advance(RolloutStep::HookDone);
            }
            return;
        }
        let slot = survey.open_slots().next();
        if !survey.volume_users.is_empty() || slot.is_some_and(|slot| slot.is_volume_in_use) {
            return self.stop_volume_users(survey, slot.map(|slot| slot.number));
        }
        let node = match slot {
            Some(slot) => slot.node.filter(|_| self.spec.has_node_data()),
            None if self.workload.policy.per_node => return,
            // With no replicas, a previous one may still be stopping.
            None if survey.is_any_stopping => return,
            None => self.workload.data_nodes.get(&0).copied(),
        };
        if !survey.is_any_hook_active && self.result.commands.is_empty() {
            self.create(0, InstanceRole::Hook, node.map(NodeAffinity::Required));
        }
    }

    /// Deletes prefetch instances after the rollout, and kept output that blocks a replica.
    pub(super) fn clean_up(&mut self, survey: &InstanceSurvey<'_>) {
        if !is_rolling_out(self.workload) && survey.outgoing().next().is_none() {
            for fetch in survey.prefetches.values() {
                self.retire(fetch, "the download is no longer needed");
            }
        }
        let mut currents = survey.open_slots().filter_map(|slot| slot.current);
        if let Some(kept) = survey.kept.first()
            && !survey.is_any_stopping
            && currents.any(|i| i.state == InstanceState::Pending && i.started.is_none())
            && PlacementNeed::new(self.state, self.spec).exceeds_disk_quota()
        {
            self.delete(kept, "a replica needs its disk quota");
        }
    }
}
