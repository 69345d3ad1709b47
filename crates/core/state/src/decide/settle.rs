//! Updates the jobs that a decision touched: failure limits, aggregates without input, unused concurrency slots,
//! completion and dependent jobs.

use std::collections::BTreeMap;

use prism_types::{JobId, JobState, Name, NodeNo, Reason, TaskRef, TaskState};

use super::best_of;
use super::draft::ChangeBuilder;
use crate::job::{aggregate_of, beams_over};
use crate::{Action, EarlyFinish, JobRecord, Subject};

/// Settles every touched job, and the jobs touched by that.
pub(super) fn settle(d: &mut ChangeBuilder<'_>) {
    let mut todo = d.touched_jobs();
    while let Some(id) = todo.pop() {
        best_of::when_released(d, id);
        limit_failures(d, id);
        drop_aggregate(d, id);
        shrink_lanes(d, id);
        todo.extend(end(d, id));
    }
}

fn limit_failures(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let failed = job.counts.of(TaskState::Failed);
    let too_many = job.job.spec.max_failures.is_some_and(|max| failed > max);
    let open = !job.record().state.is_final() && job.record().cancel.is_none();
    // Those of before do not stop what is run again.
    let one_more = failed > job.job.counts.of(TaskState::Failed);
    if too_many && one_more && open {
        let tasks = if failed == 1 { "task" } else { "tasks" };
        let message = format!("{failed} {tasks} failed, which is more than max_failures allows");
        cancel(d, id, Reason::TooManyFailures, message);
    }
}

/// An aggregate over no result at all has nothing to do.
fn drop_aggregate(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    let Some(index) = aggregate_of(&job.job.spec) else {
        return;
    };
    let nothing =
        beams_over(&job.job.spec, &job.counts) && job.counts.of(TaskState::Completed) == 0;
    if let Some(cell) = job.cell(index)
        && nothing
        && cell.state == TaskState::Queued
    {
        job.set(
            index,
            cell.ended(TaskState::Cancelled, Some(Reason::DependencyFailed)),
        );
    }
}

fn shrink_lanes(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(job) = d.job(id) else { return };
    for no in job.touched_nodes() {
        let Some(job) = d.job(id) else { return };
        let placed = job.placed_on(no);
        if job.lanes_on(no) > placed {
            d.set_lanes(id, no, placed);
        }
    }
}

/// Ends the job if all its tasks are over; gives the jobs that this touches.
fn end(d: &mut ChangeBuilder<'_>, id: JobId) -> Vec<JobId> {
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
        // What was not begun was not wanted any more.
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
    let is_told = !record.message.is_empty() && !record.notes.is_warning;
    if !is_told && state != JobState::Completed {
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
    release(d, id, state)
}

/// Why a job cannot run that was to run after this one. Of a chain, the first that did not complete is named in all that follow.
pub(super) fn cut_off_by(record: &JobRecord, name: &Name) -> String {
    if record.cancel == Some(Reason::DependencyFailed) {
        return record.message.clone();
    }
    let ended = format!("it depends on job {name}, which ended as {}", record.state);
    match record.message.is_empty() {
        true => ended,
        false => format!("{ended}: {}", record.message),
    }
}

/// Lets the jobs that waited for this one go on, or cancels them.
fn release(d: &mut ChangeBuilder<'_>, id: JobId, state: JobState) -> Vec<JobId> {
    let waiting = d.state.index.dependents.get(&id);
    let waiting: Vec<JobId> = waiting.into_iter().flatten().copied().collect();
    let Some(ended) = d.job(id) else {
        return waiting;
    };
    let message = cut_off_by(ended.record(), &ended.job.spec.name);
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

/// A job that waits for more than so many is written anew only when the last of them is over: its record names them all.
const TOLD_OF_EACH: usize = 256;

fn stop_waiting(d: &mut ChangeBuilder<'_>, id: JobId, over: JobId) {
    let Some(record) = d.record(id) else { return };
    let is_one_of_many = record.waiting_for.len() > TOLD_OF_EACH;
    let lives = |other: &JobId| d.record(*other).is_some_and(|r| !r.state.is_final());
    if is_one_of_many && record.waiting_for.iter().rev().any(lives) {
        return;
    }
    if let Some(job) = d.job(id) {
        job.record_mut()
            .waiting_for
            .retain(|other| !is_one_of_many && *other != over);
    }
}

/// Cancels a job: what waits is over at once, what is placed is stopped and over when its node says so.
pub(super) fn cancel(d: &mut ChangeBuilder<'_>, id: JobId, reason: Reason, message: String) {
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

/// Has nodes stop tasks that are placed on them.
pub(super) fn stop(d: &mut ChangeBuilder<'_>, id: JobId, placed: Vec<u32>, reason: Reason) {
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
