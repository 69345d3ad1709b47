//! Finishes a sweep early, on request or when its time budget expires. Stops its beams (trials) and
//! runs the aggregate task on the results so far.

use prism_types::{JobId, NodeNo, Reason, Rejection, TaskState};

use super::{settle, task};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::aggregate_task_index;
use crate::{EarlyFinish, Reply, Subject};

pub(crate) fn finish(d: &mut ChangeBuilder<'_>, id: JobId) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    crate::federation::decide::require_local(job, "finish")?;
    let reject = |why: &str| Err(Rejection::new(Reason::WrongState, format!("{id} {why}")));
    if job.spec.sweep().is_none() {
        return reject("is not a sweep");
    }
    if job.record.state.is_final() || job.record.cancel.is_some() {
        return reject("has finished or is being cancelled; nothing was changed");
    }
    if job.early_finish() != EarlyFinish::Now && !job.beams_finished() {
        stop_beams(d, id, "finished on request");
    }
    Ok(Reply::Ok)
}

/// Finishes the sweeps whose budget is used up.
pub(crate) fn tick(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    for (_, id) in state
        .index
        .jobs
        .budgets
        .iter()
        .take_while(|(at, _)| *at <= now)
    {
        if let Some(budget) = state.jobs.get(id).and_then(|job| job.spec.budget) {
            stop_beams(
                d,
                *id,
                &format!(
                    "the budget of {budget} is used up; run the same file with a different `budget` to continue"
                ),
            );
        }
    }
}

fn stop_beams(d: &mut ChangeBuilder<'_>, id: JobId, why: &str) {
    let Some(job) = d.job(id) else { return };
    let aggregate = aggregate_task_index(&job.job.spec);
    let is_beam = |index: &u32| Some(*index) != aggregate;
    let mut waiting = job.tasks_in(&[TaskState::Queued, TaskState::Retrying]);
    let mut placed = job.tasks_in(&[TaskState::Assigned, TaskState::Running]);
    waiting.retain(is_beam);
    placed.retain(is_beam);
    // These beams were interrupted after they had reported a metric.
    let has_metric = |index: &mut u32| job.beam(*index).is_some_and(|beam| !beam.line.is_empty());
    let interrupted = waiting.extract_if(.., has_metric);
    let interrupted: Vec<_> = interrupted
        .filter_map(|index| Some((index, job.cell(index)?)))
        .collect();
    for index in &waiting {
        if let Some(cell) = job.cell(*index) {
            let cell = cell.ended(TaskState::Cancelled, Some(Reason::Cancelled));
            job.set(*index, cell);
        }
    }
    for index in &placed {
        job.beam_mut(*index).stopped = true;
    }
    job.sweep_mut().finish = EarlyFinish::Now;
    let message = format!("{why}; beams that have no result yet are skipped");
    let record = job.record_mut();
    // Unpause so that the aggregate can run.
    record.paused = false;
    record.prepend_message(&message);
    for (index, cell) in interrupted {
        let record = task::unreported_result(index, cell, NodeNo(0), d.now, "it was interrupted");
        task::stopped_early(d, id, cell, record);
    }
    settle::stop(d, id, placed, Reason::EarlyStopped);
    d.event("sweep.finishing", Subject::Job(id), None, message);
}
