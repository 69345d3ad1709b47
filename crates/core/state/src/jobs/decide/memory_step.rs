//! Raises a job's memory limit for the retries of tasks that were killed for memory.
//!
//! All concurrency slots of a job have one size, so the limit changes only while the job holds
//! none. Killed tasks therefore wait until the others have finished at the lower limit, and then
//! run again together. Reservations, quotas and placement read the new spec like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{JobSpec, NewLimits};
use prism_types::{Bytes, JobId, NodeState, Reason, Resources, TaskState};

use crate::decide::draft::ChangeBuilder;
use crate::{Counts, JobChange, State, Subject, infeasible_reason, pool_mismatch};

/// The next limit of each job whose retries are due in one tick.
#[derive(Default)]
pub(crate) struct DueRetries(BTreeMap<JobId, Option<Bytes>>);

impl DueRetries {
    /// Queues a task whose backoff has ended, or makes it wait for a higher memory limit.
    pub fn requeue(&mut self, d: &mut ChangeBuilder<'_>, id: JobId, index: u32) {
        let state = d.state;
        let Some(job) = d.job(id) else { return };
        let Some(cell) = job.cell(index).filter(|it| it.state == TaskState::Retrying) else {
            return;
        };
        let stored = job.job;
        let limit = match cell.reason {
            Some(Reason::OutOfMemory) => *self
                .0
                .entry(id)
                .or_insert_with(|| next_limit(state, &stored.spec)),
            _ => None,
        };
        match limit {
            None => job.set(index, cell.queued()),
            Some(limit) if stored.slots_total == 0 && only_retries_remain(&stored.counts) => {
                job.set(index, cell.queued());
                raise(d, id, limit);
            }
            Some(_) => job.set(index, cell.awaiting_memory()),
        }
    }
}

/// Makes the waiting retries due once no other task of the job is queued or on a node.
pub(super) fn wake_retries(d: &mut ChangeBuilder<'_>, id: JobId) {
    let now = d.now;
    let Some(job) = d.job(id) else { return };
    if job.job.spec.attached.retry_memory.is_none() || !only_retries_remain(&job.counts) {
        return;
    }
    for index in job.tasks_in(&[TaskState::Retrying]) {
        if let Some(cell) = job.cell(index).filter(|it| it.awaits_memory()) {
            job.set(index, cell.retrying(Reason::OutOfMemory, now));
        }
    }
}

fn only_retries_remain(counts: &Counts) -> bool {
    counts.of(TaskState::Retrying) > 0 && counts.placed() == 0 && counts.of(TaskState::Queued) == 0
}

/// Stores the new limit, and queues every killed task, so that no second step follows for the same kills.
fn raise(d: &mut ChangeBuilder<'_>, id: JobId, limit: Bytes) {
    let Some(job) = d.job(id) else { return };
    let before = job.job.spec.resources.memory;
    let limits = NewLimits {
        memory: Some(limit),
        ..NewLimits::default()
    };
    let Ok(spec) = job.job.spec.with_limits(limits) else {
        return;
    };
    for index in job.tasks_in(&[TaskState::Retrying]) {
        let killed = job.cell(index);
        if let Some(cell) = killed.filter(|it| it.reason == Some(Reason::OutOfMemory)) {
            job.set(index, cell.queued());
        }
    }
    d.push(JobChange::Spec(id, Arc::new(spec)));
    let message = format!("raised the memory limit from {before} to {limit} for the retries");
    d.event("job.memory_raised", Subject::Job(id), None, message);
}

/// The limit after one step. It stops at the quota and the largest node, above which a retry would wait forever.
fn next_limit(state: &State, spec: &JobSpec) -> Option<Bytes> {
    let wanted = Resources {
        memory: spec.raised_memory()?,
        ..spec.resources
    };
    let nodes = state.nodes().map(|node| node.record()).filter(|node| {
        node.state != NodeState::Offline
            && spec.reserves().fits(&node.capacity)
            && infeasible_reason(node, spec).is_none()
    });
    let pools = state.pools().filter(|it| pool_mismatch(it, spec).is_none());
    let sizes = nodes.map(|node| node.capacity.memory);
    let largest = sizes.chain(pools.map(|it| it.spec.machine.memory)).max();
    let quota = state
        .namespace(&spec.namespace)
        .and_then(|it| it.quota.memory);
    let overhead = spec.isolation.reserves(wanted).memory.0 - wanted.memory.0;
    let ceilings = [largest, quota].into_iter().flatten();
    let limit = ceilings
        .map(|size| Bytes::mib(size.0.saturating_sub(overhead) >> 20))
        .fold(wanted.memory, Bytes::min);
    (limit > spec.resources.memory).then_some(limit)
}
