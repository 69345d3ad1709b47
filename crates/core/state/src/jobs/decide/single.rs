//! Single-instance jobs: a lost task is retried only after its node's lease has expired, by which time the node has
//! killed it. The deadline is stored, and a new leader restarts the wait because clocks may differ.

use prism_types::{
    JobId, LEASE, LEASE_GRACE, LEASE_WAIT, Millis, NodeId, Reason, StopCause, TaskState,
};

use super::job_draft::JobDraft;
use crate::decide::draft::ChangeBuilder;
use crate::{Cell, Reply, State};

impl State {
    /// How long a node must be silent before it is marked offline, given the configured node lease.
    ///
    /// Nodes kill single-instance tasks and agents by the fixed [`LEASE`], so a shorter setting does not apply to a node that has any.
    pub fn offline_after(&self, node: NodeId, configured: Millis) -> Millis {
        let ids = self.node(node).into_iter().flat_map(crate::Node::jobs);
        let mut jobs = ids.filter_map(|id| self.jobs.get(id));
        let mut instances = self
            .node(node)
            .into_iter()
            .flat_map(|node| self.instances_on(node));
        match jobs.any(|job| job.spec.single_instance) || instances.any(|i| i.is_agent()) {
            true => configured.max(LEASE),
            false => configured,
        }
    }
}

/// How certain it is that a lost run has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LossEvidence {
    /// The node confirmed that the run stopped.
    Confirmed,
    /// The node has been silent for a full lease period.
    Silent,
    /// The run may still be active, and its lease may have just been renewed.
    Unconfirmed,
}

impl LossEvidence {
    /// Derives the evidence from the cause in a node's report.
    pub(crate) fn from_cause(cause: StopCause) -> Self {
        match cause {
            StopCause::Lost => Self::Unconfirmed,
            _ => Self::Confirmed,
        }
    }

    /// How long the next run has to wait.
    pub(crate) fn wait(self) -> Millis {
        match self {
            Self::Confirmed => Millis(0),
            Self::Silent => LEASE_GRACE,
            Self::Unconfirmed => LEASE_WAIT,
        }
    }
}

/// The minimum delay before a lost task runs again. Zero unless the job is single-instance.
pub(crate) fn lease_delay(job: &JobDraft<'_>, evidence: LossEvidence) -> Millis {
    match job.job.spec.single_instance {
        true => evidence.wait(),
        false => Millis(0),
    }
}

/// Whether a task's last attempt may still be running, because its node has not confirmed the exit.
pub(crate) fn may_be_running(cell: Cell) -> bool {
    let exit_confirmed = matches!(
        cell.reason,
        Some(
            Reason::ExitCode
                | Reason::Signal
                | Reason::OutOfMemory
                | Reason::DiskExceeded
                | Reason::Timeout
                | Reason::StartFailed
                // The reasons of a `LateFailure`.
                | Reason::Internal
                | Reason::Invalid
        )
    );
    cell.attempt > 0 && !exit_confirmed
}

/// Restarts the lease waits when a new leader takes over.
pub(crate) fn take_over(d: &mut ChangeBuilder<'_>) -> Reply {
    let due = d.now.after(LEASE_WAIT);
    let jobs = d.state.jobs.values();
    let single = jobs.filter(|j| j.spec.single_instance && !j.record.state.is_final());
    let ids: Vec<JobId> = single.map(crate::Job::id).collect();
    for id in ids {
        let Some(job) = d.job(id) else { continue };
        for index in job.tasks_in(&[TaskState::Queued, TaskState::Retrying]) {
            let Some(cell) = job.cell(index).filter(|c| may_be_running(*c)) else {
                continue;
            };
            let later = cell.due().map_or(due, |at| at.max(due));
            job.set(index, cell.retrying(Reason::Lost, later));
        }
    }
    Reply::Ok
}
