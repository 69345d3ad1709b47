//! Starts a ready stage: asks the cache, and then reuses an earlier job or submits a new one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prism_gateway::resources::stage_cache::{self, CacheDecision, EarlierStage, StageQuery};
use prism_gateway::resources::{contents, jobs};
use prism_gateway::service::App;
use prism_spec::{JobSpec, StageKey, StageReason};
use prism_state::{PipelineRun, StageOrigin, StageRecord, StageStep, State, Submission};
use prism_types::{JobId, Outcome, Rejection};

use crate::admission;
use crate::driver::{StageProgress, propose, unless_outdated};

/// The runs of a pipeline in which the cache looks for a stage's work.
const EARLIER_RUNS_MAX: usize = 100;

/// A refusal that waiting cannot change fails the stage.
pub(crate) async fn start(
    app: &Arc<App>,
    run: &PipelineRun,
    index: usize,
    waited: Duration,
) -> Result<StageProgress, Rejection> {
    match try_start(app, run, index, waited).await {
        Err(why) if !why.retryable && why.outcome == Outcome::NotApplied => {
            propose(app, run, index, StageStep::Refuse(why.message)).await
        }
        other => other,
    }
    .or_else(unless_outdated)
}

async fn try_start(
    app: &Arc<App>,
    run: &PipelineRun,
    index: usize,
    waited: Duration,
) -> Result<StageProgress, Rejection> {
    let stage = &run.stages[index];
    let read = |s: &State| {
        let stored = Arc::clone(s.stage_spec(run.id, index)?);
        let lookup = match own_jobs_only(run, stage, &stored) {
            Some(own) => (Some(true), own),
            None => (cache_setting(run, stage), earlier_stages(s, run, stage)),
        };
        Some((stored, lookup))
    };
    let Some((stored, (cache, earlier))) = app.control.read(read).await else {
        return Ok(StageProgress::Done);
    };
    let mut spec = run.resolve_stage(&stored);
    let query = StageQuery {
        spec: &spec,
        cache,
        earlier: &earlier,
    };
    let (ms, entropy) = app.control.new_id_parts();
    let id = JobId::new(ms, entropy);
    let decision = stage_cache::decide(app, &query, id, waited).await;
    let (origin, reused) = match decision.map_err(|error| error.rejection)? {
        CacheDecision::Wait => return Ok(StageProgress::AskAgain),
        CacheDecision::Cached { job, key, reason } => {
            let step = StageStep::Reuse(job, origin(Some(key), &reason));
            return propose(app, run, index, step).await;
        }
        CacheDecision::Run {
            key,
            reason,
            reused,
            hidden,
        } => {
            spec.project.hidden_position = hidden;
            (origin(key, &reason), reused)
        }
    };
    let created = admission::create_volumes(app, run, id, &mut spec).await;
    created.map_err(|error| error.rejection)?;
    let spec = Arc::new(spec);
    let job = Submission {
        id,
        spec: Arc::clone(&spec),
        blobs: Vec::new(),
        seed: jobs::seed(entropy),
    };
    let result = propose(app, run, index, StageStep::Start(job, reused, origin)).await;
    match &result {
        Err(why) => jobs::roll_back_volumes(app, &spec.attached, why).await,
        Ok(_) => {
            // The run keeps the uploads meanwhile, so a slow server need not delay other stages.
            let app = Arc::clone(app);
            prism_spawn::task(async move { contents::keep(&app, &spec, id).await });
        }
    }
    result
}

fn origin(key: Option<StageKey>, reason: &StageReason) -> StageOrigin {
    StageOrigin {
        key,
        reason: reason.to_string(),
        cached_tasks: reason.reused,
    }
}

pub(crate) fn cache_setting(run: &PipelineRun, stage: &StageRecord) -> Option<bool> {
    match run.ignores_cache {
        true => Some(false),
        false => stage.cache,
    }
}

/// The replaced jobs of a repeated stage that may not use earlier runs, newest first. Their
/// surviving tasks belong to this run, and running them again would repeat their side effects.
fn own_jobs_only(
    run: &PipelineRun,
    stage: &StageRecord,
    spec: &JobSpec,
) -> Option<Vec<EarlierStage>> {
    let is_cacheable = cache_setting(run, stage).unwrap_or(spec.external_access().is_none());
    let replaced = stage.earlier_jobs.iter().rev().map(|it| EarlierStage {
        job: it.job,
        key: it.key.clone(),
    });
    (!is_cacheable && !stage.earlier_jobs.is_empty()).then(|| replaced.collect())
}

/// The jobs that a stage of this name has had in this run and in earlier ones, newest first.
pub(crate) fn earlier_stages(
    state: &State,
    run: &PipelineRun,
    stage: &StageRecord,
) -> Vec<EarlierStage> {
    let runs = state.pipeline_runs_named(&run.namespace, &run.name);
    let stages = (runs.take(EARLIER_RUNS_MAX)).filter_map(|it| it.stage(stage.name.as_str()));
    let jobs = stages.flat_map(|stage| {
        let replaced = stage.earlier_jobs.iter().rev().map(|it| (it.job, &it.key));
        (stage.job.map(|job| (job, &stage.key)).into_iter()).chain(replaced)
    });
    let mut seen = BTreeSet::new();
    let distinct = jobs.filter(|(job, _)| seen.insert(*job));
    Vec::from_iter(distinct.map(|(job, key)| EarlierStage {
        job,
        key: key.clone(),
    }))
}
