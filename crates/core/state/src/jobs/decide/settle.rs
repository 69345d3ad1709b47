//! Updates the jobs that a decision touched: failure limits, aggregates without input, unused concurrency slots,
//! completion and dependent jobs.

use std::collections::BTreeMap;

use prism_types::{JobId, JobState, Name, NodeNo, Reason, TaskRef, TaskState};

use super::best_of;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::{aggregate_task_index, beams_finished};
use crate::{Action, EarlyFinish, JobRecord, Subject};

/// Updates every job that the decision touched, and transitively their dependents.
pub(crate) fn settle(d: &mut ChangeBuilder<'_>) {
    let mut todo = d.touched_jobs();
    while let Some(id) = todo.pop() {
        best_of::substitute_on_unblock(d, id);
        limit_failures(d, id);
        drop_aggregate(d, id);
        release_idle_slots(d, id);
        super::memory_step::wake_retries(d, id);
        todo.extend(finish_if_done(d, id));
    }
}

fn limit_failures(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let failed = job.counts.of(TaskState::Failed);
    let too_many = job.job.spec.max_failures.is_some_and(|max| failed > max);
    let open = !job.record().state.is_final() && job.record().cancel.is_none();
    // Only a new failure triggers the limit, so that earlier failures do not cancel a retry.
    let has_new_failure = failed > job.job.counts.of(TaskState::Failed);
    if too_many && has_new_failure && open {
        let tasks = if failed == 1 { "task" } else { "tasks" };
        let message = format!("{failed} {tasks} failed, which is more than max_failures allows");
        cancel(d, id, Reason::TooManyFailures, message);
    }
}

/// Cancels the aggregate if no beam completed, since it would have no input.
fn drop_aggregate(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let Some(index) = aggregate_task_index(&job.job.spec) else {
        return;
    };
    let no_results =
        beams_finished(&job.job.spec, &job.counts) && job.counts.of(TaskState::Completed) == 0;
    if let Some(cell) = job.cell(index)
        && no_results
        && cell.state == TaskState::Queued
    {
        job.set(
            index,
            cell.ended(TaskState::Cancelled, Some(Reason::DependencyFailed)),
        );
    }
}

fn release_idle_slots(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    for no in job.touched_nodes() {
        let Some(job) = d.job(id) else { return };
        let placed = job.placed_on(no);
        if job.slots_on(no) > placed {
            d.set_slots(id, no, placed);
        }
    }
}

/// Finishes the job if all its tasks have finished. Returns the affected dependents.
fn finish_if_done(d: &mut ChangeBuilder<'_>, id: JobId) -> Vec<JobId> {
    let now = d.now;
    let Some(job) = d.job(id) else {
        return Vec::new();
    };
    let tasks = job.job.record.tasks;
    if job.record().state.is_final() || job.counts.finished() < tasks {
        return Vec::new();
    }
    let completed = job.counts.of(TaskState::Completed);
    let failed = job.counts.of(TaskState::Failed);
    let cancel = job.record().cancel;
    let state = match cancel {
        _ if completed == tasks => JobState::Completed,
        // The remaining beams were skipped deliberately by an early finish.
        None if completed > 0
            && failed == 0
            && job
                .sweep()
                .is_some_and(|sweep| sweep.finish != EarlyFinish::No) =>
        {
            JobState::Completed
        }
        Some(Reason::TooManyFailures) => JobState::Failed,
        Some(_) => JobState::Cancelled,
        None if completed == 0 && failed == 0 && job.sweep().is_none() => JobState::Cancelled,
        None if completed == 0 => JobState::Failed,
        None => JobState::PartiallyCompleted,
    };
    let record = job.record_mut();
    record.state = state;
    record.finished = Some(now);
    record.paused = false;
    record.update_message_for_finish();
    if state == JobState::Completed && completed < tasks && record.message.is_empty() {
        record.set_message(format!(
            "{} beams were skipped on request",
            tasks - completed
        ));
    }
    let has_explanation = !record.message.is_empty() && !record.notes.is_warning;
    if !has_explanation && state != JobState::Completed {
        record.set_message(format!(
            "{completed} of {tasks} tasks completed, {failed} failed"
        ));
        if let cancelled @ 1.. = tasks - completed - failed {
            record.message.push_str(&format!(", {cancelled} cancelled"));
        }
    }
    let message = match state {
        JobState::Completed if completed == tasks => format!("all {tasks} tasks completed"),
        _ => record.message.clone(),
    };
    let kind = match state {
        JobState::Completed => "job.completed",
        JobState::PartiallyCompleted => "job.partially_completed",
        JobState::Cancelled => "job.cancelled",
        _ => "job.failed",
    };
    d.event(kind, Subject::Job(id), cancel, message);
    release_dependents(d, id, state)
}

/// The message for a job whose dependency did not complete. Every job in a chain names the original cause.
pub(crate) fn dependency_failure_message(record: &JobRecord, name: &Name) -> String {
    if record.cancel == Some(Reason::DependencyFailed) {
        return record.message.clone();
    }
    let ended = format!("it depends on job {name}, which ended as {}", record.state);
    match record.message.is_empty() {
        true => ended,
        false => format!("{ended}: {}", record.message),
    }
}

/// Unblocks or cancels the jobs that waited for this one.
fn release_dependents(d: &mut ChangeBuilder<'_>, id: JobId, state: JobState) -> Vec<JobId> {
    let waiting = d.state.index.jobs.dependents.get(&id);
    let waiting: Vec<JobId> = waiting.into_iter().flatten().copied().collect();
    let Some(ended) = d.job(id) else {
        return waiting;
    };
    let message = dependency_failure_message(ended.record(), &ended.job.spec.name);
    for dependent in &waiting {
        let Some(job) = d.job(*dependent) else {
            continue;
        };
        if job.record().state.is_final() || job.record().cancel.is_some() {
            continue;
        }
        if job.record().accepts(id, state) {
            stop_waiting(d, *dependent, id);
        } else {
            cancel(d, *dependent, Reason::DependencyFailed, message.clone());
        }
    }
    waiting
}

/// A job waiting for more dependencies than this is rewritten only when the last one finishes,
/// because its record lists them all.
const INCREMENTAL_DEPENDENCIES_MAX: usize = 256;

fn stop_waiting(d: &mut ChangeBuilder<'_>, id: JobId, finished: JobId) {
    let Some(record) = d.record(id) else { return };
    let has_many = record.waiting_for.len() > INCREMENTAL_DEPENDENCIES_MAX;
    let is_active = |other: &JobId| d.record(*other).is_some_and(|r| !r.state.is_final());
    if has_many && record.waiting_for.iter().rev().any(is_active) {
        return;
    }
    if let Some(job) = d.job(id) {
        job.record_mut()
            .waiting_for
            .retain(|other| !has_many && *other != finished);
    }
}

/// Cancels a job. Waiting tasks finish immediately; assigned tasks finish when their node confirms the stop.
pub(crate) fn cancel(d: &mut ChangeBuilder<'_>, id: JobId, reason: Reason, message: String) {
    let Some(job) = d.job(id) else { return };
    let record = job.record_mut();
    record.cancel = Some(reason);
    record.set_message(message);
    if record.remote.as_ref().is_some_and(|run| run.job.is_some()) {
        // The job ends when the cluster that runs it reports the cancellation.
        return;
    }
    if let Some(run) = &mut record.remote {
        (run.unknown_since, run.error) = (None, None);
    }
    for index in job.tasks_in(&[TaskState::Queued, TaskState::Retrying]) {
        if let Some(cell) = job.cell(index) {
            job.set(index, cell.ended(TaskState::Cancelled, Some(reason)));
        }
    }
    let placed = job.tasks_in(&[TaskState::Assigned, TaskState::Running]);
    stop(d, id, placed, reason);
}

/// Orders nodes to stop the given assigned tasks.
pub(crate) fn stop(d: &mut ChangeBuilder<'_>, id: JobId, placed: Vec<u32>, reason: Reason) {
    let Some(job) = d.job(id) else { return };
    let mut stop: BTreeMap<NodeNo, Vec<TaskRef>> = BTreeMap::new();
    for index in placed {
        if let Some(cell) = job.cell(index)
            && let Some(no) = cell.placed_on()
        {
            stop.entry(no).or_default().push(TaskRef {
                job: id,
                index,
                attempt: cell.attempt,
            });
        }
    }
    for (no, tasks) in stop {
        if let Some(node) = d.state.node_id(no) {
            d.actions.push(Action::StopTasks {
                node,
                tasks,
                reason,
            });
        }
    }
}
