//! The runs in memory, and queries on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, Name, PipelineId, Reason, Rejection, StageState, TimeMs};

use crate::state::remove_from;
use crate::view::not_found;
use crate::{PipelineRun, State, Visibility};

/// The time at which a run took a job from the cache, the job and the run.
type StageReuse = (TimeMs, JobId, PipelineId);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PipelineTable {
    pub runs: BTreeMap<PipelineId, Arc<PipelineRun>>,
    /// The specs of the active runs, by the index of their stage.
    pub specs: BTreeMap<(PipelineId, usize), Arc<JobSpec>>,
    pub by_name: BTreeMap<(Name, Name), BTreeSet<PipelineId>>,
    active: BTreeSet<PipelineId>,
    /// The cached stages of all runs, by namespace and stage name.
    reuses: BTreeMap<(Name, Name), BTreeSet<StageReuse>>,
}

fn reuses_of(run: &PipelineRun) -> impl Iterator<Item = ((Name, Name), StageReuse)> {
    let cached = (run.stages.iter()).filter(|stage| stage.state == StageState::Cached);
    cached.filter_map(move |stage| {
        let key = (run.namespace.clone(), stage.name.clone());
        Some((key, (stage.started?, stage.job?, run.id)))
    })
}

impl PipelineTable {
    pub fn put(&mut self, run: &Arc<PipelineRun>) {
        self.remove(run.id);
        for (key, reuse) in reuses_of(run) {
            self.reuses.entry(key).or_default().insert(reuse);
        }
        let key = (run.namespace.clone(), run.name.clone());
        self.by_name.entry(key).or_default().insert(run.id);
        if run.is_active() {
            self.active.insert(run.id);
        }
        self.runs.insert(run.id, Arc::clone(run));
    }

    pub fn remove(&mut self, id: PipelineId) {
        if let Some(run) = self.runs.remove(&id) {
            let key = (run.namespace.clone(), run.name.clone());
            remove_from(&mut self.by_name, &key, &id);
            self.active.remove(&id);
            for (key, reuse) in reuses_of(&run) {
                remove_from(&mut self.reuses, &key, &reuse);
            }
        }
    }
}

impl State {
    /// Looks up a run by ID.
    pub fn pipeline_run(&self, id: PipelineId) -> Option<&Arc<PipelineRun>> {
        self.pipelines.runs.get(&id)
    }

    /// All runs, newest first.
    pub fn pipeline_runs(&self) -> impl Iterator<Item = &Arc<PipelineRun>> {
        self.pipelines.runs.values().rev()
    }

    /// The unfinished runs, oldest first.
    pub fn active_pipeline_runs(&self) -> impl Iterator<Item = &Arc<PipelineRun>> {
        (self.pipelines.active.iter()).filter_map(|id| self.pipeline_run(*id))
    }

    /// The runs of one pipeline, newest first.
    pub fn pipeline_runs_named(
        &self,
        namespace: &Name,
        name: &Name,
    ) -> impl Iterator<Item = &Arc<PipelineRun>> + use<'_> {
        let ids = (self.pipelines.by_name).get(&(namespace.clone(), name.clone()));
        (ids.into_iter().flatten().rev()).filter_map(|id| self.pipeline_run(*id))
    }

    /// The jobs that have stood for a cached stage with this name, each with the time, newest first.
    pub(crate) fn reused_jobs(
        &self,
        namespace: &Name,
        stage: &Name,
    ) -> impl Iterator<Item = (TimeMs, JobId)> + use<'_> {
        let reuses = (self.pipelines.reuses).get(&(namespace.clone(), stage.clone()));
        (reuses.into_iter().flatten().rev()).map(|(at, job, _)| (*at, *job))
    }

    /// The spec of a stage of an active run. It refers to other stages by name.
    pub fn stage_spec(&self, run: PipelineId, stage: usize) -> Option<&Arc<JobSpec>> {
        self.pipelines.specs.get(&(run, stage))
    }

    /// The specs that schedules and active runs may yet submit, each with the kind and name of its
    /// holder. Their images, uploaded directories and volumes count as in use.
    pub fn deferred_specs(&self) -> impl Iterator<Item = (&'static str, &Name, &JobSpec)> {
        let scheduled = (self.scheduled_specs.values()).map(|it| ("schedule", &it.name, &**it));
        let stages = self.pipelines.specs.iter().filter_map(|((id, _), spec)| {
            Some(("pipeline", &self.pipeline_run(*id)?.name, &**spec))
        });
        scheduled.chain(stages)
    }

    /// A run by ID, or the newest run of the pipeline with that name.
    ///
    /// # Errors
    /// When there is none, or when several visible namespaces have a pipeline of that name.
    pub fn find_pipeline_run(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&Arc<PipelineRun>, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.pipeline_run(id));
        if let Some(run) = by_id.filter(|it| visibility.can_access(&it.namespace)) {
            return Ok(run);
        }
        let visible = || {
            let pipelines = self.pipelines.by_name.keys();
            pipelines.filter(|(namespace, _)| visibility.searches(namespace))
        };
        let mut named = visible().filter(|(_, name)| name.as_str() == text);
        let first = named.next();
        if let Some(((one, _), (other, _))) = first.zip(named.next()) {
            let message = format!(
                "pipeline {text:?} exists in the namespaces {one} and {other}: select one with --namespace"
            );
            return Err(Rejection::new(Reason::Conflict, message));
        }
        first
            .and_then(|(namespace, name)| self.pipeline_runs_named(namespace, name).next())
            .ok_or_else(|| not_found("pipeline", text, visible().map(|(_, name)| name.as_str())))
    }
}
