//! Cancels individual tasks while the rest of the job continues.

use prism_types::{JobId, Reason, Rejection, TaskState};

use super::settle;
use crate::decide::draft::ChangeBuilder;
use crate::{Job, Reply, Subject};

/// Refuses numbers that a job does not have.
pub(crate) fn known(job: &Job, tasks: &[u32]) -> Result<(), Rejection> {
    let all = job.record.tasks;
    match tasks.iter().find(|index| **index >= all) {
        None => Ok(()),
        Some(index) => Err(Rejection::new(
            Reason::NotFound,
            format!(
                "job {} has no task {index}: its {all} tasks are numbered from 0",
                job.id()
            ),
        )),
    }
}

/// What waits is over at once; what runs is stopped, and over when its node says so. Those that are over already stay as they are.
pub(crate) fn cancel(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    tasks: &[u32],
) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    crate::federation::decide::require_local(job, "cancel tasks of")?;
    known(job, tasks)?;
    let Some(job) = d.job(id) else {
        return Ok(Reply::Ok);
    };
    let mut placed = Vec::new();
    let mut any = false;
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
        any = true;
    }
    if !any {
        let one = if tasks.len() == 1 {
            "the task has"
        } else {
            "these tasks have"
        };
        return Err(Rejection::new(
            Reason::WrongState,
            format!("{one} already finished; nothing was changed"),
        ));
    }
    settle::stop(d, id, placed, Reason::Cancelled);
    let who = d
        .caller_name
        .as_ref()
        .map_or_else(|| "by request".to_owned(), |who| format!("by {who}"));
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
        format!("tasks {}{more} cancelled {who}", listed.join(", ")),
    );
    Ok(Reply::Ok)
}
