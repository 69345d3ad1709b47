//! Changes an active job's concurrency, time limit and priority.

use std::sync::Arc;

use prism_spec::{JobSpec, NewLimits};
use prism_types::{JobId, Reason, Rejection};

use super::job::already_finished;
use crate::decide::draft::ChangeBuilder;
use crate::{Action, DataFormat, Job, JobChange, JobUpdate, Reply, State, Subject};

pub(crate) fn update(
    d: &mut ChangeBuilder<'_>,
    id: JobId,
    update: JobUpdate,
) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    crate::access::decide::token::check_job_host_access(d, &job.spec)?;
    if job.record.state.is_final() {
        return Err(already_finished(job, "updated"));
    }
    crate::federation::decide::require_local(job, "update")?;
    d.state
        .require_format(DataFormat::Turns, "updates of active jobs")?;
    let limits = NewLimits {
        concurrency: update.concurrency,
        timeout: update.timeout,
        priority: update.priority,
        ..NewLimits::default()
    };
    let spec = job.spec.with_limits(limits);
    let spec = spec.map_err(|why| Rejection::new(Reason::Invalid, why))?;
    let changes = describe_changes(&job.spec, &spec);
    if changes.is_empty() {
        return Ok(Reply::Ok);
    }
    if spec.timeout != job.spec.timeout {
        check_time_limit(d.state, job)?;
    }
    // The running tasks keep their slots, which are released as they finish.
    let has_excess = spec.concurrency.is_some_and(|max| job.slots_total > max);
    d.push(JobChange::Spec(id, Arc::new(spec)));
    for no in job.tasks_by_node.keys() {
        let Some(node) = d.state.node_id(*no) else {
            continue;
        };
        if has_excess {
            d.actions.push(Action::Recall { node, job: id });
        }
        // A node receives the new spec together with its slots.
        d.actions.push(Action::SetSlots {
            node,
            job: id,
            slots: job.slots_on(*no),
        });
    }
    d.event("job.updated", Subject::Job(id), None, changes.join(", "));
    Ok(Reply::Ok)
}

fn check_time_limit(state: &State, job: &Job) -> Result<(), Rejection> {
    if job.spec.time_counts {
        let why = "the sweep's time limit is `early_stop.after`, and beams with different limits cannot be compared; start a new sweep";
        return Err(Rejection::new(Reason::Invalid, why));
    }
    for node in job.nodes().filter_map(|no| state.node_by_no(no)) {
        if DataFormat::from_reported(node.record.facts.data_format) < DataFormat::Turns {
            let why = format!(
                "node {} has tasks of this job, and its version cannot change their time limit; nothing was changed",
                node.record.name
            );
            return Err(Rejection::new(Reason::WrongState, why));
        }
    }
    Ok(())
}

fn describe_changes(old: &JobSpec, new: &JobSpec) -> Vec<String> {
    fn limit(value: Option<impl ToString>) -> String {
        value.map_or_else(|| "none".to_owned(), |it| it.to_string())
    }
    let all = [
        (
            old.concurrency != new.concurrency,
            "concurrency",
            limit(old.concurrency),
            limit(new.concurrency),
        ),
        (
            old.timeout != new.timeout,
            "time limit",
            limit(old.timeout),
            limit(new.timeout),
        ),
        (
            old.priority != new.priority,
            "priority",
            old.priority.to_string(),
            new.priority.to_string(),
        ),
    ];
    let changed = all.into_iter().filter(|(is_changed, ..)| *is_changed);
    changed
        .map(|(_, name, from, to)| format!("{name} changed from {from} to {to}"))
        .collect()
}
