//! Finds single tasks of earlier jobs that a new job can reuse.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{HiddenPosition, JobSpec, TaskKeys};
use prism_state::State;

use super::earlier::EarlierJob;
use super::nodes::{NodeAway, NodeChecks, SavedTask};
use super::program_files;

/// Maximum number of earlier jobs whose tasks are compared.
const JOBS_MAX: usize = 8;

/// The reusable tasks, and counts of the others.
#[derive(Debug, Default)]
pub(super) struct TaskHits {
    /// The earlier task for each index of the new job.
    pub found: BTreeMap<u32, SavedTask>,
    /// Whether tasks were compared one by one.
    pub has_compared: bool,
    /// Tasks that no earlier job has.
    pub unmatched: usize,
    /// Tasks that did not complete in any earlier job.
    pub incomplete: usize,
    /// Tasks that completed, but whose outputs are gone.
    pub lost: usize,
    /// The variable because of which otherwise equal tasks did not match.
    pub position: Option<&'static str>,
    /// The variables that the comparison took for hidden.
    pub hidden: Option<HiddenPosition>,
}

async fn task_keys(spec: &Arc<JobSpec>) -> Option<TaskKeys> {
    let spec = Arc::clone(spec);
    prism_spawn::blocking(move || TaskKeys::of(&spec))
        .await
        .ok()?
}

impl TaskHits {
    /// `jobs` have the stage's key, and the newest comes first.
    pub async fn find(
        nodes: NodeChecks<'_>,
        spec: &Arc<JobSpec>,
        jobs: &[&EarlierJob],
    ) -> Result<Self, NodeAway> {
        let mut hits = Self::default();
        if jobs.is_empty() {
            return Ok(hits);
        }
        let Some(keys) = task_keys(spec).await else {
            return Ok(hits);
        };
        let hidden = program_files::hidden_position(nodes.app, spec).await;
        hits.hidden = Some(hidden);
        let has_aggregate = spec.sweep().is_some_and(|it| it.aggregate.is_some());
        let wanted = (spec.task_count() - u32::from(has_aggregate)) as usize;
        let (mut matched, mut completed) = (BTreeSet::new(), BTreeSet::new());
        for job in &jobs[..jobs.len().min(JOBS_MAX)] {
            if hits.found.len() == wanted {
                break;
            }
            let mut pairs = hits.equal_tasks((spec, &keys, hidden), job).await;
            pairs.retain(|(index, _)| !hits.found.contains_key(index));
            matched.extend(pairs.iter().map(|(index, _)| *index));
            let read = |state: &State| completed_tasks(nodes, state, job, &pairs);
            let (indexes, tasks) = nodes.app.control.read(read).await;
            completed.extend(indexes.iter().copied());
            let digests = match spec.has_outputs() {
                true => nodes.digests(&tasks).await?,
                false => vec![Some(Default::default()); tasks.len()],
            };
            let checked = indexes.into_iter().zip(tasks).zip(digests);
            hits.found
                .extend(checked.filter_map(|(hit, digest)| digest.map(|_| hit)));
        }
        hits.has_compared = true;
        hits.unmatched = wanted - matched.len();
        hits.incomplete = matched.len() - completed.len();
        hits.lost = completed.len() - hits.found.len();
        hits.position = hits.position.filter(|_| hits.unmatched > 0);
        Ok(hits)
    }

    async fn equal_tasks(
        &mut self,
        (spec, keys, hidden): (&JobSpec, &TaskKeys, HiddenPosition),
        job: &EarlierJob,
    ) -> Vec<(u32, u32)> {
        let Some(earlier) = task_keys(&job.spec).await else {
            return Vec::new();
        };
        let was_hidden = job.spec.project.hidden_position;
        let pairs = match hidden == was_hidden {
            true => keys.matches(&earlier, hidden),
            false => Vec::new(),
        };
        if pairs.len() < keys.matches(&earlier, HiddenPosition::ALL).len() {
            let was_resized = !hidden.count && spec.task_count() != job.spec.task_count();
            self.position
                .get_or_insert(match was_resized || hidden.count != was_hidden.count {
                    true => HiddenPosition::COUNT,
                    false => HiddenPosition::INDEX,
                });
        }
        pairs
    }
}

/// Returns the new indexes whose earlier task ran to its end, and those tasks.
fn completed_tasks(
    nodes: NodeChecks<'_>,
    state: &State,
    job: &EarlierJob,
    pairs: &[(u32, u32)],
) -> (Vec<u32>, Vec<SavedTask>) {
    // A trial that was stopped counts only if its own time limit stopped it.
    let stops_count = job.spec.time_counts && !job.was_cut_short;
    let completed = pairs.iter().filter_map(|(index, earlier)| {
        let task = state.task(job.id, *earlier)?;
        let saved = SavedTask::of(nodes.app, state, job.id, &task)?;
        (task.reason.is_none() || stops_count).then_some((*index, saved))
    });
    completed.unzip()
}
