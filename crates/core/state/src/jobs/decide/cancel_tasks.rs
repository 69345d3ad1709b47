//! Cancels individual tasks while the rest of the job continues.

use prism_types::{JobId, Reason, Rejection, TaskState};

use super::settle;
use crate::decide::draft::ChangeBuilder;
use crate::{Job, Reply, Subject};

/// Rejects task indices that are out of range.
pub(crate) fn check_indices(job: &Job, tasks: &[u32]) -> Result<(), Rejection> {
    let total = job.record.tasks;
    match tasks.iter().find(|index| **index >= total) {
        None => Ok(()),
        Some(index) => Err(Rejection::new(
            Reason::NotFound,
            format!(
                "job {} has no task {index}: its {total} tasks are numbered from 0",
                job.id()
            ),
        )),
    }
}

/// Cancels queued tasks immediately. Running tasks are stopped, and finish when their node confirms
/// it. Finished tasks are unchanged.
pub(crate) fn cancel(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    tasks: &[u32],
) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    crate::federation::decide::require_local(job, "cancel tasks of")?;
    check_indices(job, tasks)?;
    let Some(job) = d.job(id) else {
        return Ok(Reply::Ok);
    };
    let mut placed = Vec::new();
    let mut cancelled_any = false;
    for index in tasks.iter().copied() {
        let Some(cell) = job.cell(index) else {
            continue;
        };
        match cell.state {
            TaskState::Queued | TaskState::Retrying => {
                job.set(
                    index,
                    cell.ended(TaskState::Cancelled, Some(Reason::Cancelled)),
                );
            }
            TaskState::Assigned | TaskState::Running => {
                job.set(index, cell.stopping());
                placed.push(index);
            }
            _ => continue,
        }
        cancelled_any = true;
    }
    if !cancelled_any {
        let subject = if tasks.len() == 1 {
            "the task has"
        } else {
            "these tasks have"
        };
        return Err(Rejection::new(
            Reason::WrongState,
            format!("{subject} already finished; nothing was changed"),
        ));
    }
    settle::stop(d, id, placed, Reason::Cancelled);
    let caller = d
        .caller_name
        .as_ref()
        .map_or_else(|| "by request".to_owned(), |caller| format!("by {caller}"));
    let listed: Vec<String> = tasks.iter().take(20).map(u32::to_string).collect();
    let more = if tasks.len() > listed.len() {
        ", …"
    } else {
        ""
    };
    d.event(
        "job.tasks_cancelled",
        Subject::Job(id),
        Some(Reason::Cancelled),
        format!("tasks {}{more} cancelled {caller}", listed.join(", ")),
    );
    Ok(Reply::Ok)
}
