//! Converts a run's record to its API view.

use prism_api::{GitStateView, PipelineView, StageView, WorkType};
use prism_gateway::resources::jobs;
use prism_state::{OwnerRecord, PipelineRun, StageRecord, State};

pub(crate) fn of_run(state: &State, run: &PipelineRun) -> PipelineView {
    PipelineView {
        id: run.id,
        name: run.name.to_string(),
        namespace: run.namespace.to_string(),
        owner: run.owner.as_ref().map(OwnerRecord::display_name),
        status: run.state,
        message: jobs::non_empty(&run.message),
        git: run.git.as_ref().map(|git| GitStateView {
            commit: git.commit.clone(),
            dirty: git.dirty,
        }),
        created: run.created,
        finished: run.finished,
        dry_run: false,
        attached: false,
        stages: run.stages.iter().map(|it| of_stage(state, it)).collect(),
    }
}

fn of_stage(state: &State, stage: &StageRecord) -> StageView {
    let job = stage.job.and_then(|id| state.job(id));
    StageView {
        name: stage.name.to_string(),
        kind: match stage.is_sweep {
            true => WorkType::Sweep,
            false => WorkType::Job,
        },
        needs: stage.needs.iter().map(|it| it.stage.to_string()).collect(),
        status: stage.state,
        job: stage.job,
        reason: jobs::non_empty(&stage.reason),
        message: jobs::non_empty(&stage.message),
        counts: job.map(|job| jobs::counts(job.counts())),
        cached_tasks: stage.cached_tasks,
        started: stage.started,
        finished: stage.finished,
    }
}
