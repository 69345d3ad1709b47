//! Submits a job that starts with some tasks completed, because earlier jobs have their results.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{JobId, Reason, Rejection, RunReport, TaskState, TimeMs};

use super::{submit, task};
use crate::decide::draft::ChangeBuilder;
use crate::{Cell, Change, Changes, Job, JobChange, Reply, ResultRecord, State, Submission};

/// Each record of `reused` has its index in the new job, and names the node that has its files.
/// The job completes at once if no task is left. Reused tasks are not charged again.
pub(crate) fn submit_reusing(
    d: &mut ChangeBuilder<'_>,
    s: &Submission,
    reused: &[ResultRecord],
) -> Result<Reply, Rejection> {
    check(s, reused)?;
    let reply = submit::submit(d, s)?;
    if reused.is_empty() {
        return Ok(reply);
    }
    let added = d.changes.iter().rev().find_map(|change| match change {
        Change::Job(JobChange::Added(record, spec)) if record.id == s.id => {
            Some(Job::new(record.clone(), Arc::clone(spec)))
        }
        _ => None,
    });
    // A failed dependency has cancelled the job, or another cluster runs all of it.
    if let Some(job) = added.filter(|it| !it.record.state.is_final() && it.record.remote.is_none())
    {
        d.edit_added_job(&job, |d| complete(d, s.id, reused));
    }
    Ok(reply)
}

fn check(s: &Submission, reused: &[ResultRecord]) -> Result<(), Rejection> {
    let mut seen = BTreeSet::new();
    let invalid = reused.iter().find(|record| {
        let is_aggregate = s
            .spec
            .sweep()
            .is_some_and(|it| it.is_aggregate(record.index));
        record.state != TaskState::Completed
            || record.index >= s.spec.task_count()
            || is_aggregate
            || !seen.insert(record.index)
    });
    invalid.map_or(Ok(()), |record| {
        let why = format!("task {} of {} cannot be reused", record.index, s.spec.name);
        Err(Rejection::new(Reason::Invalid, why))
    })
}

fn complete(d: &mut ChangeBuilder<'_>, id: JobId, reused: &[ResultRecord]) {
    let now = d.now;
    for earlier in reused {
        let cell = Cell::UNTOUCHED.assigned(earlier.node);
        let record = ResultRecord {
            attempt: cell.attempt,
            recorded: now,
            // Totals over tasks must count the CPU time only in the job that used it.
            report: RunReport {
                cpu_us: 0,
                ..earlier.report.clone()
            },
            ..earlier.clone()
        };
        task::end(d, id, cell, record, TaskState::Completed, earlier.reason);
    }
    // Otherwise the first assignment starts the job, and with it a sweep's budget.
    if let Some(job) = d.job(id)
        && job.counts.finished() == job.counts.total()
    {
        job.record_mut().started = Some(now);
    }
}

/// Decides the submission on its own, without the pipeline command that carries it.
///
/// # Errors
/// Fails if the job is refused, or a record is not a result of one of its tasks.
pub fn decide_reuse(
    state: &State,
    submission: &Submission,
    reused: &[ResultRecord],
    now: TimeMs,
) -> Result<Changes, Rejection> {
    let mut d = ChangeBuilder::new(state, now);
    let reply = submit_reusing(&mut d, submission, reused)?;
    Ok(d.finish(reply))
}
