//! Decides from a workload's state whether a change has succeeded. Does no I/O.

use std::time::Duration;

use prism_api::{
    InstanceView, ReplicaState, RolloutFailureView, WorkloadApplied, WorkloadState, WorkloadView,
};
use prism_types::{Health, InstanceRole, Reason, RolloutPhase, WorkloadReason};

/// Outside a rollout, replicas must stay ready this long, so that a crash at startup is noticed.
const STABLE_FOR: Duration = Duration::from_secs(1);
/// How long an already failed rollout gets to recover after a change that creates no new revision.
const RECOVERY_WAIT: Duration = Duration::from_secs(15);
/// Outside a rollout, a replica that is down after this many restarts has failed.
const CRASH_LIMIT: u32 = 3;

#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    Waiting,
    Succeeded,
    Failed(RolloutFailureView),
    /// Another request overrode the change. Holds what happened to the workload, such as "removed".
    Superseded(&'static str),
}

/// The workload state that a CLI command waits for.
#[derive(Debug)]
pub(crate) struct WaitGoal {
    pub(super) revision: u64,
    /// Whether the goal is that no instance runs.
    pub(super) expects_stopped: bool,
    /// Whether published ports and routes must listen too.
    pub(super) expects_listeners: bool,
    /// Whether the change only scales, stops or starts the workload.
    pub(super) keeps_revision: bool,
    changed: bool,
    was_stopped: bool,
    initial_phase: RolloutPhase,
    /// Since when the replicas have been ready, and their restart count at that time.
    ready: Option<(Duration, u64)>,
}

impl WaitGoal {
    pub(super) fn of(applied: &WorkloadApplied) -> Self {
        Self {
            revision: applied.revision,
            ..Self::new(&applied.workload, applied.changed)
        }
    }

    /// Creates a goal that is met once the workload's current revision is ready.
    pub(crate) fn new(view: &WorkloadView, changed: bool) -> Self {
        Self {
            revision: view.revision,
            expects_stopped: false,
            expects_listeners: false,
            keeps_revision: false,
            changed,
            was_stopped: view.stopped,
            initial_phase: view.rollout.phase,
            ready: None,
        }
    }

    /// Checks the workload against the goal. `elapsed` is the time since the server accepted the change.
    pub(crate) fn evaluate(&mut self, view: &WorkloadView, elapsed: Duration) -> Verdict {
        use RolloutPhase::{Complete, Failed, RolledBack};
        if view.unknown_since.is_some() {
            return Verdict::Waiting;
        }
        if view.status == WorkloadState::Deleting {
            return match self.expects_stopped && self.was_stopped {
                true => Verdict::Succeeded,
                false => Verdict::Superseded("removed"),
            };
        }
        if self.expects_stopped {
            return match view.status {
                _ if !view.stopped && view.replicas > 0 => Verdict::Superseded("started"),
                WorkloadState::Stopped | WorkloadState::Failed => Verdict::Succeeded,
                _ => Verdict::Waiting,
            };
        }
        let failure = view.rollout.failure.clone();
        if view.revision != self.revision {
            let revision_failure = failure.filter(|failure| failure.revision == self.revision);
            return revision_failure.map_or(Verdict::Superseded("changed"), Verdict::Failed);
        }
        let may_recover = self.changed && self.initial_phase == Failed && elapsed < RECOVERY_WAIT;
        match view.rollout.phase {
            Failed if !may_recover => failure.map_or(Verdict::Waiting, Verdict::Failed),
            // The rollout of a stopped workload does not advance.
            _ if self.was_stopped => Verdict::Succeeded,
            _ if view.stopped => Verdict::Superseded("stopped"),
            Complete | RolledBack => match self.initial_phase {
                Complete | RolledBack => self.evaluate_replicas(view, elapsed),
                _ => Verdict::Succeeded,
            },
            _ => Verdict::Waiting,
        }
    }

    /// Derives the outcome from the replicas. Scaling and starting have no rollout, so the server
    /// reports no outcome for them.
    fn evaluate_replicas(&mut self, view: &WorkloadView, elapsed: Duration) -> Verdict {
        let is_current =
            |i: &&InstanceView| i.role == InstanceRole::Replica && i.revision == view.revision;
        let replicas: Vec<_> = view.instances.iter().filter(is_current).collect();
        // The controller may not have acted on the change yet.
        let is_fresh = self.changed && elapsed < STABLE_FOR;
        if !is_fresh && let Some(instance) = replicas.iter().find(|i| has_failed(i, view)) {
            return Verdict::Failed(replica_failure(instance));
        }
        // As in a rollout, an offline node does not hold up a per-node workload.
        let is_ready = matches!(view.status, WorkloadState::Running | WorkloadState::Stopped)
            || view.per_node
                && view.up_to_date > 0
                && replicas
                    .iter()
                    .all(|i| i.ready || i.status == ReplicaState::Disconnected);
        let restarts: u64 = replicas.iter().map(|i| u64::from(i.restarts)).sum();
        let still_ready = self.ready.filter(|(_, before)| *before == restarts);
        self.ready = is_ready.then_some(still_ready.unwrap_or((elapsed, restarts)));
        match self.ready {
            Some((_, 0)) if !self.changed => Verdict::Succeeded,
            Some((since, _)) if elapsed >= since + STABLE_FOR => Verdict::Succeeded,
            _ => Verdict::Waiting,
        }
    }
}

/// Whether a replica has failed. An instance that the cluster stopped does not count, because it will be replaced.
fn has_failed(instance: &InstanceView, workload: &WorkloadView) -> bool {
    let is_replaced = matches!(
        instance.reason,
        Some(Reason::Lost | Reason::NoPlacement | Reason::Cancelled)
    );
    match instance.status {
        ReplicaState::Restarting => {
            instance.restarts >= CRASH_LIMIT || instance.health == Health::Unhealthy
        }
        ReplicaState::Failed => !is_replaced || workload.status == WorkloadState::Failed,
        _ => false,
    }
}

fn replica_failure(instance: &InstanceView) -> RolloutFailureView {
    let exit = instance
        .last_exit
        .as_ref()
        .map(|exit| exit.message.as_str());
    let why = exit
        .or(instance.message.as_deref())
        .unwrap_or("its program exited");
    RolloutFailureView {
        revision: instance.revision,
        reason: instance.cause.unwrap_or(WorkloadReason::Exited),
        message: format!("replica {} is {}: {why}", instance.slot, instance.status),
        instance: Some(instance.id),
    }
}

#[cfg(test)]
mod tests;
