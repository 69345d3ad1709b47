//! The pipelines' cache: decides whether a stage is an earlier job, or which of its tasks must run.
//! `prism_spec` has the pure keys, and this module gathers the facts that they need.

mod causes;
mod earlier;
mod host_programs;
mod key;
mod nodes;
mod program_files;
mod reuse;
mod task_hits;

use std::sync::Arc;
use std::time::Duration;

use prism_spec::{CauseKind, HiddenPosition, JobSpec, KeyParts, RunCause, StageKey, StageReason};
use prism_state::{ResultRecord, State};
use prism_types::{JobId, Name};

use crate::app::App;
use crate::handler::api_error::ApiResult;
use earlier::EarlierJob;
use nodes::{NodeAway, NodeChecks, SavedTask};
use task_hits::TaskHits;

/// The job of a stage in an earlier run.
#[derive(Clone, Debug)]
pub struct EarlierStage {
    /// The job, which may have failed or been removed.
    pub job: JobId,
    /// The key that was stored with it.
    pub key: Option<StageKey>,
}

/// A stage whose upstream stages have finished.
#[derive(Clone, Copy, Debug)]
pub struct StageQuery<'a> {
    /// The job to submit, with its image pinned and its dependencies given by ID.
    pub spec: &'a JobSpec,
    /// The stage's `cache` field.
    pub cache: Option<bool>,
    /// The jobs of the same stage in the same pipeline, newest first.
    pub earlier: &'a [EarlierStage],
}

/// The next step for a stage.
#[derive(Debug)]
pub enum CacheDecision {
    /// The stage is an earlier job.
    Cached {
        /// That job, which has completed.
        job: JobId,
        /// The key to store with the run.
        key: StageKey,
        /// The reason to show.
        reason: StageReason,
    },
    /// The stage needs a new job.
    Run {
        /// The key to store with the run. Without one, later runs cannot reuse the job.
        key: Option<StageKey>,
        /// The reason to show.
        reason: StageReason,
        /// The results that the job starts with. Their outputs are already linked.
        reused: Vec<ResultRecord>,
        /// The job must hide these variables, or its results would depend on more than their keys.
        hidden: HiddenPosition,
    },
    /// A node with needed outputs may be back soon. Ask again with a new job ID.
    Wait,
}

/// The outcome that a dry run reports for a stage.
#[derive(Clone, Debug)]
pub struct StagePrediction {
    /// The earlier job, if the stage would be cached.
    pub job: Option<JobId>,
    /// The reason to show.
    pub reason: StageReason,
}

/// Whether a later stage can still read the outputs that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputsStatus {
    /// The nodes or the bucket have all of them.
    Present,
    /// The job or a file was removed, or a node is gone.
    Lost,
    /// A node may be back soon.
    Unknown,
}

/// The outcome of comparing a stage with its earlier jobs.
#[derive(Default)]
struct StageAssessment {
    key: Option<StageKey>,
    /// The earlier job that equals the stage.
    whole: Option<JobId>,
    hits: TaskHits,
    causes: Vec<RunCause>,
}

/// Decides a stage, and links the outputs of reused tasks under the job `id`, which must be new in
/// each call. `waited` is the time since the first call for this stage.
///
/// # Errors
/// Fails if results cannot be read or a node fails while linking. The call can be repeated.
pub async fn decide(
    app: &App,
    query: &StageQuery<'_>,
    id: JobId,
    waited: Duration,
) -> ApiResult<CacheDecision> {
    let nodes = NodeChecks::new(app, waited);
    let Ok(found) = assess(nodes, query, &[]).await else {
        return Ok(CacheDecision::Wait);
    };
    let (mut reason, key) = (found.reason(query.spec), found.key);
    if let (Some(job), Some(key)) = (found.whole, key.clone()) {
        return Ok(CacheDecision::Cached { job, key, reason });
    }
    let hidden = match found.hits.hidden {
        Some(hidden) => hidden,
        None => program_files::hidden_position(app, query.spec).await,
    };
    let reused = match reuse::prepare(app, id, query.spec, found.hits.found).await {
        Err(_) if nodes.may_wait() => return Ok(CacheDecision::Wait),
        reused => reused?,
    };
    reason.reused = u32::try_from(reused.len()).unwrap_or(u32::MAX);
    Ok(CacheDecision::Run {
        key,
        reason,
        reused,
        hidden,
    })
}

/// Predicts [`decide`] without changing anything. `pending` names the upstream stages that would
/// run, to which the spec refers by name. Outputs on a node that is away count as missing.
///
/// # Errors
/// Fails if a node that is away was waited for, which a prediction never does.
pub async fn predict(
    app: &App,
    query: &StageQuery<'_>,
    pending: &[Name],
) -> ApiResult<StagePrediction> {
    let found = assess(NodeChecks::new(app, Duration::MAX), query, pending).await?;
    Ok(StagePrediction {
        job: found.whole,
        reason: found.reason(query.spec),
    })
}

/// Checks the outputs of one `trial` of a job, or else of all its completed tasks. `waited` is the
/// time since the first answer of `Unknown`.
pub async fn outputs_status(
    app: &App,
    job: JobId,
    trial: Option<u32>,
    waited: Duration,
) -> OutputsStatus {
    let selected = |state: &State| match trial {
        Some(index) => SavedTask::of(app, state, job, &state.task(job, index)?).map(|it| vec![it]),
        None => state.job(job).map(|_| SavedTask::all(app, state, job)),
    };
    let Some(tasks) = app.control.read(selected).await else {
        return OutputsStatus::Lost;
    };
    match NodeChecks::new(app, waited).readable_digests(&tasks).await {
        Ok(Some(_)) => OutputsStatus::Present,
        Ok(None) => OutputsStatus::Lost,
        Err(NodeAway) => OutputsStatus::Unknown,
    }
}

impl StageAssessment {
    fn reason(&self, spec: &JobSpec) -> StageReason {
        let tasks = spec.task_count();
        let found = u32::try_from(self.hits.found.len()).unwrap_or(tasks);
        StageReason {
            causes: self.causes.clone(),
            reused: self.whole.map_or(found, |_| tasks),
            tasks,
        }
    }

    fn rerun(key: Option<StageKey>, causes: Vec<RunCause>) -> Self {
        Self {
            key,
            causes,
            ..Self::default()
        }
    }
}

async fn assess(
    nodes: NodeChecks<'_>,
    query: &StageQuery<'_>,
    pending: &[Name],
) -> Result<StageAssessment, NodeAway> {
    let read = |state: &State| {
        let earlier = EarlierJob::load(state, query);
        let spec = key::with_best_values(state, query.spec, earlier.first(), pending);
        (spec, earlier)
    };
    let (spec, earlier): (Arc<JobSpec>, _) = nodes.app.control.read(read).await;
    let parts = KeyParts::of(&spec);
    let assumed = earlier.first().and_then(|job| job.key.as_ref());
    let key = key::gather(nodes, &spec, &parts, (pending, assumed)).await?;
    if let Some(cause) = causes::without_lookup(query, &key, &earlier) {
        return Ok(StageAssessment::rerun(key.ok(), vec![cause]));
    }
    let (Ok(key), Some(newest)) = (key, earlier.first()) else {
        return Ok(StageAssessment::rerun(
            None,
            vec![CauseKind::FirstRun.into()],
        ));
    };
    let awaited = causes::pending(query.spec, pending);
    if !awaited.is_empty() {
        let mut causes = causes::changes(nodes.app, (&spec, &parts, &key), newest).await;
        if causes.is_empty() {
            causes = awaited;
        }
        return Ok(StageAssessment::rerun(None, causes));
    }
    let mut equal = earlier::with_key(&earlier, &key);
    if query.cache != Some(true) && !equal.is_empty() {
        equal = host_programs::unchanged(nodes.app, equal).await;
        if equal.is_empty() {
            let causes = vec![CauseKind::HostPrograms.into()];
            return Ok(StageAssessment::rerun(Some(key), causes));
        }
    }
    let mut lost = 0;
    for (job, _) in equal
        .iter()
        .filter(|(it, own)| it.is_whole && *own == parts)
    {
        match nodes.count_missing(job.id).await? {
            Some(0) => {
                return Ok(StageAssessment {
                    whole: Some(job.id),
                    ..StageAssessment::rerun(Some(key), Vec::new())
                });
            }
            missing => lost = lost.max(missing.unwrap_or(0)),
        }
    }
    let equal = Vec::from_iter(equal.into_iter().map(|(job, _)| job));
    let mut hits = TaskHits::find(nodes, &spec, &equal).await?;
    if !hits.has_compared {
        hits.lost = lost;
    }
    let changes = causes::changes(nodes.app, (&spec, &parts, &key), newest).await;
    Ok(StageAssessment {
        causes: causes::with_misses(changes, &hits),
        key: Some(key),
        whole: None,
        hits,
    })
}
