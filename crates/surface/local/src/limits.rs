//! Reuses completed tasks when a job differs from its last run only in its limits.

use prism_api::{ApiRequest, JobView, routes};
use prism_spec::{JobSpec, Submission};
use prism_types::{JobState, Resources};

use crate::labels::RUN_LABEL;

/// What the runs of a file are recognised by, whatever its limits. Only a job of several tasks has something to keep.
pub fn work_digest(file: &Submission) -> Option<String> {
    let has_room = file.spec.labels.len() + 2 <= prism_spec::limits::LABELS_MAX;
    (file.spec.sweep().is_none() && file.spec.task_count() > 1 && has_room).then(|| {
        let mut work = file.clone();
        (work.spec.resources, work.spec.timeout) = (Resources::default(), None);
        (work.spec.concurrency, work.spec.retries, work.spec.priority) = (None, 0, 0);
        crate::digest::digest(&work)
    })
}

/// Whether a run has tasks to keep and others to run.
pub fn is_partial(run: &JobView) -> bool {
    run.status != JobState::Completed && run.counts.completed > 0
}

/// Asks for the rest of a run. That of another digest gets the file's limits, and is the file's from then on.
pub fn retry(run: &JobView, file: &JobSpec, digest: &str) -> ApiRequest<(), JobView> {
    let ask = routes::JobRetry.at(run.id.to_string());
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
        .query(
            "concurrency",
            file.concurrency
                .map_or("none".to_owned(), |n| n.to_string()),
        )
        .query("retries", file.retries)
        .query("priority", file.priority)
        .query("label", format!("{RUN_LABEL}={digest}"))
}
