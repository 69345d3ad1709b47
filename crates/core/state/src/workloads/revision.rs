//! The revisions of a workload, and the progress of the rollout to one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{InstanceSpec, WorkloadSpec};
use prism_types::{
    InstanceId, NodeId, RevisionCause, RolloutPhase, TimeMs, WorkloadId, WorkloadReason, is_default,
};
use serde::{Deserialize, Serialize};

use crate::{State, WorkloadRecord};

/// How many of a workload's newest revisions are kept for rollbacks.
pub const REVISIONS_KEPT: u64 = 10;

/// `revisions/WORKLOAD/NUMBER`: one version of a workload's instance spec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionRecord {
    /// Counts from 1 and is never reused.
    pub number: u64,
    /// The spec of each replica.
    pub spec: Arc<InstanceSpec>,
    /// The hook that runs once before the first replica starts.
    pub before: Option<Vec<String>>,
    /// The client's name for this revision.
    pub revision_id: Option<String>,
    /// The kind of request that created it.
    pub cause: RevisionCause,
    /// Creation time.
    pub created: TimeMs,
    /// The name of the token or certificate that created it.
    pub author: Option<String>,
    /// Whether a rollout to this revision has ever completed.
    pub completed: bool,
    /// Why the latest rollout to this revision failed.
    pub failure: Option<RolloutFailure>,
    /// Entries of [`WorkloadRecord::data_nodes`] that the next target dropped. A rollback restores them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub released_data_nodes: BTreeMap<u32, NodeId>,
    /// The workload's ports and routes when this revision last ceased to be the target.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exposure: crate::PortExposure,
    /// Whether the workload was a one-shot at that time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub one_shot: bool,
    /// The TCP ports on which a ready replica of this revision last listened.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_ports: BTreeSet<u16>,
    /// The best answer that a ready replica of this revision gave for each page.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pages: Vec<prism_types::PageResult>,
}

/// The progress of a workload towards its target revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The current phase.
    pub phase: RolloutPhase,
    /// When the target was set.
    pub started: TimeMs,
    /// The time from which the progress deadline counts.
    pub progressed: TimeMs,
    /// Whether the hook has succeeded, or none is needed.
    pub hook_done: bool,
    /// Whether `depends_on` must still be met before a hook or replica starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_dependencies: bool,
    /// Why the rollout waits for a dependency or a migration. The deadline is paused meanwhile.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waiting: Option<String>,
    /// The rollout failed over an instance that [must finish](State::must_finish), and continues
    /// once it has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resumes: bool,
    /// Why the rollout failed. After an automatic rollback, it names the abandoned revision.
    pub failure: Option<RolloutFailure>,
}

impl Rollout {
    pub(crate) fn begin(phase: RolloutPhase, hook_done: bool, now: TimeMs) -> Self {
        Self {
            phase,
            started: now,
            progressed: now,
            hook_done,
            awaits_dependencies: false,
            waiting: None,
            resumes: false,
            failure: None,
        }
    }

    /// Whether the rollout has neither completed nor failed.
    pub fn is_active(&self) -> bool {
        !matches!(
            self.phase,
            RolloutPhase::Complete | RolloutPhase::Failed | RolloutPhase::RolledBack
        )
    }
}

/// Why a rollout failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutFailure {
    /// The revision that failed.
    pub revision: u64,
    /// The cause.
    pub reason: WorkloadReason,
    /// The cause in words.
    pub message: String,
    /// The instance whose output shows the failure.
    pub instance: Option<InstanceId>,
}

impl WorkloadRecord {
    /// Whether a revision is kept even if it has no instances.
    pub(crate) fn retains(&self, number: u64) -> bool {
        number == self.revision
            || Some(number) == self.stable_revision
            || number > self.last_revision.saturating_sub(REVISIONS_KEPT)
    }
}

impl State {
    /// A retained revision.
    pub fn revision(&self, id: WorkloadId, number: u64) -> Option<&RevisionRecord> {
        self.revisions.get(&(id, number))
    }

    /// The retained revisions of a workload, oldest first.
    pub fn revisions_of(&self, id: WorkloadId) -> impl DoubleEndedIterator<Item = &RevisionRecord> {
        self.revisions
            .range((id, 0)..=(id, u64::MAX))
            .map(|(_, revision)| revision)
    }

    /// The retained revisions of all workloads. Cleanup must spare their images, trees and volumes.
    pub fn retained_revisions(&self) -> impl Iterator<Item = (&WorkloadRecord, &RevisionRecord)> {
        self.revisions
            .iter()
            .filter_map(|((id, _), revision)| Some((self.workload(*id)?, revision)))
    }

    /// The existing revision that applying `spec` selects. `None` if it creates a revision.
    pub fn matching_revision(
        &self,
        workload: &WorkloadRecord,
        spec: &WorkloadSpec,
    ) -> Option<&RevisionRecord> {
        let target = self.revision(workload.id, workload.revision)?;
        if workload.has_applied(spec) {
            return Some(target);
        }
        if target.spec.same_meaning(&spec.instance) {
            let rollout = &workload.rollout;
            let needs_new_hook = !rollout.hook_done
                && ((rollout.phase == RolloutPhase::Failed && !rollout.resumes)
                    || target.before != spec.policy.update.before);
            return (!needs_new_hook).then_some(target);
        }
        self.revision(workload.id, workload.stable_revision?)
            .filter(|stable| stable.spec.same_meaning(&spec.instance))
    }

    /// The default target of a rollback: the stable revision, or the completed one before it.
    /// An app passes over code that a user has rolled back.
    pub fn previous_revision(&self, workload: &WorkloadRecord) -> Option<&RevisionRecord> {
        let stable = workload.stable_revision?;
        if stable != workload.revision {
            return self.revision(workload.id, stable);
        }
        let was_left = |revision: &RevisionRecord| {
            let release = self.app_of(workload).zip(revision.spec.written_image());
            release.is_some_and(|(app, image)| app.release(image).is_some_and(|it| it.rolled_back))
        };
        self.revisions_of(workload.id)
            .rfind(|revision| revision.completed && revision.number < stable && !was_left(revision))
    }
}
