//! Names the causes for running a stage.

use prism_spec::{CauseKind, JobSpec, KeyParts, RunCause, StageKey, TASK_DIR, changed_files};
use prism_types::Name;

use super::earlier::EarlierJob;
use super::key::KeyOrCause;
use super::task_hits::TaskHits;
use super::{StageQuery, program_files};
use crate::app::App;

/// The cause for not comparing the stage with earlier jobs at all.
pub(super) fn without_lookup(
    query: &StageQuery<'_>,
    key: &KeyOrCause,
    earlier: &[EarlierJob],
) -> Option<RunCause> {
    match (query.cache, query.spec.external_access(), key) {
        (Some(false), ..) => Some(CauseKind::Disabled.into()),
        (None, Some(field), _) => Some(RunCause::new(CauseKind::External, field)),
        _ if query.earlier.is_empty() => Some(CauseKind::FirstRun.into()),
        (.., Err(cause)) => Some(cause.clone()),
        _ => earlier.is_empty().then(|| CauseKind::JobRemoved.into()),
    }
}

/// The `pending` stages whose results can reach this stage.
pub(super) fn pending(spec: &JobSpec, pending: &[Name]) -> Vec<RunCause> {
    let best = spec.best_refs();
    let is_read = |stage: &&Name| {
        let mut inputs = spec.attached.job_inputs.iter();
        inputs.any(|input| input.source == stage.as_str())
            || best.iter().any(|it| it.sweep == stage.as_str())
            || spec.external_access().is_some()
    };
    let read = pending.iter().filter(is_read);
    read.map(|stage| RunCause::new(CauseKind::Pending, stage))
        .collect()
}

/// The differences from the stage's newest job.
pub(super) async fn changes(
    app: &App,
    (spec, parts, key): (&JobSpec, &KeyParts, &StageKey),
    newest: &EarlierJob,
) -> Vec<RunCause> {
    let mut causes = parts.changes_from(&KeyParts::of(&newest.spec));
    causes.extend(newest.key.iter().flat_map(|it| key.changes_from(it)));
    let uploads = RunCause::new(CauseKind::File, TASK_DIR);
    if causes.contains(&uploads)
        && let Some(new) = program_files::manifests(app, spec).await
        && let Some(old) = program_files::manifests(app, &newest.spec).await
    {
        let files = changed_files(&new, &old);
        if !files.is_empty() {
            causes.retain(|cause| *cause != uploads);
            causes.extend(files);
        }
    }
    causes.sort();
    causes.dedup();
    causes
}

/// Adds the causes for the tasks that the earlier jobs could not supply. The result is never empty.
pub(super) fn with_misses(mut causes: Vec<RunCause>, hits: &TaskHits) -> Vec<RunCause> {
    if let [only] = &mut causes[..]
        && only.kind == CauseKind::Tasks
        && hits.unmatched > 0
    {
        *only = RunCause::new(CauseKind::Tasks, hits.unmatched);
    }
    causes.extend(
        hits.position
            .map(|name| RunCause::new(CauseKind::Variable, name)),
    );
    let misses = [
        (CauseKind::Incomplete, hits.incomplete),
        (CauseKind::OutputsMissing, hits.lost),
    ];
    let misses = misses.into_iter().filter(|(_, count)| *count > 0);
    causes.extend(misses.map(|(kind, count)| RunCause::new(kind, count)));
    if causes.is_empty() {
        causes.push(CauseKind::Incomplete.into());
    }
    causes
}
