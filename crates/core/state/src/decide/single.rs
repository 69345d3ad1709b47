//! Single-instance jobs: a lost task is retried only after its node's lease has expired, by which time the node has
//! killed it. The deadline is stored, and a new leader restarts the wait because clocks may differ.

use prism_types::{
    JobId, LEASE, LEASE_GRACE, LEASE_WAIT, Millis, NodeId, Reason, StopCause, TaskState,
};

use super::draft::ChangeBuilder;
use super::job_draft::JobDraft;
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

/// What is known of a run that was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LossEvidence {
    /// Its node says that it is over.
    Over,
    /// Its node was not heard of for as long as its lease could last.
    Silent,
    /// Nothing: its node's lease may have been renewed just now.
    Nothing,
}

impl LossEvidence {
    /// What a node's report of a lost run tells.
    pub(super) fn by(cause: StopCause) -> Self {
        match cause {
            StopCause::Lost => Self::Nothing,
            _ => Self::Over,
        }
    }

    /// How long the next run has to wait.
    pub(super) fn wait(self) -> Millis {
        match self {
            Self::Over => Millis(0),
            Self::Silent => LEASE_GRACE,
            Self::Nothing => LEASE_WAIT,
        }
    }
}

/// How long the next run of a lost task has to wait, whatever else it waits for.
pub(super) fn hold(job: &JobDraft<'_>, known: LossEvidence) -> Millis {
    match job.job.spec.single_instance {
        true => known.wait(),
        false => Millis(0),
    }
}

/// Whether a run of a task that is over may still be there: its end is not its node's word.
pub(super) fn may_live(cell: Cell) -> bool {
    let told = matches!(
        cell.reason,
        Some(
            Reason::ExitCode
                | Reason::Signal
                | Reason::OutOfMemory
                | Reason::DiskExceeded
                | Reason::Timeout
                | Reason::StartFailed
        )
    );
    cell.attempt > 0 && !told
}

/// A new leader begins the waits anew.
pub(super) fn take_over(d: &mut ChangeBuilder<'_>) -> Reply {
    let due = d.now.after(LEASE_WAIT);
    let jobs = d.state.jobs.values();
    let single = jobs.filter(|j| j.spec.single_instance && !j.record.state.is_final());
    let ids: Vec<JobId> = single.map(crate::Job::id).collect();
    for id in ids {
        let Some(job) = d.job(id) else { continue };
        for index in job.tasks_in(&[TaskState::Queued, TaskState::Retrying]) {
            let Some(cell) = job.cell(index).filter(|c| may_live(*c)) else {
                continue;
            };
            let later = cell.due().map_or(due, |at| at.max(due));
            job.set(index, cell.retrying(Reason::Lost, later));
        }
    }
    Reply::Ok
}
