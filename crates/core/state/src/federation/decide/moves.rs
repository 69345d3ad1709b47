//! Moves jobs to other clusters and takes them back.

use prism_spec::JobSpec;
use prism_types::{JobId, JobState, Name, Reason, Rejection, TimeMs};

use crate::decide::draft::ChangeBuilder;
use crate::federation::{secret_obstacle, travel_obstacle};
use crate::jobs::decide::settle;
use crate::{
    ClusterRecord, CopyKey, CopyRecord, FederationChange, Job, JobRecord, MoveFailure, RemoteRun,
    State, Subject,
};

/// Refuses a spec whose `cluster` or `overflow` cannot work.
pub(crate) fn check_spec(state: &State, spec: &JobSpec) -> Result<(), Rejection> {
    let rules = &spec.attached.offload;
    if rules.cluster.is_none() && rules.overflow.is_none() {
        return Ok(());
    }
    if rules.overflow.as_ref().is_some_and(|rule| rule.by_latency) {
        state.require_format_4("jobs with `overflow.prefer`")?;
    }
    let overflow = rules.overflow.iter().flat_map(|rule| rule.clusters.names());
    for name in rules.cluster.iter().cloned().chain(overflow) {
        usable_cluster(state, name.as_str(), &spec.namespace)?;
    }
    // With `overflow` alone, secrets only keep the job here.
    let secrets = rules.cluster.as_ref().and_then(|_| secret_obstacle(spec));
    match travel_obstacle(spec).or(secrets) {
        Some(why) => Err(Rejection::new(Reason::Invalid, why)),
        None => Ok(()),
    }
}

pub(super) fn usable_cluster<'a>(
    state: &'a State,
    name: &str,
    namespace: &Name,
) -> Result<&'a ClusterRecord, Rejection> {
    let cluster = state.find_cluster(name).map_err(|why| Rejection {
        reason: Reason::Invalid,
        ..why
    })?;
    if !cluster.admits(namespace) {
        let message =
            format!("namespace {namespace} may not use cluster {name}; ask an administrator");
        return Err(Rejection::new(Reason::Forbidden, message));
    }
    Ok(cluster)
}

/// Assigns a job to the cluster that its spec names, if it names one.
pub(crate) fn assign_named(
    d: &mut ChangeBuilder<'_>,
    record: &mut JobRecord,
    spec: &JobSpec,
) -> Result<(), Rejection> {
    if let Some(name) = &spec.attached.offload.cluster {
        let cluster = usable_cluster(d.state, name.as_str(), &spec.namespace)?;
        assign(d, record, spec, cluster);
    }
    Ok(())
}

fn assign(d: &mut ChangeBuilder<'_>, record: &mut JobRecord, spec: &JobSpec, to: &ClusterRecord) {
    let moves = record.moves.get_or_insert_default();
    moves.serial += 1;
    let copy = CopyRecord {
        key: CopyKey {
            job: record.id,
            serial: moves.serial,
        },
        cluster: to.name.clone(),
        namespace: to.namespace.as_ref().unwrap_or(&spec.namespace).clone(),
        secrets: u32::try_from(spec.attached.secrets.len()).unwrap_or(u32::MAX),
    };
    record.remote = Some(Box::new(RemoteRun {
        cluster: copy.cluster.clone(),
        namespace: copy.namespace.clone(),
        job: None,
        generation: 0,
        counts: None,
        paused: false,
        unknown_since: None,
        error: None,
    }));
    super::push(d, FederationChange::Copy(copy));
}

pub(super) fn overflow(d: &mut ChangeBuilder<'_>, id: JobId, name: &Name) -> Result<(), Rejection> {
    let job = d.require_job(id)?;
    if !d.state.overflow_targets(job, d.now).contains(&name) {
        let message = format!("job {id} cannot move to cluster {name} now");
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let mut record = job.record.clone();
    assign(
        d,
        &mut record,
        &job.spec,
        d.state.find_cluster(name.as_str())?,
    );
    if let Some(draft) = d.job(id) {
        *draft.record_mut() = record;
    }
    let message = format!("no task started here in time; moving to cluster {name}");
    d.event("job.overflowed", Subject::Job(id), None, message);
    Ok(())
}

/// Prepares the retry of a job that never ran: a job with `cluster` is sent again.
pub(crate) fn retry(
    d: &mut ChangeBuilder<'_>,
    job: &Job,
    is_partial: bool,
) -> Result<(), Rejection> {
    let never_ran = job.record.state.is_final() && job.record.started.is_none();
    let is_accepted = job.remote().is_some_and(|(_, run)| run.job.is_some());
    if !never_ran || is_accepted {
        return require_local(job, "retry");
    }
    if is_partial && job.spec.attached.offload.cluster.is_some() {
        let message = "a job goes to another cluster whole; retry it without a list of tasks";
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let mut record = JobRecord {
        remote: None,
        ..job.record.clone()
    };
    assign_named(d, &mut record, &job.spec)?;
    if let Some(draft) = d.job(job.id()) {
        *draft.record_mut() = record;
    }
    Ok(())
}

/// Refuses to extend a sweep whose beams do not run here.
pub(crate) fn check_extension(job: &Job) -> Result<(), Rejection> {
    let named = job.spec.attached.offload.cluster.as_ref();
    let sent = job.remote().map(|(_, run)| &run.cluster);
    let Some(cluster) = sent.or(named.filter(|_| job.record.started.is_none())) else {
        return Ok(());
    };
    let message = format!(
        "sweep {} belongs to cluster {cluster} and cannot be extended; start a new sweep with `prismctl run --new`",
        job.spec.name
    );
    Err(Rejection::new(Reason::Invalid, message))
}

/// Refuses an action on single tasks of a job whose tasks are not here.
pub(crate) fn require_local(job: &Job, action: &str) -> Result<(), Rejection> {
    let Some((_, run)) = job.remote() else {
        return Ok(());
    };
    let (id, cluster) = (job.id(), &run.cluster);
    let message = match run.job {
        Some(_) => format!("cannot {action} job {id} here: it runs on cluster {cluster}"),
        None => format!("cannot {action} job {id}: cluster {cluster} has not accepted it"),
    };
    Err(Rejection::new(Reason::WrongState, message))
}

/// Takes back a job that its cluster refused. Without `overflow`, the job ends.
pub(super) fn refuse(d: &mut ChangeBuilder<'_>, job: &Job, message: String) {
    let may_continue = job.spec.attached.offload.cluster.is_none();
    take_back(
        d,
        job,
        message,
        (!may_continue).then_some(Reason::NoPlacement),
    );
}

/// Takes back a job that may have run. It runs again only if it has `rerun_after`.
pub(super) fn lose(d: &mut ChangeBuilder<'_>, job: &Job, message: String) {
    let may_continue = job.spec.attached.offload.rerun_after.is_some();
    take_back(d, job, message, (!may_continue).then_some(Reason::Lost));
}

/// Detaches a job from its copy, which is then discarded. With `end`, also cancels the job.
fn take_back(d: &mut ChangeBuilder<'_>, job: &Job, message: String, end: Option<Reason>) {
    let (id, now) = (job.id(), d.now);
    let Some(draft) = d.job(id) else { return };
    super::report::set_best(draft, None);
    forget_run(draft.record_mut(), &message, now);
    d.event("job.returned", Subject::Job(id), None, message.clone());
    if let Some(reason) = job.record.cancel.or(end) {
        settle::cancel(d, id, reason, message);
    }
}

fn forget_run(record: &mut JobRecord, message: &str, at: TimeMs) {
    let Some(run) = record.remote.take() else {
        return;
    };
    let failures = &mut record.moves.get_or_insert_default().failures;
    failures.retain(|failure| failure.cluster != run.cluster);
    failures.push(MoveFailure {
        cluster: run.cluster,
        at,
        message: message.to_owned(),
    });
    (record.state, record.started) = (JobState::Queued, None);
    record.set_message(String::new());
}
