//! Submits the jobs of schedules. A job, its history entry and the next due time are committed
//! together, so a new leader can neither repeat nor lose a run.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, OverlapPolicy, Reason, Rejection, ScheduleId, ScheduleOutcome, TimeMs};
use sha2::{Digest, Sha256};

use super::schedule::{continue_after, event, known};
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::{settle, submit};
use crate::{
    Reply, SCHEDULE_RUNS_KEPT, ScheduleRecord, ScheduleRecordChange, ScheduleRun, ScheduleStep,
    State, Subject, Submission,
};

/// Bounds the backlog of a schedule whose jobs take longer than its period.
const ACTIVE_MAX: usize = 100;

pub(crate) fn advance(
    d: &mut ChangeBuilder<'_>,
    id: ScheduleId,
    due: TimeMs,
    step: ScheduleStep,
) -> Result<Reply, Rejection> {
    let (old, spec) = known(d.state, id)?;
    if old.next_due != Some(due) {
        let message = format!(
            "{} is not the next due time of schedule {}",
            due.utc(),
            old.name
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    let mut record = old.clone();
    let was_recorded = old
        .runs
        .iter()
        .any(|run| run.due == due && !run.manual && run.outcome != ScheduleOutcome::Missed);
    let mut handled = due;
    match step {
        ScheduleStep::Rewind => {
            (handled, record.handled_until) = (d.now, d.now);
            record
                .runs
                .retain(|run| run.outcome != ScheduleOutcome::Missed || run.due <= handled);
            event(
                d,
                old,
                "schedule.updated",
                "continues from the corrected time",
            );
        }
        ScheduleStep::Start | ScheduleStep::Miss { through: None } if was_recorded => {}
        ScheduleStep::Start => {
            let run = match check_overlap(d.state, old).map(|()| start(d, &mut record, spec)) {
                Ok(Ok(job)) => started(due, job),
                Ok(Err(why)) => not_started(due, ScheduleOutcome::Refused, why.message),
                Err(why) => not_started(due, ScheduleOutcome::Skipped, why.message),
            };
            add_run(d, &mut record, run);
        }
        ScheduleStep::Miss { through } => {
            handled = through.unwrap_or(due).max(due);
            let message = format!(
                "the cluster was unavailable or its clock jumped; noticed at {}",
                d.now.utc()
            );
            let run = not_started(due, ScheduleOutcome::Missed, message);
            add_run(d, &mut record, ScheduleRun { through, ..run });
        }
    }
    continue_after(&mut record, handled);
    d.push(ScheduleRecordChange::Put(Box::new(record)));
    Ok(Reply::Ok)
}

pub(crate) fn run_now(
    d: &mut ChangeBuilder<'_>,
    mut record: ScheduleRecord,
    spec: &Arc<JobSpec>,
) -> Result<Reply, Rejection> {
    check_overlap(d.state, &record)?;
    let id = start(d, &mut record, spec)?;
    let run = ScheduleRun {
        manual: true,
        ..started(d.now, id)
    };
    add_run(d, &mut record, run);
    d.push(ScheduleRecordChange::Put(Box::new(record)));
    Ok(Reply::JobCreated { id })
}

fn check_overlap(state: &State, record: &ScheduleRecord) -> Result<(), Rejection> {
    let active = state.active_runs(record);
    let message = match active.first() {
        Some(job) if record.timing.overlap == OverlapPolicy::Skip => format!(
            "job {} of an earlier run is still active (overlap: skip)",
            job.id()
        ),
        _ if active.len() >= ACTIVE_MAX && record.timing.overlap != OverlapPolicy::Replace => {
            format!("the limit of {ACTIVE_MAX} active runs has been reached")
        }
        _ => return Ok(()),
    };
    Err(Rejection::new(Reason::Conflict, message))
}

/// Submits the job as the schedule's owner. A refusal leaves earlier runs alone.
fn start(
    d: &mut ChangeBuilder<'_>,
    record: &mut ScheduleRecord,
    spec: &Arc<JobSpec>,
) -> Result<JobId, Rejection> {
    let state = d.state;
    state.check_submitter(record.owner.as_ref(), spec, d.now)?;
    check_attachments(state, spec)?;
    d.actor.clone_from(&record.owner);
    let (mut active, overlap) = (state.active_runs(record), record.timing.overlap);
    let ids: Vec<JobId> = active.iter().map(|job| job.id()).collect();
    let ahead: &[JobId] = if overlap == OverlapPolicy::Allow {
        &[]
    } else {
        &ids
    };
    active.retain(|job| overlap == OverlapPolicy::Replace && job.record.cancel.is_none());
    let ending: Vec<JobId> = active
        .iter()
        .filter(|job| job.counts.placed() == 0)
        .filter(|job| job.remote().is_none_or(|(_, run)| run.job.is_none()))
        .map(|job| job.id())
        .collect();
    let job = next_job(record, spec, d.now);
    submit::submit_behind(d, &job, ahead, &ending)?;
    for replaced in active {
        let message = format!("replaced by job {} of schedule {}", job.id, record.name);
        settle::cancel(d, replaced.id(), Reason::Cancelled, message.clone());
        d.event(
            "job.cancelling",
            Subject::Job(replaced.id()),
            Some(Reason::Cancelled),
            message,
        );
    }
    record.submitted += 1;
    record.jobs = ids;
    record.jobs.push(job.id);
    Ok(job.id)
}

/// A job whose volume was removed with its node would wait forever and block later runs.
fn check_attachments(state: &State, spec: &JobSpec) -> Result<(), Rejection> {
    let refuse = |message: String| Err(Rejection::new(Reason::NotFound, message));
    for volume in &spec.attached.volumes {
        let Some(key) = &volume.managed else {
            continue;
        };
        if let Some(message) = state.lost_volume_message(key) {
            return refuse(message);
        }
        if state.volume(key).is_none() {
            return refuse(format!(
                "volume {} no longer exists; create it again",
                volume.name
            ));
        }
    }
    for secret in &spec.attached.secrets {
        if state.secret(&spec.namespace, &secret.name).is_none() {
            return refuse(format!(
                "secret {} no longer exists; set it again",
                secret.name
            ));
        }
    }
    Ok(())
}

/// Derives the id and the seed, because the state machine has no source of randomness.
fn next_job(record: &ScheduleRecord, spec: &Arc<JobSpec>, now: TimeMs) -> Submission {
    let hash: [u8; 32] = Sha256::digest(format!("{}/{}", record.id, record.submitted)).into();
    let seed = hash[..8]
        .iter()
        .fold(0_u64, |sum, byte| (sum << 8) | u64::from(*byte));
    Submission {
        id: JobId::new(
            now.0,
            (u128::from(record.submitted) << 64) | u128::from(seed),
        ),
        spec: Arc::clone(spec),
        blobs: Vec::new(),
        seed,
    }
}

fn started(due: TimeMs, job: JobId) -> ScheduleRun {
    ScheduleRun {
        due,
        through: None,
        manual: false,
        outcome: ScheduleOutcome::Started,
        job: Some(job),
        message: None,
    }
}

fn not_started(due: TimeMs, outcome: ScheduleOutcome, message: String) -> ScheduleRun {
    ScheduleRun {
        due,
        through: None,
        manual: false,
        outcome,
        job: None,
        message: Some(message),
    }
}

fn add_run(d: &mut ChangeBuilder<'_>, record: &mut ScheduleRecord, run: ScheduleRun) {
    let kind = match run.outcome {
        ScheduleOutcome::Started => "schedule.run_started",
        ScheduleOutcome::Skipped => "schedule.run_skipped",
        ScheduleOutcome::Missed => "schedule.run_missed",
        ScheduleOutcome::Refused => "schedule.run_refused",
    };
    let which = match run.through {
        Some(last) => format!("runs from {} to {}", run.due.utc(), last.utc()),
        None => format!("run of {}", run.due.utc()),
    };
    let job = run.job.map(|id| format!("job {id}"));
    let detail = run.message.clone().or(job).unwrap_or_default();
    event(
        d,
        record,
        kind,
        &format!("{which} {}: {detail}", run.outcome),
    );
    if record.runs.len() >= SCHEDULE_RUNS_KEPT {
        record.runs.remove(0);
    }
    record.runs.push(run);
}
