//! A sweep that is good enough: its beams end now, with what they have reached, and its aggregate runs over that.

use prism_types::{JobId, Reason, Rejection, TaskState};

use super::draft::Draft;
use super::settle;
use crate::job::aggregate_of;
use crate::{BeamRecord, Reply, Subject};

/// How the record of such a sweep tells of it.
pub(crate) const FINISHED: &str = "finished on request";

pub(super) fn finish(d: &mut Draft<'_>, id: JobId) -> Result<Reply, Rejection> {
    let known = d.known_job(id)?;
    let refuse = |why: &str| Err(Rejection::new(Reason::WrongState, format!("{id} {why}")));
    if known.spec.sweep().is_none() {
        return refuse("is no sweep");
    }
    if known.record.state.is_final() || known.record.cancel.is_some() {
        return refuse("is over, or about to be; nothing was changed");
    }
    let aggregate = aggregate_of(&known.spec);
    let Some(job) = d.job(id) else {
        return Ok(Reply::Ok);
    };
    let is_beam = |index: &u32| Some(*index) != aggregate;
    let mut waiting = job.tasks_in(&[TaskState::Queued, TaskState::Retrying]);
    let mut placed = job.tasks_in(&[TaskState::Assigned, TaskState::Running]);
    waiting.retain(is_beam);
    placed.retain(is_beam);
    for index in &waiting {
        if let Some(cell) = job.cell(*index) {
            let cell = cell.ended(TaskState::Cancelled, Some(Reason::Cancelled));
            job.set(*index, cell);
        }
    }
    for index in &placed {
        let beam = job.beam(*index).cloned().unwrap_or_default();
        let stopped = true;
        job.beams.insert(*index, BeamRecord { stopped, ..beam });
    }
    let (begun, left) = (placed.len(), waiting.len());
    let message = format!("{FINISHED}: {left} beams were not begun, and {begun} ended early");
    job.record_mut().message.clone_from(&message);
    settle::stop(d, id, placed, Reason::EarlyStopped);
    d.event("sweep.finishing", Subject::Job(id), None, message);
    Ok(Reply::Ok)
}
