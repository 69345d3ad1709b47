//! The fields of a job that its index keys carry, so that a list need not decode the job.

use std::ops::RangeInclusive;

use prism_cold::{ColdKeys, ColdRange};
use prism_types::{JobId, JobState, Name, TaskState, TimeMs};

use super::{AscendingIter, merge_all};
use crate::Job;
use crate::jobs::cold::key::{self, JobList};

/// The fields by which jobs are filtered and sorted. Summaries are ordered by ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobSummary {
    /// The job's ID.
    pub id: JobId,
    /// The job's namespace.
    pub namespace: Name,
    /// The job's name.
    pub name: Name,
    /// The job's group.
    pub group: Option<Name>,
    /// The job's state.
    pub state: JobState,
    /// Whether the job is a sweep.
    pub is_sweep: bool,
    /// Submission time.
    pub created: TimeMs,
    /// When the last task finished.
    pub finished: Option<TimeMs>,
    /// Number of tasks.
    pub tasks: u32,
    /// Number of failed tasks.
    pub failed: u32,
    /// See [`crate::SweepRecord::reopened`].
    pub reopened: TimeMs,
}

/// The value of an index key, which ends with the ID. A tuple stores no field names.
type StoredSummary = (
    (Name, Name, Option<Name>),
    (JobState, bool, u32, u32),
    (TimeMs, Option<TimeMs>, TimeMs),
);

impl JobSummary {
    /// Summarizes a job.
    pub fn of(job: &Job) -> Self {
        let (spec, record) = (&*job.spec, &job.record);
        Self {
            id: record.id,
            namespace: spec.namespace.clone(),
            name: spec.name.clone(),
            group: spec.group.clone(),
            state: record.state,
            is_sweep: job.sweep.is_some(),
            created: record.created,
            finished: record.finished,
            tasks: record.tasks,
            failed: job.counts().of(TaskState::Failed),
            reopened: job.sweep().map_or(TimeMs(0), |it| it.record.reopened),
        }
    }

    pub(crate) fn stored(&self) -> StoredSummary {
        (
            (
                self.namespace.clone(),
                self.name.clone(),
                self.group.clone(),
            ),
            (self.state, self.is_sweep, self.tasks, self.failed),
            (self.created, self.finished, self.reopened),
        )
    }

    fn decode(keys: &ColdKeys, key: &str, value: &[u8]) -> Option<Self> {
        let (names, facts, times): StoredSummary = keys.decode(key, value)?;
        let (namespace, name, group) = names;
        let (state, is_sweep, tasks, failed) = facts;
        let (created, finished, reopened) = times;
        Some(Self {
            id: key::id_of(keys, key)?,
            namespace,
            name,
            group,
            state,
            is_sweep,
            created,
            finished,
            tasks,
            failed,
            reopened,
        })
    }

    /// The summaries in a range of an index.
    pub(super) fn read<'a>(keys: &'a ColdKeys, range: ColdRange<'a>) -> AscendingIter<'a, Self> {
        Box::new(range.filter_map(|(key, value)| Self::decode(keys, &key, &value)))
    }

    /// The jobs of several lists, in ID order.
    pub(super) fn merged<'a>(
        keys: &'a ColdKeys,
        lists: &[JobList],
        ids: &RangeInclusive<JobId>,
    ) -> AscendingIter<'a, Self> {
        let read = |list: &JobList| Self::read(keys, key::with_ids(keys, &list.prefix, ids));
        merge_all(lists.iter().map(read).collect())
    }
}
