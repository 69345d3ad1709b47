//! Applies a status report from the remote cluster that runs a job to the job's local record.

use std::sync::Arc;

use prism_types::{JobState, Reason, Rejection, TaskState};

use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::job_draft::JobDraft;
use crate::{BestTrial, Cell, Counts, EarlyFinish, Job, RemoteReport, Subject};

pub(super) fn apply(
    d: &mut ChangeBuilder<'_>,
    job: &Job,
    report: &RemoteReport,
) -> Result<(), Rejection> {
    let (counts, now) = (checked_counts(job, report)?, d.now);
    let Some(draft) = d.job(job.id()) else {
        return Ok(());
    };
    set_best(draft, report.best.as_ref());
    let record = draft.record_mut();
    if let Some(run) = &mut record.remote {
        run.counts = Some(counts);
        run.error.take_if(|_| run.unknown_since.is_none());
    }
    // Keep the message of a local cancellation, because it names the user who requested it.
    if record.cancel.is_none() && record.message != report.message {
        record.set_message(report.message.clone());
    }
    let has_run = counts.of(TaskState::Completed) + counts.of(TaskState::Failed) > 0;
    let starts = record.started.is_none() && (has_run || report.state == JobState::Running);
    if starts {
        record.started = Some(report.started.unwrap_or(now).min(now).max(record.created));
    }
    if report.state.is_final() {
        finish(draft, report, counts);
    } else {
        record.state = report.state;
    }
    if let Some((_, run)) = job.remote().filter(|_| starts) {
        let message = format!("started on cluster {}", run.cluster);
        d.event("job.running", Subject::Job(job.id()), None, message);
    }
    Ok(())
}

/// Validates the reported task counts. The remote cluster is not trusted to uphold this cluster's invariants.
fn checked_counts(job: &Job, report: &RemoteReport) -> Result<Counts, Rejection> {
    let mut counts = Counts::default();
    for (state, number) in &report.counts {
        counts.0[*state as usize] = *number;
    }
    let total: u64 = counts.0.iter().copied().map(u64::from).sum();
    let tasks = job.record.tasks;
    if total != u64::from(tasks) || report.state.is_final() != (counts.finished() == tasks) {
        let message = format!(
            "it reports {total} tasks in state {}, which does not match the job's {tasks} tasks",
            report.state
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    Ok(counts)
}

/// Marks the job's tasks as finished, so that it finishes and releases its dependents like any other job.
///
/// Only the totals per state are accurate. The state of each individual task is known only to the remote cluster.
fn finish(draft: &mut JobDraft<'_>, report: &RemoteReport, counts: Counts) {
    let states = [
        TaskState::Completed,
        TaskState::Failed,
        TaskState::Cancelled,
    ];
    let task_states = states
        .into_iter()
        .flat_map(|state| (0..counts.of(state)).map(move |_| state));
    for (index, state) in (0..).zip(task_states) {
        draft.set(index, Cell::UNTOUCHED.ended(state, None));
    }
    let skipped_beams = report.state == JobState::Completed && counts.of(TaskState::Cancelled) > 0;
    if skipped_beams && draft.sweep().is_some() {
        draft.sweep_mut().finish = EarlyFinish::Now;
    }
    let record = draft.record_mut();
    if record.cancel.is_some() && report.reason.is_none() {
        // The job ended before the cancellation arrived.
        record.set_message(report.message.clone());
    }
    record.cancel = report.reason.map(|reason| record.cancel.unwrap_or(reason));
    if let Some(run) = &mut record.remote {
        (run.unknown_since, run.error) = (None, None);
    }
}

/// Replaces a sweep's best beam (trial).
pub(super) fn set_best(draft: &mut JobDraft<'_>, best: Option<&(BestTrial, Arc<str>)>) {
    let Some(old) = draft.sweep().map(|sweep| sweep.best.clone()) else {
        return;
    };
    let best = best.filter(|(best, _)| best.index < draft.job.record.tasks);
    if old.as_ref() == best.map(|(best, _)| best) {
        return;
    }
    draft.sweep_mut().best = best.map(|(best, _)| best.clone());
    // Only an adaptive search stores the parameter values of its beams.
    if !draft
        .job
        .spec
        .sweep()
        .is_some_and(|sweep| sweep.is_adaptive())
    {
        return;
    }
    if let Some(old) = old {
        draft.beam_mut(old.index).chosen = None;
    }
    if let Some((best, point)) = best {
        draft.beam_mut(best.index).chosen = Some(prism_spec::ChosenPoint {
            point: Arc::clone(point),
            parent: None,
            value: None,
        });
    }
}

/// Makes a job active again after the other cluster has requeued some of its tasks.
pub(super) fn retried(d: &mut ChangeBuilder<'_>, job: &Job) {
    let Some(draft) = d.job(job.id()) else { return };
    if job.record.state.is_final() {
        (0..job.record.tasks).for_each(|index| draft.set(index, Cell::UNTOUCHED));
        if job.early_finish() != EarlyFinish::No {
            draft.sweep_mut().finish = EarlyFinish::No;
        }
        let record = draft.record_mut();
        (record.state, record.finished, record.cancel) = (JobState::Queued, None, None);
        record.set_message(String::new());
    }
    let Some(run) = &mut draft.record_mut().remote else {
        return;
    };
    run.generation += 1;
    run.counts.take_if(|_| job.record.state.is_final());
    run.paused &= !job.record.state.is_final();
    let message = format!("tasks requeued on cluster {}", run.cluster);
    crate::jobs::decide::job::block_dependents(d, job.id(), &Default::default());
    d.event("job.retried", Subject::Job(job.id()), None, message);
}
