//! The first runs of tasks with `verify: 2`, which wait to be compared with a run on another node.

use prism_types::{JobId, Name, NodeId, OutputDigests};
use serde::{Deserialize, Serialize};

use crate::{Change, Job, JobChange, NodeRecord, State};

/// Tasks of one job that can be between the start of their first run and the end of their second. This bounds the
/// records of a job that has only one node.
pub const UNVERIFIED_MAX: u32 = 4_096;

/// `verifications/JOB/TASK`. The record is deleted when its task finishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstRun {
    /// The node that ran it.
    pub node: NodeId,
    /// The node's name, which stays meaningful after the node is removed.
    pub node_name: Name,
    /// The attempt number.
    pub attempt: u32,
    /// SHA-256 of the result in hexadecimal, if there was one.
    pub result: Option<String>,
    /// The start of the result, for messages.
    pub excerpt: String,
    /// Digests of the other output.
    pub outputs: OutputDigests,
}

impl FirstRun {
    /// Whether it ran on `node`. A machine keeps its ID when it is renamed, and its name when it joins again.
    pub fn ran_on(&self, node: &NodeRecord) -> bool {
        self.node == node.id || self.node_name == node.name
    }
}

impl Job {
    /// The first run of an unfinished task, if it has succeeded once.
    pub fn first_run(&self, index: u32) -> Option<&FirstRun> {
        self.first_runs.get(&index)
    }

    /// Whether a task cannot use `node` because its first run was there.
    pub fn first_ran_on(&self, index: u32, node: &NodeRecord) -> bool {
        self.first_run(index).is_some_and(|run| run.ran_on(node))
    }

    /// Whether some unfinished task has succeeded once.
    pub fn has_first_runs(&self) -> bool {
        !self.first_runs.is_empty()
    }

    /// The queued tasks that need a second run, lowest first.
    pub fn second_runs(&self) -> impl Iterator<Item = (u32, &FirstRun)> {
        let all = self.first_runs.iter().map(|(index, run)| (*index, run));
        all.filter(|(index, _)| self.ready.contains(*index))
    }

    /// The number of queued tasks that cannot use `node` because their first run was there.
    pub fn awaiting_second_run(&self, node: &NodeRecord) -> u32 {
        count(self.second_runs().filter(|(_, run)| run.ran_on(node)))
    }

    /// The number of first runs that can start now.
    pub fn first_runs_startable(&self) -> u32 {
        let queued = self.ready_len().saturating_sub(count(self.second_runs()));
        queued.min(self.first_runs_allowed())
    }

    /// [`Job::ready_len`] without the tasks that [`UNVERIFIED_MAX`] holds back.
    pub fn startable_len(&self) -> u32 {
        match self.spec.attached.verify {
            true => count(self.second_runs()) + self.first_runs_startable(),
            false => self.ready_len(),
        }
    }

    /// If every task that can start needs a second run away from the same node, one of their first runs.
    pub fn excluded_node(&self) -> Option<&FirstRun> {
        let mut runs = self.second_runs().map(|(_, run)| run);
        let first = runs.next()?;
        let is_same = runs.all(|run| run.node == first.node || run.node_name == first.node_name);
        (is_same && self.first_runs_startable() == 0).then_some(first)
    }

    /// How many more first runs [`UNVERIFIED_MAX`] allows.
    fn first_runs_allowed(&self) -> u32 {
        let placed = self.tasks_by_node.values().flat_map(crate::Ranges::iter);
        let running = count(placed.filter(|index| !self.first_runs.contains_key(index)));
        UNVERIFIED_MAX.saturating_sub(count(self.first_runs.keys()) + running)
    }
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

impl State {
    /// The changes that recreate every first run.
    pub(crate) fn first_run_changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.jobs.iter().flat_map(|(id, job)| {
            let runs = job.first_runs.iter();
            runs.map(|(index, run)| {
                Change::Job(JobChange::Verification(*id, *index, Some(run.clone())))
            })
        })
    }

    pub(crate) fn put_first_run(&mut self, id: JobId, index: u32, run: Option<&FirstRun>) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        match run {
            Some(run) => job.first_runs.insert(index, run.clone()),
            None => job.first_runs.remove(&index),
        };
    }
}
