//! Matches the tasks of a stage with those of an earlier job that has the same shared parts.

use std::collections::BTreeMap;

use prism_types::{Digest, JobId, MilliCpu};

use super::hash;
use crate::{JobSpec, Work};

/// A larger job is reused only as a whole, because one commit stores all reused results.
const TASKS_MAX: u32 = 100_000;

/// Whether a stage's programs may read the position of a task in its job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VisiblePosition {
    /// They may read [`Self::INDEX`].
    pub index: bool,
    /// They may read [`Self::COUNT`].
    pub count: bool,
}

impl VisiblePosition {
    /// The variable with a task's index.
    pub const INDEX: &str = "PRISM_TASK_INDEX";
    /// The variable with the number of tasks.
    pub const COUNT: &str = "PRISM_TASK_COUNT";
    /// The assumption for programs that cannot be searched.
    pub const ALL: Self = Self {
        index: true,
        count: true,
    };

    /// Searches the commands, lines and variables of a spec. The caller adds its files.
    pub fn in_spec(spec: &JobSpec) -> Self {
        // An image that the cluster built usually contains the program.
        if spec.image.built().is_some() {
            return Self::ALL;
        }
        let texts = serde_json::to_vec(&(&spec.work, &spec.env, &spec.attached.start));
        texts.map_or(Self::ALL, |texts| Self::default().with_text(&texts))
    }

    /// Adds the variables that a text or a program mentions.
    #[must_use]
    pub fn with_text(self, bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        Self {
            index: self.index || text.contains(Self::INDEX),
            count: self.count || text.contains(Self::COUNT),
        }
    }
}

/// A digest of each task's own command, variables and files. A sweep's aggregate has none, because
/// it depends on all trials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskKeys(Vec<Option<Digest>>);

impl TaskKeys {
    /// Returns `None` if the job can be reused only as a whole.
    pub fn of(spec: &JobSpec) -> Option<Self> {
        let trials_interact = spec.sweep().is_some_and(|sweep| {
            sweep.is_adaptive() || sweep.early_stop.is_some() || spec.checkpoints.is_some()
        });
        // Another cluster would run all tasks of the job.
        let offload = &spec.attached.offload;
        let may_move = offload.cluster.is_some() || offload.overflow.is_some();
        if trials_interact || may_move || spec.task_count() > TASKS_MAX {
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
    pub fn matches(&self, earlier: &Self, visible: VisiblePosition) -> Vec<(u32, u32)> {
        if visible.count && self.0.len() != earlier.0.len() {
            return Vec::new();
        }
        let known = BTreeMap::from_iter(earlier.identities(visible));
        let identities = self.identities(visible);
        identities
            .filter_map(|(identity, index)| Some((index, *known.get(&identity)?)))
            .collect()
    }

    /// Numbers equal tasks, so that a repeated line is a new sample and not a copy of the first.
    fn identities(&self, visible: VisiblePosition) -> impl Iterator<Item = ((Digest, u32), u32)> {
        let mut seen = BTreeMap::<Digest, u32>::new();
        (0..).zip(&self.0).filter_map(move |(index, digest)| {
            let digest = (*digest)?;
            let repeats = seen.entry(digest).or_default();
            *repeats += 1;
            let number = if visible.index { index } else { *repeats };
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
    // The tasks of an array are shards, which differ only in their position.
    if !matches!(spec.work, Work::Array { .. }) || spec.project.repeat > 0 {
        env.remove(VisiblePosition::INDEX);
        env.remove(VisiblePosition::COUNT);
    }
    let generated = task.inline_files.iter();
    let generated = Vec::from_iter(generated.map(|file| (&file.path, &file.content)));
    Some(hash(&(&task.argv, env, &task.files, generated)))
}
