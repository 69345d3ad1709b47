//! Decides commands about other clusters and the jobs that run on them.

mod clusters;
mod moves;
mod report;
mod services;

use prism_types::{JobId, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{
    CopyKey, CopyRecord, CopyStep, FederationChange, FederationCommand, Job, RemoteRun, Reply,
    Subject,
};

pub(crate) use moves::{assign_named, check_extension, check_spec, require_local, retry};
pub(super) use services::forget_services;

pub(crate) fn decide(
    d: &mut ChangeBuilder<'_>,
    command: &FederationCommand,
) -> Result<Reply, Rejection> {
    use FederationCommand::*;
    let state = d.state;
    match command {
        PutCluster {
            record,
            sealed_token,
        } => clusters::put(d, record, sealed_token)?,
        RemoveCluster { name, force } => clusters::remove(d, name, *force)?,
        SetSilence(name, silence) => clusters::set_unreachable(d, name, silence.as_ref()),
        Overflow { job, cluster } => moves::overflow(d, *job, cluster)?,
        Service(command) => services::decide(d, command)?,
        Retried(key) => {
            if let Some(job) = state.job_of_copy(*key) {
                report::retried(d, job);
            }
        }
        SecretsRemoved(key) => {
            if let Some(copy) = state.copy(*key).filter(|copy| copy.secrets > 0).cloned() {
                push(d, FederationChange::Copy(CopyRecord { secrets: 0, ..copy }));
            }
        }
        CopyRemoved(key) => {
            if state.copy(*key).and_then(|copy| state.copy_step(copy)) == Some(CopyStep::Discard) {
                push(d, FederationChange::CopyRemoved(*key));
            }
        }
        Accepted(key, _)
        | Delayed(key, _)
        | Refused(key, _)
        | Lost(key)
        | Rerun(key)
        | Report(key, _)
        | PauseDelivered(key, _) => {
            if let Some((job, run)) = active_run(d, *key) {
                update_run(d, job, run, command)?;
            }
        }
    }
    Ok(Reply::Ok)
}

fn active_run<'a>(d: &ChangeBuilder<'a>, key: CopyKey) -> Option<(&'a Job, &'a RemoteRun)> {
    let job = d.state.job_of_copy(key)?;
    let run = job.record.remote.as_deref()?;
    (!job.record.state.is_final()).then_some((job, run))
}

fn update_run(
    d: &mut ChangeBuilder<'_>,
    job: &Job,
    run: &RemoteRun,
    command: &FederationCommand,
) -> Result<(), Rejection> {
    use FederationCommand::*;
    let (id, cluster, mut new) = (job.id(), &run.cluster, run.clone());
    match (command, run.job) {
        (Accepted(_, there), None) => {
            (new.job, new.error) = (Some(*there), None);
            let message = format!("cluster {cluster} accepted it as job {there}");
            d.event("job.sent", Subject::Job(id), None, message);
        }
        (Delayed(_, why), _) if run.unknown_since.is_none() => new.error = Some(why.clone()),
        (PauseDelivered(_, paused), Some(_)) => new.paused = *paused,
        (Refused(_, why), None) => {
            moves::refuse(d, job, format!("cluster {cluster} refused the job: {why}"));
        }
        (Lost(_), Some(_)) => moves::lose(d, job, format!("cluster {cluster} lost the job")),
        (Rerun(_), _) if job.is_overdue(d.now) => {
            let message = format!("cluster {cluster} was silent for longer than `rerun_after`");
            moves::lose(d, job, message);
        }
        (Report(_, report), Some(_)) if report.generation == run.generation => {
            report::apply(d, job, report)?;
        }
        _ => {}
    }
    if new != *run
        && let Some(run) = run_mut(d, id)
    {
        *run = new;
    }
    Ok(())
}

fn run_mut<'a>(d: &'a mut ChangeBuilder<'_>, id: JobId) -> Option<&'a mut RemoteRun> {
    d.job(id)?.record_mut().remote.as_deref_mut()
}

fn push(d: &mut ChangeBuilder<'_>, change: FederationChange) {
    d.push(change);
}
