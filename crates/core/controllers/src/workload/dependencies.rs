//! Delays a rollout until the workloads in `depends_on` meet their conditions.

use prism_spec::{DependencyCondition, WorkloadDependency};
use prism_state::{RolloutStep, WorkloadRecord};
use prism_types::{RolloutPhase, WorkloadReason};

use super::{WorkloadReconciler, was_interrupted};

/// The most severe status sorts last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum DependencyStatus {
    Met,
    Waiting(String),
    Failed(String),
}

/// Completes "wait for NAME to".
pub(super) fn goal(condition: DependencyCondition) -> &'static str {
    match condition {
        DependencyCondition::Started => "start",
        DependencyCondition::Healthy => "become healthy",
        DependencyCondition::Completed => "complete",
    }
}

impl WorkloadReconciler<'_> {
    /// Whether the rollout may continue. If not, records the wait or fails the rollout.
    pub(super) fn pass_dependencies(&mut self) -> bool {
        match self.worst_status() {
            DependencyStatus::Met => return true,
            DependencyStatus::Waiting(why)
                if self.workload.rollout.waiting.as_ref() == Some(&why) => {}
            DependencyStatus::Waiting(why) => self.advance(RolloutStep::Wait(why)),
            DependencyStatus::Failed(why) => {
                self.fail(self.failure(WorkloadReason::DependencyFailed, why, None))
            }
        }
        false
    }

    /// Continues a rollout that failed only because of a dependency, once that has been repaired.
    pub(super) fn resume_after_dependency(&mut self) {
        let failure = self.workload.rollout.failure.as_ref();
        if failure.is_some_and(|failure| failure.reason == WorkloadReason::DependencyFailed)
            && self.worst_status() == DependencyStatus::Met
        {
            self.advance(RolloutStep::Phase(RolloutPhase::Fetching));
        }
    }

    fn worst_status(&self) -> DependencyStatus {
        if !self.workload.rollout.awaits_dependencies {
            return DependencyStatus::Met;
        }
        let statuses = self
            .spec
            .service
            .depends_on
            .iter()
            .map(|dependency| self.status(dependency));
        statuses.max().unwrap_or(DependencyStatus::Met)
    }

    fn status(&self, dependency: &WorkloadDependency) -> DependencyStatus {
        let (name, condition) = (&dependency.workload, dependency.condition);
        let found = self
            .state
            .workload_named(&self.workload.namespace, name)
            .filter(|other| !other.deleting);
        let unavailable = match found {
            None => DependencyStatus::Waiting(format!("waiting for {name}, which does not exist")),
            Some(other) if self.meets(other, condition) && !self.was_rolled_back(other) => {
                return DependencyStatus::Met;
            }
            Some(other) if other.stopped => {
                DependencyStatus::Waiting(format!("waiting for {name}, which is stopped"))
            }
            Some(other) if other.rollout.resumes => {
                DependencyStatus::Waiting(format!("waiting for {name} to {}", goal(condition)))
            }
            Some(other) => match self.dependency_failure(other, condition) {
                Some(why) => DependencyStatus::Failed(format!("dependency {name} failed: {why}")),
                None => {
                    let waits = other.rollout.waiting.as_ref();
                    let cause = waits.and_then(|_| self.state.migration_wait(other));
                    return DependencyStatus::Waiting(
                        cause.unwrap_or_else(|| {
                            format!("waiting for {name} to {}", goal(condition))
                        }),
                    );
                }
            },
        };
        if dependency.required {
            unavailable
        } else {
            DependencyStatus::Met
        }
    }

    fn meets(&self, other: &WorkloadRecord, condition: DependencyCondition) -> bool {
        let state = self.state;
        if other.stopped {
            return other.policy.one_shot && other.rollout.phase == RolloutPhase::Complete;
        }
        if other.replicas == 0 && !other.policy.per_node {
            return true;
        }
        let mut replicas = state.target_replicas(other).filter(|i| !was_interrupted(i));
        match condition {
            DependencyCondition::Started => replicas.any(|i| i.started.is_some()),
            DependencyCondition::Healthy if other.stable_revision == Some(other.revision) => {
                replicas.any(|i| i.is_ready())
            }
            DependencyCondition::Healthy => {
                replicas.filter(|i| i.is_ready()).count()
                    >= state.desired_replicas(other).max(1) as usize
            }
            DependencyCondition::Completed => state.is_completed(other),
        }
    }

    /// Whether the revision that this rollout has waited for was abandoned.
    fn was_rolled_back(&self, other: &WorkloadRecord) -> bool {
        matches!(
            other.rollout.phase,
            RolloutPhase::RollingBack | RolloutPhase::RolledBack
        ) && other.rollout.started >= self.workload.rollout.started
    }

    /// Why a dependency that does not meet its condition cannot be expected to.
    fn dependency_failure(
        &self,
        other: &WorkloadRecord,
        condition: DependencyCondition,
    ) -> Option<String> {
        if other.rollout.phase == RolloutPhase::Failed || self.was_rolled_back(other) {
            return Some(other.rollout.failure.as_ref()?.message.clone());
        }
        let exited = self.state.target_replicas(other).find(|i| {
            i.state.is_final()
                && !was_interrupted(i)
                && !(condition == DependencyCondition::Completed && i.has_succeeded())
        });
        Some(exited?.message.clone())
    }
}
