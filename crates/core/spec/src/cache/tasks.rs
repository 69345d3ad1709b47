//! Matches the tasks of a stage with those of an earlier job that has the same shared parts.

use std::collections::BTreeMap;

use prism_types::{Digest, JobId, MilliCpu};

use super::hash;
use super::position::{HiddenPosition, are_shards};
use crate::JobSpec;

/// A larger job is reused only as a whole, because one commit stores all reused results.
const TASKS_MAX: u32 = 100_000;

/// A digest of each task's own command, variables and files. A sweep's aggregate has none, because
/// it depends on all trials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskKeys(Vec<Option<Digest>>);

impl TaskKeys {
    /// Whether single tasks of the job can be reused.
    pub(super) fn exist_for(spec: &JobSpec) -> bool {
        let trials_interact = spec.sweep().is_some_and(|sweep| {
            sweep.is_adaptive() || sweep.early_stop.is_some() || spec.checkpoints.is_some()
        });
        // Another cluster would run all tasks of the job.
        let offload = &spec.attached.offload;
        let may_move = offload.cluster.is_some() || offload.overflow.is_some();
        !trials_interact && !may_move && spec.task_count() <= TASKS_MAX
    }

    /// Returns `None` if the job can be reused only as a whole.
    pub fn of(spec: &JobSpec) -> Option<Self> {
        if !Self::exist_for(spec) {
            return None;
        }
        // Limits reach a task as variables. The shared parts already cover the job's files.
        let mut plain = spec.clone();
        (plain.resources.cpu, plain.grace) = (MilliCpu(0), None);
        plain.files.clear();
        let digests = (0..plain.task_count()).map(|index| task_digest(&plain, index));
        Some(Self(digests.collect()))
    }

    /// Returns pairs of a task's index and the index of its equal in `earlier`.
    pub fn matches(&self, earlier: &Self, hidden: HiddenPosition) -> Vec<(u32, u32)> {
        if !hidden.count && self.0.len() != earlier.0.len() {
            return Vec::new();
        }
        let known = BTreeMap::from_iter(earlier.identities(hidden));
        let identities = self.identities(hidden);
        identities
            .filter_map(|(identity, index)| Some((index, *known.get(&identity)?)))
            .collect()
    }

    /// Numbers equal tasks, so that a repeated line is a new sample and not a copy of the first.
    fn identities(&self, hidden: HiddenPosition) -> impl Iterator<Item = ((Digest, u32), u32)> {
        let mut seen = BTreeMap::<Digest, u32>::new();
        (0..).zip(&self.0).filter_map(move |(index, digest)| {
            let digest = (*digest)?;
            let repeats = seen.entry(digest).or_default();
            *repeats += 1;
            let number = if hidden.index { *repeats } else { index };
            Some(((digest, number), index))
        })
    }
}

/// Hashes the task as a node would start it, so that every placeholder counts.
fn task_digest(spec: &JobSpec, index: u32) -> Option<Digest> {
    if spec.sweep().is_some_and(|sweep| sweep.is_aggregate(index)) {
        return None;
    }
    let task = spec.command_of(index, JobId::default(), 1)?;
    let mut env = BTreeMap::from_iter(task.env.iter());
    if !are_shards(spec) {
        env.remove(HiddenPosition::INDEX);
        env.remove(HiddenPosition::COUNT);
    }
    let generated = task.inline_files.iter();
    let generated = Vec::from_iter(generated.map(|file| (&file.path, &file.content)));
    Some(hash(&(&task.argv, env, &task.files, generated)))
}
