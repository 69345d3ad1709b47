//! Changes a sweep's points, aggregate or resources, or a job's limits, and keeps existing results.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, Reason, Rejection, TaskState};

use super::job_draft::JobDraft;
use super::{inputs, job, submit};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::{aggregate_task_index, locate};
use crate::{EarlyFinish, IncompleteBeams, Job, JobChange, Reply, Subject, Submission};

pub(crate) fn extend(
    d: &mut ChangeBuilder<'_>,
    to: &Submission,
    incomplete: &IncompleteBeams,
) -> Result<Reply, Rejection> {
    let id = to.id;
    let stored = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &stored.spec)?;
    crate::federation::decide::check_extension(stored)?;
    check_revision(stored, &to.spec)?;
    submit::check_spec(d.state, to)?;
    if stored.record.cancel == Some(Reason::DependencyFailed) {
        let why = format!("{id} has not run yet; retry it first");
        return Err(Rejection::new(Reason::DependencyFailed, why));
    }
    let waiting_for = job::pending_dependencies(d, stored)?;
    submit::store_blobs(d, to);
    // The remaining steps operate on the job with its new spec applied.
    let mut extended = stored.clone();
    extended.replace_spec(Arc::clone(&to.spec));
    d.push(JobChange::Spec(id, Arc::clone(&to.spec)));
    let (number, _) = locate(stored.record.tasks);
    if let Some(block) = extended.blocks.get(&number).cloned() {
        d.push(JobChange::Block {
            job: id,
            number,
            block,
        });
    }
    let mut draft = JobDraft::new(&extended);
    let mut requeued = requeued(&draft, &stored.spec, incomplete)?;
    // The points of an adaptive search are stored in the state rather than in the spec.
    let is_outside = |index: &u32| {
        stored
            .chosen(*index)
            .is_some_and(|chosen| !to.spec.contains_point(&chosen.point))
    };
    requeued.retain(|index| !is_outside(index));
    let outside = draft
        .tasks_in(&[TaskState::Failed])
        .into_iter()
        .filter(is_outside)
        .collect::<Vec<_>>();
    for index in incomplete.dropped.iter().chain(&outside) {
        if let Some(cell) = draft
            .cell(*index)
            .filter(|cell| cell.state == TaskState::Failed)
        {
            draft.set(*index, cell.ended(TaskState::Cancelled, cell.reason));
        }
    }
    inputs::check_unread(d.state, stored)?;
    job::reopen(d.state, &mut draft, &requeued, d.now);
    if draft.counts.of(TaskState::Cancelled) > 0 {
        // The sweep continues without the cancelled beams, so they do not count as incomplete.
        draft.sweep_mut().finish = EarlyFinish::Earlier;
    }
    if stored.record.state.is_final() {
        let record = draft.record_mut();
        if waiting_for.is_empty() {
            record.resolved.inputs = inputs::with_versions(d, &to.spec, &record.resolved.inputs)?;
        }
        record.waiting_for = waiting_for;
    }
    // Store the record even if only the task count changed.
    d.push(JobChange::Put(draft.record().clone()));
    draft.into_changes(id, &mut d.changes);
    let added = extended.record.tasks - stored.record.tasks;
    let message = format!("{added} tasks added, {} requeued", requeued.len());
    d.event("sweep.extended", Subject::Job(id), None, message);
    Ok(Reply::Ok)
}

pub(crate) fn retry_with(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    spec: &Arc<JobSpec>,
    only: Option<&[u32]>,
) -> Result<Reply, Rejection> {
    let stored = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &stored.spec)?;
    if !stored.record.state.is_final() {
        let why = format!(
            "job {id} is still active, so its limits cannot change; wait for it, or cancel it first"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    }
    check_revision(stored, spec)?;
    d.push(JobChange::Spec(id, Arc::clone(spec)));
    job::retry(d, id, only, Some(spec))
}

fn check_revision(stored: &Job, new: &JobSpec) -> Result<(), Rejection> {
    let (id, old) = (stored.id(), &*stored.spec);
    if new.revision() != old.revision() + 1 || new.task_count() < stored.record.tasks {
        let why = format!(
            "{id} was extended or updated by another request at the same time; nothing was changed"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    }
    job::check_retryable(stored, aggregate_task_index(old))?;
    let exceeds_concurrency = new
        .concurrency
        .is_some_and(|limit| limit < stored.slots_total && old.concurrency != Some(limit));
    if stored.counts.placed() > 0 && new.resources != old.resources || exceeds_concurrency {
        let why = format!(
            "running beams of {id} use different `resources` or exceed the new `concurrency`; extend the sweep after it finishes, or cancel it first"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    }
    Ok(())
}

/// Selects the existing tasks to run again.
fn requeued(
    draft: &JobDraft<'_>,
    old: &JobSpec,
    incomplete: &IncompleteBeams,
) -> Result<Vec<u32>, Rejection> {
    let (retry, wanted) = (incomplete.retry, &incomplete.wanted);
    let new = &*draft.job.spec;
    let aggregate = |spec: &JobSpec| {
        (
            spec.sweep().map(|s| s.aggregate.clone()),
            spec.aggregate_resources,
        )
    };
    let beams = |spec: &JobSpec| spec.sweep().map(|s| s.beam_count());
    let (has_more, aggregate_changed) = (beams(new) > beams(old), aggregate(old) != aggregate(new));
    let is_repair = aggregate_changed || draft.counts.of(TaskState::Failed) > 0;
    let has_stages = new.sweep().is_some_and(|s| s.has_stages());
    let mut requeued = job::incomplete(draft, has_more || new.budget != old.budget || !is_repair);
    requeued.retain(|index| match draft.cell(*index).map(|cell| cell.state) {
        Some(TaskState::Failed) => retry,
        // New stages resume from the beams that were skipped.
        _ => {
            has_stages
                || wanted.binary_search(index).is_ok()
                || retry && draft.record().cancel.is_some()
        }
    });
    if requeued.is_empty() && !has_more && !aggregate_changed && draft.record().state.is_final() {
        let why = match old.sweep().filter(|sweep| sweep.is_adaptive()) {
            Some(sweep) => format!(
                "the search size includes the {} beams that {} already has: ask for more than that",
                sweep.beam_count(),
                old.name
            ),
            None => format!(
                "{} already has all these points; to retry the failed ones, pass the file to `prismctl run`",
                old.name
            ),
        };
        // A user who added a point to the list wants that point, rather than a rerun of the whole sweep.
        let listed_count = |spec: &JobSpec| {
            Some(
                spec.sweep()
                    .filter(|s| s.is_adaptive())?
                    .plan()?
                    .given
                    .len(),
            )
        };
        let reason = match listed_count(new) > listed_count(old) {
            true => Reason::WrongState,
            false => Reason::Conflict,
        };
        return Err(Rejection::new(reason, why));
    }
    Ok(requeued)
}
