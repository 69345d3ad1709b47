//! Cancels, pauses, resumes and retries jobs.

use std::collections::BTreeSet;

use prism_spec::{AfterCondition, JobSpec};
use prism_types::{JobId, JobState, LEASE_WAIT, Reason, Rejection, TaskState, TimeMs};

use super::job_draft::JobDraft;
use super::{any_dependencies, cancel_tasks, inputs, settle, single, submit};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::job::aggregate_task_index;
use crate::{Action, Change, EarlyFinish, Job, JobChange, RemovedKind, Reply, State, Subject};

pub(super) fn already_finished(job: &Job, verb: &str) -> Rejection {
    Rejection::new(
        Reason::WrongState,
        format!(
            "job {} has finished ({}); it cannot be {verb}",
            job.id(),
            job.record.state
        ),
    )
}

pub(crate) fn cancel(d: &mut ChangeBuilder<'_>, id: JobId) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    if job.record.state == JobState::Cancelled || job.record.cancel.is_some() {
        return Ok(Reply::Ok);
    }
    if job.record.state.is_final() {
        return Err(already_finished(job, "cancelled"));
    }
    let message = match &d.caller_name {
        Some(caller) => format!("cancelled by {caller}"),
        None => "cancelled by request".to_owned(),
    };
    settle::cancel(d, id, Reason::Cancelled, message);
    d.event(
        "job.cancelling",
        Subject::Job(id),
        Some(Reason::Cancelled),
        format!("{} tasks are still on nodes", job.counts().placed()),
    );
    Ok(Reply::Ok)
}

/// The name of the job's first managed volume whose key matches.
fn managed_volume(job: &Job, matches_key: impl Fn(&str) -> bool) -> Option<&prism_types::Name> {
    let mut all = job.spec.attached.volumes.iter();
    all.find(|volume| volume.managed.as_deref().is_some_and(&matches_key))
        .map(|volume| &volume.name)
}

/// Cancels the jobs that need a volume on a removed node.
pub(crate) fn cancel_for_lost_volumes(d: &mut ChangeBuilder<'_>, node: &crate::NodeRecord) {
    let state = d.state;
    let is_lost = |key: &str| state.volume(key).is_some_and(|it| it.node == node.id);
    let fate = format!("was lost when node {} was removed", node.name);
    cancel_users_of(d, is_lost, &fate);
}

/// Cancels the active jobs that mount a matching volume. `fate` says what happened to that volume.
pub(crate) fn cancel_users_of(
    d: &mut ChangeBuilder<'_>,
    matches_key: impl Fn(&str) -> bool,
    fate: &str,
) {
    let state = d.state;
    for job in state.active_jobs().filter(|it| it.record.cancel.is_none()) {
        if let Some(name) = managed_volume(job, &matches_key) {
            let why = format!("its volume {name} {fate}");
            settle::cancel(d, job.id(), Reason::Cancelled, why);
        }
    }
}

pub(crate) fn pause(d: &mut ChangeBuilder<'_>, id: JobId) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    if job.record.state.is_final() {
        return Err(already_finished(job, "paused"));
    }
    if job.record.paused {
        return Ok(Reply::Ok);
    }
    crate::agents::decide::jobs::check_unlinked(d.state, id, "pause")?;
    set_paused(d, id, true);
    for no in job.tasks_by_node.keys() {
        if let Some(node) = d.state.node_id(*no) {
            d.actions.push(Action::Recall { node, job: id });
        }
    }
    let message = "running tasks continue; no new tasks will be scheduled".to_owned();
    d.event("job.paused", Subject::Job(id), None, message);
    Ok(Reply::Ok)
}

pub(crate) fn resume(d: &mut ChangeBuilder<'_>, id: JobId) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    if job.record.state.is_final() {
        let mut why = already_finished(job, "resumed");
        if job.record.state != JobState::Completed {
            why.message
                .push_str("; use `prismctl job retry` to rerun the tasks that did not complete");
        }
        return Err(why);
    }
    if job.record.paused {
        crate::agents::decide::jobs::check_unlinked(d.state, id, "resume")?;
        set_paused(d, id, false);
        d.event("job.resumed", Subject::Job(id), None, "resumed".to_owned());
    }
    Ok(Reply::Ok)
}

pub(crate) fn set_paused(d: &mut ChangeBuilder<'_>, id: JobId, paused: bool) {
    if let Some(job) = d.job(id) {
        job.record_mut().paused = paused;
    }
}

/// Runs failed and cancelled tasks again: all, or those of `only`.
pub(crate) fn retry(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    only: Option<&[u32]>,
    new_spec: Option<&JobSpec>,
) -> Result<Reply, Rejection> {
    let stored = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &stored.spec)?;
    crate::federation::decide::retry(d, stored, only.is_some())?;
    let is_lost = |key: &str| d.state.volume(key).is_none_or(crate::VolumeRecord::is_lost);
    if let Some(name) = managed_volume(stored, is_lost) {
        return Err(Rejection::new(
            Reason::WrongState,
            format!(
                "the job's volume {name} no longer exists; resubmit the job (prismctl run --new)"
            ),
        ));
    }
    cancel_tasks::check_indices(stored, only.unwrap_or_default())?;
    let mut waiting_for = pending_dependencies(d, stored)?;
    let dependents = transitive_dependents(d.state, id);
    waiting_for.extend(
        submit::active_predecessors(d.state, &stored.spec)
            .filter(|other| !dependents.contains(other)),
    );
    let any = any_dependencies::active(d.state, stored);
    waiting_for.extend(any.filter(|other| !dependents.contains(other)));
    crate::access::decide::namespace::admit_job(d.state, new_spec.unwrap_or(&stored.spec))?;
    let aggregate = aggregate_task_index(&stored.spec);
    check_retryable(stored, aggregate)?;
    check_none_stopping(stored, only)?;
    let (state, now) = (d.state, d.now);
    let Some(job) = d.job(id) else {
        return Ok(Reply::Retried { tasks: 0 });
    };
    let has_failures = stored.counts.of(TaskState::Failed) > 0;
    let mut retried = incomplete(job, only.is_some() || !has_failures);
    let problem = match only {
        None => "has no failed or cancelled task to retry",
        Some(only) => {
            retried.retain(|index| only.contains(index));
            "has no failed or cancelled task with these indexes; cancel a running task before retrying it"
        }
    };
    if retried.is_empty() {
        return Err(Rejection::new(
            Reason::WrongState,
            format!("job {id} {problem}"),
        ));
    }
    inputs::check_unread(state, stored)?;
    reopen(state, job, &retried, now);
    job.record_mut().waiting_for.clone_from(&waiting_for);
    block_dependents(d, id, &waiting_for);
    let tasks = u32::try_from(retried.len()).unwrap_or(u32::MAX);
    let message = format!("{tasks} tasks requeued");
    d.event("job.retried", Subject::Job(id), None, message);
    Ok(Reply::Retried { tasks })
}

/// When a job is reopened, makes its unstarted `some:` and `any:` dependents wait for it again,
/// unless that would create a cycle.
pub(crate) fn block_dependents(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    dependencies: &BTreeSet<JobId>,
) {
    let state = d.state;
    let later = state.jobs.range(id..).map(|(_, job)| job);
    for job in later.filter(|job| !job.record.state.is_final() && job.record.started.is_none()) {
        let follows = job.record.condition_on(id) == AfterCondition::SomeCompleted
            || (state.job(id)).is_some_and(|it| any_dependencies::refers_to(state, job, it));
        if follows
            && transitive_dependents(state, job.id()).is_disjoint(dependencies)
            && let Some(follower) = d.job(job.id())
        {
            follower.record_mut().waiting_for.insert(id);
        }
    }
}

/// The job's failed and cancelled tasks. Tasks skipped by a sweep's early finish are included only
/// with `include_skipped`.
pub(crate) fn incomplete(job: &JobDraft<'_>, include_skipped: bool) -> Vec<u32> {
    let finished_early = job.job.early_finish() != EarlyFinish::No && job.record().cancel.is_none();
    match finished_early && !include_skipped {
        true => job.tasks_in(&[TaskState::Failed]),
        false => job.tasks_in(&[TaskState::Failed, TaskState::Cancelled]),
    }
}

/// Reopens a job and requeues the given tasks.
pub(crate) fn reopen(state: &State, job: &mut JobDraft<'_>, retried: &[u32], now: TimeMs) {
    let spec = &job.job.spec;
    // The aggregate must rerun, because its input results will change.
    let stale = aggregate_task_index(spec)
        .filter(|a| job.cell(*a).is_some_and(|c| c.state != TaskState::Queued));
    for index in retried.iter().copied().chain(stale) {
        if let Some(cell) = job.cell(index) {
            let renewed = cell.renewed();
            let cell = match spec.single_instance && single::may_be_running(cell) {
                true => {
                    renewed.retrying(cell.reason.unwrap_or(Reason::Lost), now.after(LEASE_WAIT))
                }
                false => renewed,
            };
            job.set(index, cell);
        }
        if job.beam(index).is_some_and(|b| b.stopped) {
            job.beam_mut(index).stopped = false;
        }
    }
    let named = state.job_in(&spec.namespace, spec.name.as_str());
    if spec.sweep().is_some() && named.is_some_and(|named| named.id() != job.job.id()) {
        job.sweep_mut().reopened = now.max(state.latest_id_time());
    }
    let message = reset_later_points(job, retried).unwrap_or_default();
    if job.job.early_finish() != EarlyFinish::No {
        let has_skipped = job.counts.of(TaskState::Cancelled) > 0;
        job.sweep_mut().finish = if has_skipped {
            EarlyFinish::Earlier
        } else {
            EarlyFinish::No
        };
    }
    let record = job.record_mut();
    if record.state.is_final() {
        record.state = JobState::Queued;
        record.finished = None;
        // Restart the time budget.
        record.started = record.started.filter(|_| spec.budget.is_none());
    }
    record.cancel = None;
    record.set_message(message);
    record.failure_events = 0;
}

/// When a stage is retried, clears the points of retried beams in later stages, unless they ran
/// long enough to have saved a checkpoint. Returns a warning if beams of later stages have already
/// completed.
fn reset_later_points(job: &mut JobDraft<'_>, retried: &[u32]) -> Option<String> {
    let sweep = job.job.spec.sweep()?;
    let plan = sweep.plan()?;
    let (first, _) = retried
        .iter()
        .filter_map(|index| sweep.beam(*index))
        .find(|(beam, _)| !plan.is_final_rung(*beam))?;
    let next_stage = sweep.task_of(plan.runnable_beams(first)?);
    for index in retried.iter().filter(|index| **index >= next_stage) {
        if job.beam(*index).is_some_and(|beam| beam.step == 0) {
            job.beam_mut(*index).chosen = None;
        }
    }
    let later_completed = job.tasks_in(&[TaskState::Completed]).last() >= Some(&next_stage);
    later_completed.then(|| "the retried beams could not advance because later stages were already chosen; restart with --new to include them".to_owned())
}

/// Rejects a retry while the job is being cancelled or its aggregate is running.
pub(crate) fn check_retryable(job: &Job, aggregate: Option<u32>) -> Result<(), Rejection> {
    let id = job.id();
    let not_now = |why: String| Err(Rejection::retryable(Reason::WrongState, why));
    if job.record.cancel.is_some() && !job.record.state.is_final() {
        return not_now(format!(
            "job {id} is being cancelled; retry it after it stops"
        ));
    }
    let cell = aggregate.and_then(|index| job.cell(index));
    if cell.is_some_and(|cell| cell.placed_on().is_some()) {
        return not_now(format!(
            "the aggregate of {id} is running on the current results; retry after it finishes"
        ));
    }
    Ok(())
}

/// Rejects a retry that would skip a cancelled task which is still in its grace period.
fn check_none_stopping(job: &Job, only: Option<&[u32]>) -> Result<(), Rejection> {
    let is_stopping = |index: &u32| {
        job.cell(*index)
            .is_some_and(|cell| cell.stop_reason().is_some())
    };
    let found = match only {
        Some(only) => only.iter().copied().find(is_stopping),
        None => job
            .tasks_by_node
            .values()
            .flat_map(|placed| placed.iter())
            .find(is_stopping),
    };
    found.map_or(Ok(()), |index| {
        let why = format!(
            "task {index} of job {} is being cancelled; retry it after it stops",
            job.id()
        );
        Err(Rejection::retryable(Reason::WrongState, why))
    })
}

/// The job and its transitive dependents. Waiting for any of them would deadlock.
fn transitive_dependents(state: &State, id: JobId) -> BTreeSet<JobId> {
    let (mut found, mut todo) = (BTreeSet::from([id]), vec![id]);
    while let Some(id) = todo.pop() {
        let dependents = state.index.jobs.dependents.get(&id).into_iter().flatten();
        let dependents = dependents.copied().chain(state.cold_dependents(id));
        todo.extend(dependents.filter(|other| found.insert(*other)));
    }
    found
}

/// Whether a removed dependency of `job` may not have completed. If `job` has started, all its
/// dependencies were satisfied.
fn may_have_failed(state: &State, job: &Job, removed: JobId) -> bool {
    match state.removed.get(&removed.0) {
        Some(record) => {
            !matches!(record.kind, RemovedKind::Job(ended) if job.record.accepts(removed, ended))
        }
        None => job.record.started.is_none(),
    }
}

/// The jobs that this one still has to wait for.
pub(crate) fn pending_dependencies(
    d: &ChangeBuilder<'_>,
    job: &Job,
) -> Result<BTreeSet<JobId>, Rejection> {
    inputs::check_unchanged(d.state, job)?;
    let mut waiting = BTreeSet::new();
    for dep in &job.record.after {
        let state = d.state.job(*dep).map(|j| j.record.state);
        match state {
            None if may_have_failed(d.state, job, *dep) => {
                return Err(Rejection::new(
                    Reason::DependencyFailed,
                    format!(
                        "this job depends on job {dep}, which was removed and is not known to have completed; resubmit both"
                    ),
                ));
            }
            None => {}
            Some(state) if job.record.accepts(*dep, state) => {}
            Some(JobState::Queued | JobState::Running) => {
                waiting.insert(*dep);
            }
            Some(state) => {
                return Err(Rejection::new(
                    Reason::DependencyFailed,
                    format!(
                        "this job depends on job {dep}, which ended as {state}; retry that job first, or resubmit both"
                    ),
                ));
            }
        }
    }
    Ok(waiting)
}

/// The changes for a job that is cancelled on submission.
pub(crate) fn cancelled_on_submit(job: &Job, reason: Reason) -> Vec<Change> {
    let cancelled = crate::Cell::UNTOUCHED.ended(TaskState::Cancelled, Some(reason));
    let blocks = 0..job.record.tasks.div_ceil(crate::BLOCK);
    blocks
        .map(|number| {
            Change::Job(JobChange::Block {
                job: job.id(),
                number,
                block: crate::Block::new(&vec![cancelled; job.block_len(number)], 0),
            })
        })
        .collect()
}
