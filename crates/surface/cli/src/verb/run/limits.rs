//! A job's file that differs from its last run in its limits alone: what completed there stays.

use prism_api::{JobView, Op};
use prism_client::Ask;
use prism_spec::{JobSpec, Submission};
use prism_types::{JobState, Millis, Resources};
use serde_json::json;

use super::home::Home;
use crate::verb::job::RUN_LABEL;

/// What each task has, and the time of an attempt.
type Limits = (Resources, Option<Millis>);

const FILE: &str = "limits.json";

impl Home {
    /// Keeps the limits of what runs here. Without them a file with others is another run.
    pub fn note_limits(&self, spec: &JobSpec) {
        let _ = std::fs::write(
            self.dir.join(FILE),
            json!([spec.resources, spec.timeout]).to_string(),
        );
    }

    /// What was kept so.
    pub fn limits(&self) -> Option<Limits> {
        serde_json::from_slice(&std::fs::read(self.dir.join(FILE)).ok()?).ok()
    }
}

/// Those of a job as a server shows it.
pub(super) fn of(run: &JobView) -> Option<Limits> {
    let spec: JobSpec = serde_json::from_value(run.spec.clone()?).ok()?;
    Some((spec.resources, spec.timeout))
}

/// Whether a run that has tasks to keep and others to run is that of this file, but for the limits that it `had`.
pub(super) fn is_continued(run: &JobView, had: Option<Limits>, file: &Submission) -> bool {
    let is_partial = run.status != JobState::Completed && run.counts.completed > 0;
    let Some(had) = had.filter(|_| is_partial && file.spec.sweep().is_none()) else {
        return false;
    };
    let mut then = file.clone();
    (then.spec.resources, then.spec.timeout) = had;
    run.labels.get(RUN_LABEL) == Some(&super::digest(&then))
}

/// Asks for the rest of a run. That of another digest gets the file's limits, and is the file's from then on.
pub(super) fn retry(run: &JobView, file: &JobSpec, digest: &str) -> Ask {
    let ask = Ask::new(Op::JobRetry).at(run.id.to_string());
    if run.labels.get(RUN_LABEL).is_some_and(|its| its == digest) {
        return ask;
    }
    ask.query("cpu", file.resources.cpu)
        .query("memory", file.resources.memory.0)
        .query("disk", file.resources.disk.0)
        .query(
            "timeout",
            file.timeout
                .map_or("none".to_owned(), |time| format!("{}ms", time.0)),
        )
        .query("label", format!("{RUN_LABEL}={digest}"))
}
