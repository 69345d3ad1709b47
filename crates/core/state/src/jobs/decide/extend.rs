//! Changes a sweep's points, aggregate or resources, or a job's limits, and keeps existing results.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, Reason, Rejection, TaskState};

use super::job_draft::JobDraft;
use super::{job, submit};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::{aggregate_of, locate};
use crate::{EarlyFinish, IncompleteBeams, Job, JobChange, Reply, Subject, Submission};

pub(crate) fn extend(
    d: &mut ChangeBuilder<'_>,
    to: &Submission,
    incomplete: &IncompleteBeams,
) -> Result<Reply, Rejection> {
    let id = to.id;
    let known = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &known.spec)?;
    crate::federation::decide::check_extension(known)?;
    check(known, &to.spec)?;
    submit::check_spec(d.state, to)?;
    if known.record.cancel == Some(Reason::DependencyFailed) {
        let why = format!("{id} has not run yet; retry it first");
        return Err(Rejection::new(Reason::DependencyFailed, why));
    }
    let waiting_for = job::pending_dependencies(d, known)?;
    submit::store_blobs(d, to);
    // The rest is decided on the job as the new spec leaves it.
    let mut grown = known.clone();
    grown.revise(Arc::clone(&to.spec));
    d.push(JobChange::Spec(id, Arc::clone(&to.spec)));
    let (number, _) = locate(known.record.tasks);
    if let Some(block) = grown.blocks.get(&number).cloned() {
        d.push(JobChange::Block {
            job: id,
            number,
            block,
        });
    }
    let mut draft = JobDraft::new(&grown);
    let mut again = again(&draft, &known.spec, incomplete)?;
    // Of a search that learns only the state knows the points.
    let is_outside = |index: &u32| {
        known
            .chosen(*index)
            .is_some_and(|chosen| !to.spec.can_have(&chosen.point))
    };
    again.retain(|index| !is_outside(index));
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
    job::reopen(d.state, &mut draft, &again, d.now);
    if draft.counts.of(TaskState::Cancelled) > 0 {
        // It goes on without these, so they are not missed.
        draft.sweep_mut().finish = EarlyFinish::Earlier;
    }
    if known.record.state.is_final() {
        draft.record_mut().waiting_for = waiting_for;
    }
    // Stored also where nothing of it changes but the number of tasks.
    d.push(JobChange::Put(draft.record().clone()));
    draft.into_changes(id, &mut d.changes);
    let added = grown.record.tasks - known.record.tasks;
    let message = format!("{added} tasks added, {} requeued", again.len());
    d.event("sweep.extended", Subject::Job(id), None, message);
    Ok(Reply::Ok)
}

pub(crate) fn retry_with(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    spec: &Arc<JobSpec>,
    only: Option<&[u32]>,
) -> Result<Reply, Rejection> {
    let known = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &known.spec)?;
    if !known.record.state.is_final() {
        let why = format!(
            "job {id} is still active, so its limits cannot change; wait for it, or cancel it first"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    }
    check(known, spec)?;
    d.push(JobChange::Spec(id, Arc::clone(spec)));
    job::retry(d, id, only, Some(spec))
}

fn check(known: &Job, new: &JobSpec) -> Result<(), Rejection> {
    let (id, old) = (known.id(), &*known.spec);
    if new.revision() != old.revision() + 1 || new.task_count() < known.record.tasks {
        let why =
            format!("{id} was extended by another request at the same time; nothing was changed");
        return Err(Rejection::new(Reason::WrongState, why));
    }
    job::check_retryable(known, aggregate_of(old))?;
    let fewer_at_once = new.concurrency.is_some_and(|most| most < known.slots_total);
    if known.counts.placed() > 0 && new.resources != old.resources || fewer_at_once {
        let why = format!(
            "running beams of {id} use different `resources` or exceed the new `concurrency`; extend the sweep after it finishes, or cancel it first"
        );
        return Err(Rejection::new(Reason::WrongState, why));
    }
    Ok(())
}

/// Which of the tasks that it had run again.
fn again(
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
    let (has_more, sums_anew) = (beams(new) > beams(old), aggregate(old) != aggregate(new));
    let is_mended = sums_anew || draft.counts.of(TaskState::Failed) > 0;
    let has_stages = new.sweep().is_some_and(|s| s.has_stages());
    let mut again = job::incomplete(draft, has_more || new.budget != old.budget || !is_mended);
    again.retain(|index| match draft.cell(*index).map(|cell| cell.state) {
        Some(TaskState::Failed) => retry,
        // New stages go on from those that were left out.
        _ => {
            has_stages
                || wanted.binary_search(index).is_ok()
                || retry && draft.record().cancel.is_some()
        }
    });
    if again.is_empty() && !has_more && !sums_anew && draft.record().state.is_final() {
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
        // Who has added a point to its list wants that, and not all of them anew.
        let given = |spec: &JobSpec| {
            Some(
                spec.sweep()
                    .filter(|s| s.is_adaptive())?
                    .plan()?
                    .given
                    .len(),
            )
        };
        let reason = match given(new) > given(old) {
            true => Reason::WrongState,
            false => Reason::Conflict,
        };
        return Err(Rejection::new(reason, why));
    }
    Ok(again)
}
