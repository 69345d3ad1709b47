//! Creates, updates, pauses and removes schedules.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{Reason, Rejection, ScheduleId, TimeMs};

use super::schedule_run;
use crate::access::decide::token;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::submit;
use crate::{
    NewSchedule, Reply, ScheduleChange, ScheduleRecord, ScheduleRecordChange, State, Subject,
};

/// The limit for one namespace.
const SCHEDULES_MAX: usize = 1_000;

pub(crate) fn apply(d: &mut ChangeBuilder<'_>, new: &NewSchedule) -> Result<Reply, Rejection> {
    let (state, spec) = (d.state, &new.job.spec);
    state.check_schedule_support()?;
    if new.timing.needs_format_4() {
        state.require_format_4("cron steps without a range, such as `0/5`,")?;
    }
    check_caller(d, spec)?;
    submit::check_spec(state, &new.job)?;
    let old = state.schedule_named(&spec.namespace, &spec.name);
    let mut record = old.cloned().map_or_else(|| create(d, new), Ok)?;
    record.timing = new.timing.clone();
    record.owner.clone_from(&d.actor);
    // A time that is already due still gets its entry in the history.
    if old.is_none_or(|old| old.timing != new.timing)
        && record.next_due.is_none_or(|due| due > d.now)
    {
        continue_after(&mut record, d.now);
    }
    let id = record.id;
    if state.scheduled_spec(id) != Some(spec) {
        submit::store_blobs(d, &new.job);
        d.push(ScheduleRecordChange::Spec(id, Arc::clone(spec)));
    } else if old == Some(&record) {
        return Ok(Reply::ScheduleApplied { id });
    }
    let kind = old.map_or("schedule.created", |_| "schedule.updated");
    event(
        d,
        &record,
        kind,
        &format!("set to {:?} in {}", new.timing.cron, new.timing.time_zone),
    );
    record.updated = d.now;
    d.push(ScheduleRecordChange::Put(Box::new(record)));
    Ok(Reply::ScheduleApplied { id })
}

fn create(d: &ChangeBuilder<'_>, new: &NewSchedule) -> Result<ScheduleRecord, Rejection> {
    let (id, namespace) = (ScheduleId(new.job.id.0), &new.job.spec.namespace);
    if d.state.schedule(id).is_some() {
        return Err(Rejection::new(
            Reason::Conflict,
            format!("schedule {id} already exists"),
        ));
    }
    let others = d.state.schedules().filter(|it| it.namespace == *namespace);
    if others.count() >= SCHEDULES_MAX {
        let message = format!(
            "namespace {namespace} has reached the limit of {SCHEDULES_MAX} schedules; remove one first"
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    Ok(ScheduleRecord {
        id,
        namespace: namespace.clone(),
        name: new.job.spec.name.clone(),
        timing: new.timing.clone(),
        owner: None,
        paused: false,
        created: d.now,
        updated: d.now,
        handled_until: d.now,
        next_due: None,
        submitted: 0,
        jobs: Vec::new(),
        runs: Vec::new(),
    })
}

pub(crate) fn change(
    d: &mut ChangeBuilder<'_>,
    id: ScheduleId,
    change: ScheduleChange,
) -> Result<Reply, Rejection> {
    let (old, spec) = known(d.state, id)?;
    let (mut record, by) = (old.clone(), d.by_caller());
    let (kind, verb) = match change {
        ScheduleChange::Run => {
            check_caller(d, spec)?;
            return schedule_run::run_now(d, record, spec);
        }
        ScheduleChange::Remove => {
            event(d, old, "schedule.removed", &format!("removed {by}"));
            d.push(ScheduleRecordChange::Removed(id));
            return Ok(Reply::Ok);
        }
        ScheduleChange::Pause => {
            record.paused = true;
            record.next_due = None;
            ("schedule.paused", "paused")
        }
        ScheduleChange::Resume => {
            check_caller(d, spec)?;
            if d.state
                .check_submitter(old.owner.as_ref(), spec, d.now)
                .is_err()
            {
                record.owner.clone_from(&d.actor);
            }
            record.paused = false;
            if record.next_due.is_none() {
                continue_after(&mut record, d.now);
            }
            ("schedule.resumed", "resumed")
        }
    };
    if record != *old {
        event(d, old, kind, &format!("{verb} {by}"));
        record.updated = d.now;
        d.push(ScheduleRecordChange::Put(Box::new(record)));
    }
    Ok(Reply::Ok)
}

/// A schedule must not let a caller start a job that they could not submit.
fn check_caller(d: &ChangeBuilder<'_>, spec: &JobSpec) -> Result<(), Rejection> {
    d.state.check_submitter(d.actor.as_ref(), spec, d.now)?;
    token::check_job_host_access(d, spec)
}

pub(crate) fn known(
    state: &State,
    id: ScheduleId,
) -> Result<(&ScheduleRecord, &Arc<JobSpec>), Rejection> {
    let found = state.schedule(id).zip(state.scheduled_spec(id));
    found.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no schedule {id}")))
}

pub(crate) fn continue_after(record: &mut ScheduleRecord, time: TimeMs) {
    record.handled_until = record.handled_until.max(time);
    record.next_due = record
        .timing
        .next_after(record.handled_until)
        .filter(|_| !record.paused);
}

pub(crate) fn event(d: &mut ChangeBuilder<'_>, record: &ScheduleRecord, kind: &str, text: &str) {
    let message = format!("schedule {}: {text}", record.name);
    d.event_in(
        &record.namespace,
        kind,
        Subject::Schedule(record.id),
        message,
    );
}
