//! Decisions on runs. Every change of a stage ends in [`store`], which derives the rest of the record.

pub(crate) mod expire;
mod repeat;
pub(crate) mod run;
pub(crate) mod step;

use std::sync::Arc;

use prism_types::{JobState, PipelineId, Reason, Rejection, StageState};

use crate::decide::draft::ChangeBuilder;
use crate::{PipelineChange, PipelineRun, StageRecord, State, Subject};

fn known(state: &State, id: PipelineId) -> Result<&PipelineRun, Rejection> {
    let missing = || Rejection::new(Reason::NotFound, format!("there is no pipeline run {id}"));
    state.pipeline_run(id).map(|run| &**run).ok_or_else(missing)
}

fn event(d: &mut ChangeBuilder<'_>, run: &PipelineRun, kind: &str, text: &str) {
    let message = format!("pipeline {}: {text}", run.name);
    d.event_in(&run.namespace, kind, Subject::Pipeline(run.id), message);
    d.set_event_resource("pipeline", run.name.as_str());
}

/// Such as `stage train failed: 2 tasks failed`.
fn describe(stage: &StageRecord) -> String {
    let verb = match stage.state {
        StageState::Blocked => "is blocked",
        StageState::Cancelled => "was cancelled",
        StageState::Failed => "failed",
        _ => "completed",
    };
    match stage.message.as_str() {
        "" => format!("stage {} {verb}", stage.name),
        why => format!("stage {} {verb}: {why}", stage.name),
    }
}

fn finish_stage(
    d: &mut ChangeBuilder<'_>,
    run: &mut PipelineRun,
    index: usize,
    state: StageState,
    message: String,
) {
    let stage = &mut run.stages[index];
    (stage.state, stage.message, stage.finished) = (state, message, Some(d.now));
    let text = describe(stage);
    event(d, run, "pipeline.stage_finished", &text);
}

/// Blocks the stages that can never start, finishes the run after its last stage, and stores it.
fn store(d: &mut ChangeBuilder<'_>, mut run: PipelineRun) {
    // One pass is enough, because each stage follows those that it needs.
    for index in 0..run.stages.len() {
        let stage = &run.stages[index];
        let obstacle = stage.needs.iter().find(|need| {
            (run.stage(need.stage.as_str()))
                .is_some_and(|it| it.state.is_final() && !it.satisfies(need.condition))
        });
        if let Some(need) = obstacle.filter(|_| stage.state == StageState::Waiting) {
            let why = format!("it needs stage {}, which did not complete", need.stage);
            finish_stage(d, &mut run, index, StageState::Blocked, why);
        }
    }
    repeat::reset_marked(d, &mut run);
    if run.stages.iter().all(|stage| stage.state.is_final()) {
        finish_run(d, &mut run);
    }
    d.push(PipelineChange::Put(Arc::new(run)));
}

fn finish_run(d: &mut ChangeBuilder<'_>, run: &mut PipelineRun) {
    let unsuccessful = run.stages.iter().find(|it| !it.state.is_success());
    let (state, kind, message) = match unsuccessful {
        None => (JobState::Completed, "pipeline.completed", String::new()),
        Some(_) if run.is_cancelled => {
            let message = run.message.clone();
            (JobState::Cancelled, "pipeline.cancelled", message)
        }
        Some(stage) => (JobState::Failed, "pipeline.failed", describe(stage)),
    };
    let text = match message.as_str() {
        "" => "completed",
        why => why,
    };
    event(d, run, kind, text);
    (run.state, run.message, run.finished) = (state, message, Some(d.now));
    for stage in 0..run.stages.len() {
        d.push(PipelineChange::SpecRemoved(run.id, stage));
    }
}
