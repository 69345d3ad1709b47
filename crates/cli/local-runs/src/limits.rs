//! Reuses completed tasks when a job differs from its last run only in its limits.

use prism_api::{ApiRequest, JobView, routes};
use prism_spec::{JobSpec, Submission};
use prism_types::model::ModelBudget;
use prism_types::{JobState, Resources};

use crate::labels::RUN_LABEL;

/// Computes a digest that identifies a file's runs regardless of their limits. Only jobs with
/// several tasks get one, because only they can have partial results to reuse.
pub fn work_digest(file: &Submission) -> Option<String> {
    let labels_fit = file.spec.labels.len() + 2 <= prism_spec::limits::LABELS_MAX;
    (file.spec.sweep().is_none() && file.spec.task_count() > 1 && labels_fit).then(|| {
        let mut work = file.clone();
        (work.spec.resources, work.spec.timeout) = (Resources::default(), None);
        (work.spec.concurrency, work.spec.retries, work.spec.priority) = (None, 0, 0);
        work.spec.attached.0.model_budget = ModelBudget::default();
        crate::digest::digest(&work)
    })
}

/// Whether a run has both completed and incomplete tasks.
pub fn is_partial(run: &JobView) -> bool {
    run.status != JobState::Completed && run.counts.completed > 0
}

/// Builds the request that retries a run's incomplete tasks. A run with a different digest adopts
/// the file's limits and digest.
pub fn retry(run: &JobView, file: &JobSpec, digest: &str) -> ApiRequest<(), JobView> {
    let request = routes::JobRetry.at(run.id.to_string());
    if run
        .labels
        .get(RUN_LABEL)
        .is_some_and(|label| label == digest)
    {
        return request;
    }
    with_model_budget(request, file)
        .query("cpu", file.resources.cpu)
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

/// Servers without model APIs would refuse these parameters.
fn with_model_budget(request: ApiRequest<(), JobView>, file: &JobSpec) -> ApiRequest<(), JobView> {
    fn text(limit: Option<impl ToString>) -> String {
        limit.map_or_else(|| "none".to_owned(), |it| it.to_string())
    }
    if file.attached.model_apis.is_empty() {
        return request;
    }
    let budget = file.attached.model_budget;
    request
        .query("model_usd", text(budget.cost.map(|it| it.dollars())))
        .query("model_tokens", text(budget.tokens))
        .query("model_rate", text(budget.calls_per_minute))
}
