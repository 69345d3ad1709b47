//! Repeats stages within a run. A repeated stage may write other files than before, so no stage may
//! combine its new files with results that were derived from its old ones.

use prism_spec::{JobSpec, StageNeed};
use prism_types::StageState;

use super::event;
use crate::decide::draft::ChangeBuilder;
use crate::{PipelineRun, ReplacedJob, State};

/// The stages whose outputs or best values a stage reads.
fn sources(state: &State, run: &PipelineRun, reader: usize) -> Vec<usize> {
    let spec = state.stage_spec(run.id, reader).map(AsRef::as_ref);
    let best = spec.map(JobSpec::best_refs).unwrap_or_default();
    let is_read = |need: &StageNeed| {
        need.reads_outputs || best.iter().any(|it| it.sweep == need.stage.as_str())
    };
    let is_source = |index: &usize| {
        let mut needs = run.stages[reader].needs.iter();
        needs.any(|need| need.stage == run.stages[*index].name && is_read(need))
    };
    (0..reader).filter(is_source).collect()
}

/// Marks the started stages whose data comes from the `repeated` ones.
pub(super) fn mark_readers(state: &State, run: &mut PipelineRun, repeated: &[usize]) {
    for reader in 0..run.stages.len() {
        let is_old = |index: usize| repeated.contains(&index) || run.stages[index].has_old_inputs;
        if run.stages[reader].job.is_some() && sources(state, run, reader).into_iter().any(is_old) {
            run.stages[reader].has_old_inputs = true;
        }
    }
}

/// Resets the marked stages that have finished and that a waiting stage reads. The cache then gives
/// each its job back, unless its inputs differ.
pub(super) fn reset_marked(d: &mut ChangeBuilder<'_>, run: &mut PipelineRun) {
    if !run.stages.iter().any(|stage| stage.has_old_inputs) {
        return;
    }
    // One pass is enough, because each stage follows its sources.
    for reader in (0..run.stages.len()).rev() {
        if run.stages[reader].state != StageState::Waiting {
            continue;
        }
        for index in sources(d.state, run, reader) {
            if run.stages[index].has_old_inputs && run.stages[index].state.is_final() {
                reset(d, run, index, "a stage that it reads was repeated");
            }
        }
    }
}

/// Returns a stage to `Waiting`. Its job stays available to the cache.
pub(super) fn reset(d: &mut ChangeBuilder<'_>, run: &mut PipelineRun, index: usize, why: &str) {
    let stage = &mut run.stages[index];
    let (job, key) = (stage.job.take(), stage.key.take());
    (stage.earlier_jobs).extend(job.map(|job| ReplacedJob { job, key }));
    (stage.state, stage.outcome, stage.cached_tasks) = (StageState::Waiting, None, 0);
    (stage.started, stage.finished, stage.has_old_inputs) = (None, None, false);
    stage.reason.clear();
    why.clone_into(&mut stage.message);
    let text = format!("stage {} waits again: {why}", stage.name);
    event(d, run, "pipeline.stage_reset", &text);
}
