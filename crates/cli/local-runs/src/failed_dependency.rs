//! Records a local run with a failed dependency as a cancelled job, as a server does, so that an older run is
//! not mistaken for the latest. The record has no node data and lasts until the next try.

use prism_api::{JobKind, JobView, TaskCounts};
use prism_spec::{JobSpec, Work};
use prism_types::{JobId, JobState, Reason};

use crate::LocalError;
use crate::directory::RunDir;
use crate::directory::typed;
use crate::units::now;

fn record_dir(spec: &JobSpec) -> Result<RunDir, LocalError> {
    RunDir::of(&crate::digest::hex_digest(&format!(
        "refused {}/{}",
        spec.namespace, spec.name
    )))
}

/// Removes the recorded dependency failure for this job name, if any.
pub fn clear(spec: &JobSpec) -> Result<(), LocalError> {
    let run_dir = record_dir(spec)?;
    match std::fs::remove_dir_all(&run_dir.dir) {
        Err(e) if run_dir.job().is_some() => Err(run_dir.fail("remove", &e)),
        _ => Ok(()),
    }
}

/// Records a dependency failure as a cancelled job.
pub fn record(spec: &JobSpec, after: Vec<String>, why: &str) -> Result<(), LocalError> {
    let (run_dir, now, total) = (record_dir(spec)?, now(), u64::from(spec.task_count()));
    let view = JobView {
        id: JobId::new(now.0, std::process::id().into()),
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: None,
        emulating_nodes: None,
        inputs: None,
        remote: None,
        owner_token: None,
        kind: match spec.work {
            Work::Array { .. } => JobKind::Array,
            Work::List { .. } => JobKind::List,
            Work::Map { .. } => JobKind::Map,
            Work::Sweep(_) => JobKind::Sweep,
        },
        task: spec.task.clone(),
        status: JobState::Cancelled,
        paused: false,
        counts: TaskCounts {
            total,
            queued: 0,
            assigned: 0,
            running: 0,
            completed: 0,
            failed: 0,
            retrying: 0,
            cancelled: total,
        },
        priority: spec.priority,
        group: spec.group.as_ref().map(ToString::to_string),
        after,
        after_jobs: None,
        labels: spec.labels.clone(),
        reason: Some(Reason::DependencyFailed),
        message: Some(why.to_owned()),
        notes: Some(prism_types::RunNotes::NONE),
        created: now,
        started: None,
        finished: Some(now),
        spec: None,
    };
    // Any other holder of the lock is recording the same failure.
    if let Some(_lock) = run_dir.try_lock()? {
        run_dir.save_view(&serde_json::json!(view));
        run_dir.record_job(&spec.name, &view.id.to_string());
    }
    Ok(())
}

/// Returns the view of the job with this name or ID, if it is a recorded dependency failure.
pub fn rejected_view(job: &str) -> Option<serde_json::Value> {
    RunDir::of_job(job)
        .filter(|run_dir| run_dir.dependency_error().is_some())?
        .view()
}

impl RunDir {
    /// Returns the error for commands that need the job's data, if this directory holds only a dependency failure.
    pub fn dependency_error(&self) -> Option<LocalError> {
        let job: JobView = typed(&self.view().filter(|_| !self.data().exists())?).ok()?;
        let why = job
            .message
            .filter(|_| job.reason == Some(Reason::DependencyFailed))?;
        let failure = LocalError::defect(format!("{} is {}: {why}", job.name, job.status));
        let next = format!(
            "find the IDs of earlier runs with: prismctl job ls --name {}",
            job.name
        );
        Some(failure.because(Reason::DependencyFailed).next(next))
    }
}
