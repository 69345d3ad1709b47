//! Removes finished runs by the retention policy of their namespace.

use std::collections::BTreeMap;

use prism_types::{Millis, Name};

use super::event;
use crate::decide::draft::ChangeBuilder;
use crate::{PipelineChange, PipelineRun};

/// The finished runs that one pipeline keeps.
const PIPELINE_RUNS_KEPT: usize = 100;
/// The finished runs that one namespace keeps. Unlike jobs, they all stay in memory.
const NAMESPACE_RUNS_KEPT: usize = 2_000;
/// The runs that one command removes.
const BATCH_MAX: usize = 1_000;

/// Removes one batch of the runs that finished at least `age_min` ago.
pub(crate) fn expire(d: &mut ChangeBuilder<'_>, by_age: bool, age_min: Millis) {
    let (state, now) = (d.state, d.now);
    let mut kept = BTreeMap::<(&Name, Option<&Name>), usize>::new();
    let expired = state.pipeline_runs().filter(|run| {
        let Some(finished) = run.finished.filter(|at| at.after(age_min) <= now) else {
            return false;
        };
        let limits = state.limits(Some(&run.namespace), now);
        let mut exceeds = |name, limit| {
            let count = kept.entry((&run.namespace, name)).or_default();
            *count += 1;
            *count > limit
        };
        (limits.age).is_some_and(|age| by_age && state.is_older(finished, age, now))
            || limits.jobs.is_some()
                && (exceeds(Some(&run.name), PIPELINE_RUNS_KEPT)
                    || exceeds(None, NAMESPACE_RUNS_KEPT))
    });
    for run in expired.take(BATCH_MAX) {
        remove(d, run, "by the retention policy");
    }
}

pub(super) fn remove(d: &mut ChangeBuilder<'_>, run: &PipelineRun, why: &str) {
    let text = format!("run {} was removed {why}", run.id);
    event(d, run, "pipeline.removed", &text);
    d.push(PipelineChange::Removed(run.id));
}
