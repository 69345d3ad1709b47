//! Copies the earlier jobs of a stage out of the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{JobSpec, KeyParts, StageKey};
use prism_state::{EarlyFinish, Job, State};
use prism_types::{JobId, JobState};

use super::StageQuery;

/// Only the newest jobs of a stage are compared, because each may have to be read from disk.
const JOBS_MAX: usize = 32;

/// A job that may have results for the stage.
pub(super) struct EarlierJob {
    pub id: JobId,
    pub key: Option<StageKey>,
    pub spec: Arc<JobSpec>,
    /// Whether it did all that its spec asks for.
    pub is_whole: bool,
    /// Whether it is a sweep that stopped its running trials in order to finish.
    pub was_cut_short: bool,
}

impl EarlierJob {
    /// The newest jobs that still exist and have their results on this cluster.
    pub fn load(state: &State, query: &StageQuery<'_>) -> Vec<Self> {
        let mut seen = BTreeSet::new();
        let stages = query.earlier.iter().filter(|stage| seen.insert(stage.job));
        let jobs = stages.filter_map(|stage| {
            let job = state.job(stage.job)?;
            let is_local = job.record().remote.is_none();
            (is_local && job.spec().namespace == query.spec.namespace)
                .then(|| Self::new(job, stage.key.clone()))
        });
        jobs.take(JOBS_MAX).collect()
    }

    fn new(job: &Job, key: Option<StageKey>) -> Self {
        let was_cut_short = job.early_finish() != EarlyFinish::No;
        // A sweep with a budget is meant to finish early.
        let did_all = !was_cut_short || job.spec().budget.is_some();
        let did_all = did_all && job.unmet_objective().is_none();
        Self {
            id: job.id(),
            key,
            spec: Arc::clone(job.spec()),
            is_whole: job.record().state == JobState::Completed && did_all,
            was_cut_short,
        }
    }
}

/// The jobs that started with `key` and whose spec still has it, each with its parts. A job's spec
/// can be changed after its submission, such as the time that each trial gets.
pub(super) fn with_key<'a>(
    jobs: &'a [EarlierJob],
    key: &StageKey,
) -> Vec<(&'a EarlierJob, KeyParts)> {
    let started_equal = jobs.iter().filter(|job| job.key.as_ref() == Some(key));
    started_equal
        .map(|job| (job, KeyParts::of(&job.spec)))
        .filter(|(_, parts)| parts.shared_digest() == key.spec)
        .collect()
}
