//! Predicts which stages of a run the cache would satisfy, without storing anything.

use prism_api::PipelineView;
use prism_gateway::resources::stage_cache::{self, StageQuery};
use prism_gateway::service::{ApiRequest, ApiResult, App};
use prism_state::{NewPipelineRun, PipelineCommand, State};
use prism_types::{JobState, Reason, StageState};

use crate::{admission, start, view};

pub(crate) async fn predict(
    app: &App,
    request: &ApiRequest,
    new: NewPipelineRun,
) -> ApiResult<PipelineView> {
    let now = app.control.now();
    let command = PipelineCommand::Submit(Box::new(new.clone())).into();
    let check = |s: &State| match prism_state::decide(s, &command, now) {
        // An active run prevents a submission, but not a prediction.
        Err(why) if why.reason != Reason::Conflict => Err(why),
        _ => Ok(new.record(admission::caller(s, request), now)),
    };
    let mut run = app.control.read(check).await?;
    for (index, (_, job)) in new.stages.iter().enumerate() {
        let stage = &run.stages[index];
        let earlier = |s: &State| start::earlier_stages(s, &run, stage);
        let earlier = app.control.read(earlier).await;
        let needed = stage.needs.iter().map(|need| need.stage.clone());
        let has_no_job = |name: &str| run.stage(name).is_none_or(|it| it.job.is_none());
        let pending = Vec::from_iter(needed.filter(|name| has_no_job(name.as_str())));
        let query = StageQuery {
            spec: &run.resolve_stage(&job.spec),
            cache: start::cache_setting(&run, stage),
            earlier: &earlier,
        };
        let prediction = stage_cache::predict(app, &query, &pending).await?;
        let stage = &mut run.stages[index];
        stage.reason = prediction.reason.to_string();
        (stage.job, stage.cached_tasks) = (prediction.job, prediction.reason.reused);
        if stage.job.is_some() {
            stage.state = StageState::Cached;
        }
    }
    Ok(PipelineView {
        status: JobState::Queued,
        dry_run: true,
        ..app.control.read(|s| view::of_run(s, &run)).await
    })
}
