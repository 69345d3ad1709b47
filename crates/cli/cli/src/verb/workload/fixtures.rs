//! API views for unit tests.

use prism_api::{
    Described, InstanceView, ReplicaState, RevisionView, RolloutFailureView, RolloutView,
    WorkloadState, WorkloadView,
};
use prism_types::{Health, InstanceRole, RevisionCause, RolloutPhase, WorkloadReason};

pub(super) fn replica(slot: u32, revision: u64, status: ReplicaState) -> InstanceView {
    InstanceView {
        role: InstanceRole::Replica,
        slot,
        revision,
        status,
        ready: status == ReplicaState::Running,
        health: Health::Healthy,
        restarts: 0,
        reason: None,
        message: None,
        guest: None,
        silent_ports: None,
        blocked: None,
        ..InstanceView::sample()
    }
}

pub(crate) fn failure(revision: u64) -> RolloutFailureView {
    RolloutFailureView {
        revision,
        reason: WorkloadReason::Unhealthy,
        message: "GET /healthz returned 500".to_owned(),
        instance: None,
    }
}

/// A workload with one ready replica.
pub(crate) fn workload(revision: u64, phase: RolloutPhase) -> WorkloadView {
    WorkloadView {
        name: "web".to_owned(),
        status: WorkloadState::Running,
        unknown_since: None,
        stopped: false,
        per_node: false,
        revision,
        rollout: RolloutView {
            phase,
            failure: (phase == RolloutPhase::Failed).then(|| failure(revision)),
            ..RolloutView::sample()
        },
        replicas: 1,
        ready: 1,
        up_to_date: 1,
        set_aside: None,
        instances_total: 1,
        instances: vec![replica(0, revision, ReplicaState::Running)],
        ..WorkloadView::sample()
    }
}

/// A workload that is back at revision 1 because revision 2 failed.
pub(super) fn rolled_back() -> WorkloadView {
    let mut view = workload(1, RolloutPhase::RolledBack);
    view.rollout.failure = Some(failure(2));
    view
}

/// An entry in the history of [`rolled_back`].
pub(super) fn revision(revision: u64, id: &str) -> RevisionView {
    RevisionView {
        revision,
        revision_id: Some(id.to_owned()),
        cause: RevisionCause::Apply,
        current: revision == 1,
        completed: revision == 1,
        failure: (revision != 1).then(|| failure(revision)),
        ..RevisionView::sample()
    }
}
