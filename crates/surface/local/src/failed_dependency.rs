//! Records a local run with a failed dependency as a cancelled job, as a server does, so that an older run is
//! not mistaken for the latest. The record has no node data and lasts until the next try.

use prism_api::{JobKind, JobView, TaskCounts};
use prism_spec::{JobSpec, Work};
use prism_types::{JobId, JobState, Reason};

use crate::LocalError;
use crate::directory::RunDir;
use crate::directory::typed;
use crate::units::now;

fn home_of(spec: &JobSpec) -> Result<RunDir, LocalError> {
    RunDir::of(&crate::digest::hex_digest(&format!(
        "refused {}/{}",
        spec.namespace, spec.name
    )))
}

/// Removes the last refusal of its name.
pub fn forget(spec: &JobSpec) -> Result<(), LocalError> {
    let home = home_of(spec)?;
    match std::fs::remove_dir_all(&home.dir) {
        Err(e) if home.job().is_some() => Err(home.fail("remove", &e)),
        _ => Ok(()),
    }
}

/// Keeps one.
pub fn keep(spec: &JobSpec, after: Vec<String>, why: &str) -> Result<(), LocalError> {
    let (home, now, total) = (home_of(spec)?, now(), u64::from(spec.task_count()));
    let view = JobView {
        id: JobId::new(now.0, std::process::id().into()),
        name: spec.name.to_string(),
        namespace: spec.namespace.to_string(),
        owner: None,
        emulating_nodes: None,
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
    // Who else has the lock keeps the same.
    if let Some(_lock) = home.try_lock()? {
        home.save_view(&serde_json::json!(view));
        home.record_job(&spec.name, &view.id.to_string());
    }
    Ok(())
}

/// The job of this name or id, if it is such a one.
pub fn refused_view(job: &str) -> Option<serde_json::Value> {
    RunDir::of_job(job)
        .filter(|home| home.refusal().is_some())?
        .view()
}

impl RunDir {
    /// What is told to whoever asks for more of its job, if that is such a one.
    pub fn refusal(&self) -> Option<LocalError> {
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
