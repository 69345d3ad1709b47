//! Decides whether a rollout has made progress, is complete or has failed.

use prism_state::{InstanceRecord, RolloutFailure, RolloutStep};
use prism_types::{Health, InstanceState, Millis, NodeId, NodeState, RolloutPhase, WorkloadReason};

use super::strategy::accepts;
use super::{InstanceSurvey, ReplicaSlot, WorkloadReconciler, is_rolling_out, was_interrupted};

/// The number of exits or failed starts of one new instance that fails a rollout.
const CRASH_LIMIT: u32 = 3;

/// How long a rollout that lacks capacity waits for other work to release some.
const CAPACITY_WAIT: Millis = Millis(30_000);

impl WorkloadReconciler<'_> {
    /// The first prefetch, hook or replica that shows the target revision to be broken.
    pub(super) fn find_failure(&self, survey: &InstanceSurvey<'_>) -> Option<RolloutFailure> {
        let has_failed =
            |i: &InstanceRecord| i.state.is_final() && !i.has_succeeded() && !was_interrupted(i);
        if let Some(fetch) = survey.prefetches.values().find(|i| has_failed(i)) {
            let reason = fetch.cause.unwrap_or(WorkloadReason::ImagePullFailed);
            return Some(self.instance_failure(fetch, reason, "the download failed"));
        }
        // A hook whose instance was lost may have partly run, so the rollout fails instead of repeating it.
        if let Some(hook) = survey
            .hook
            .filter(|i| i.state.is_final() && !i.has_succeeded())
        {
            return Some(self.instance_failure(
                hook,
                WorkloadReason::HookFailed,
                "update.before failed",
            ));
        }
        let since = self.workload.rollout.started;
        let was_resumed = |i: &InstanceRecord| {
            (i.restarts == 0 && i.started >= Some(since))
                || (has_failed(i) && i.finished >= Some(since))
        };
        let unstable = survey
            .open_slots()
            .filter(|slot| slot.stable_since.is_none());
        unstable
            .filter_map(|slot| slot.current)
            // A rollback adopts instances whose past restarts say nothing about this rollout.
            .filter(|new| (new.created >= since || was_resumed(new)) && !was_interrupted(new))
            .find_map(|new| {
                let reason = new.cause.unwrap_or(WorkloadReason::Exited);
                if self.state.is_migrating(new) {
                    None
                } else if new.health == Health::Unhealthy || reason == WorkloadReason::Unhealthy {
                    Some(self.instance_failure(
                        new,
                        WorkloadReason::Unhealthy,
                        "a new instance is unhealthy",
                    ))
                } else if has_failed(new) {
                    Some(self.instance_failure(new, reason, "a new instance failed"))
                } else if new.restarts >= CRASH_LIMIT && !new.is_ready() {
                    Some(self.instance_failure(
                        new,
                        reason,
                        &format!("a new instance failed {} times", new.restarts),
                    ))
                } else {
                    None
                }
            })
    }

    pub(super) fn record_outcome(&mut self, survey: &InstanceSurvey<'_>) {
        let workload = self.workload;
        let is_idle = self.result.commands.is_empty();
        if is_idle && !self.stop_waits.is_waiting && self.is_complete(survey) {
            return self.advance(RolloutStep::Complete);
        }
        if self.track_held_instances()
            || !is_rolling_out(workload)
            || workload.rollout.waiting.is_some()
        {
            return;
        }
        let progressed = workload.rollout.progressed;
        let fetched = survey
            .prefetches
            .values()
            .filter(|i| i.has_succeeded())
            .filter_map(|i| i.finished);
        let mut milestones = survey
            .open_slots()
            .filter_map(|slot| slot.stable_since)
            .chain(fetched);
        if milestones.any(|time| progressed < time && time <= self.now) {
            return self.advance(RolloutStep::Progress);
        }
        // The commands of this pass trigger another pass, which checks the deadline.
        if !is_idle {
            return;
        }
        // Another workload's grace period must not use up the deadline.
        if self.stop_waits.is_waiting {
            if self.now.since(progressed).0 > self.progress_deadline().0 / 10 {
                self.advance(RolloutStep::Progress);
            }
            return;
        }
        let is_starting = survey.open_slots().any(|slot| {
            slot.stable_since.is_none() && slot.current.is_some_and(|i| i.node.is_some())
        });
        let blocker = self
            .blocker
            .take()
            .filter(|_| !is_starting && !survey.is_any_stopping);
        let mut deadline = self.deadline_start().after(self.progress_deadline());
        if blocker
            .as_ref()
            .is_some_and(|o| o.reason == WorkloadReason::NoCapacity)
        {
            deadline = deadline.min(progressed.max(survey.last_change).after(CAPACITY_WAIT));
        }
        if self.wait_until(deadline) {
            self.fail(blocker.unwrap_or_else(|| self.explain_deadline(survey)));
        }
    }

    fn is_complete(&self, survey: &InstanceSurvey<'_>) -> bool {
        let rollout = &self.workload.rollout;
        let is_rollback = rollout.phase == RolloutPhase::RollingBack;
        let is_unfinished =
            is_rollback || matches!(rollout.phase, RolloutPhase::Rolling | RolloutPhase::Failed);
        // A revision that no node could try must not replace the stable one.
        let is_untried = survey.open_slots().next().is_none()
            && !is_rollback
            && (!survey.slots.is_empty() || rollout.phase == RolloutPhase::Failed);
        let is_updated = |slot: &ReplicaSlot<'_>| match slot.outgoing {
            Some(old) => !self.is_outdated(old),
            None => {
                let has_exited = slot
                    .current
                    .is_some_and(|i| i.state.is_final() && !was_interrupted(i));
                slot.stable_since.is_some() || (is_rollback && has_exited)
            }
        };
        is_unfinished
            && rollout.hook_done
            && !rollout.awaits_dependencies
            && !is_untried
            && !survey.is_any_stopping
            && survey.open_slots().all(is_updated)
    }

    /// How long the rollout may go without progress: `update.deadline`, plus the boot timeout for a VM.
    fn progress_deadline(&self) -> Millis {
        let boot = self.spec.vm().map_or(0, |vm| vm.ready_timeout.0);
        Millis(self.workload.policy.update.deadline.0.saturating_add(boot))
    }

    fn explain_deadline(&self, survey: &InstanceSurvey<'_>) -> RolloutFailure {
        let deadline = self.progress_deadline();
        let timed_out = |instance: &InstanceRecord, reason, what: &str| {
            self.instance_failure(instance, reason, &format!("{what} within {deadline}"))
        };
        if let Some(hook) = survey.hook {
            return timed_out(
                hook,
                WorkloadReason::HookFailed,
                "update.before did not finish",
            );
        }
        if let Some(fetch) = survey.prefetches.values().find(|i| !i.state.is_final()) {
            return timed_out(
                fetch,
                WorkloadReason::DeadlineExceeded,
                "the download did not finish",
            );
        }
        let unstable = || {
            survey
                .slots
                .values()
                .filter(|slot| slot.stable_since.is_none())
        };
        let new = unstable()
            .filter_map(|slot| slot.current)
            .min_by_key(|new| new.state == InstanceState::Pending);
        if let Some(new) = new.filter(|new| new.state != InstanceState::Pending) {
            return timed_out(
                new,
                WorkloadReason::DeadlineExceeded,
                match self.workload.policy.one_shot {
                    true => "the program did not finish",
                    false if self.spec.health_check().is_none() => {
                        "a new instance did not become ready"
                    }
                    false => "a new instance did not become healthy",
                },
            );
        }
        unstable()
            .filter(|slot| !slot.is_frozen || new.is_none())
            .find_map(|slot| self.unavailable_node(slot))
            .or_else(|| {
                Some(timed_out(
                    new?,
                    WorkloadReason::NoCapacity,
                    "a new instance was not scheduled",
                ))
            })
            .unwrap_or_else(|| {
                self.failure(
                    WorkloadReason::DeadlineExceeded,
                    format!("the rollout made no progress for {deadline}"),
                    None,
                )
            })
    }

    /// The failure to report if the slot needs a node that accepts no new instance.
    pub(super) fn unavailable_node(&self, slot: &ReplicaSlot<'_>) -> Option<RolloutFailure> {
        let holder = slot.disconnected.first().filter(|_| slot.is_volume_in_use);
        let id = slot.node.or(holder.and_then(|i| i.node))?;
        (!accepts(self.state.node(id)?, self.spec)).then(|| self.waiting_for_node(id))
    }

    pub(super) fn waiting_for_node(&self, id: NodeId) -> RolloutFailure {
        let node = match self.state.node(id).map(|node| node.record()) {
            Some(node) if node.state != NodeState::Healthy => {
                format!("{}, which is unreachable", node.name)
            }
            Some(node) if node.cordoned => format!("{}, which is cordoned", node.name),
            Some(node) => format!("{}, which cannot run the new revision", node.name),
            None => id.to_string(),
        };
        self.failure(
            WorkloadReason::WaitingForNode,
            format!("waiting for node {node}"),
            None,
        )
    }

    fn instance_failure(
        &self,
        instance: &InstanceRecord,
        reason: WorkloadReason,
        summary: &str,
    ) -> RolloutFailure {
        let detail = match &instance.last_exit {
            _ if instance.state == InstanceState::Pending => &instance.placement_note,
            Some(exit) if instance.message.is_empty() => &exit.message,
            _ => &instance.message,
        };
        let separator = if detail.is_empty() { "" } else { ": " };
        self.failure(
            reason,
            format!("{summary}{separator}{detail}"),
            Some(instance),
        )
    }

    pub(super) fn failure(
        &self,
        reason: WorkloadReason,
        message: String,
        instance: Option<&InstanceRecord>,
    ) -> RolloutFailure {
        RolloutFailure {
            revision: self.workload.revision,
            reason,
            message,
            instance: instance.map(|i| i.id),
        }
    }

    pub(super) fn report_blocker(&mut self, blocker: RolloutFailure) {
        self.blocker.get_or_insert(blocker);
        self.check_again();
    }

    pub(super) fn fail(&mut self, failure: RolloutFailure) {
        self.advance(RolloutStep::Fail(failure));
    }
}
