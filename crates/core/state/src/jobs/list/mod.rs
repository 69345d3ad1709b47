//! Lists and counts jobs, resident or cold, from indexes.

mod filter;
mod named;
mod plan;
mod sorted;
mod summary;

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds, RangeInclusive};

use prism_cold::merge_sorted;
use prism_types::{Id, JobId, JobState};

pub use filter::JobFilter;
use plan::JobPlan;
pub use sorted::{JobPosition, JobSort};
pub use summary::JobSummary;

use crate::State;

const ALL_IDS: RangeInclusive<JobId> = JobId(Id(0))..=JobId(Id(u128::MAX));

type AscendingIter<'a, T> = Box<dyn DoubleEndedIterator<Item = T> + 'a>;

/// Converts a range of IDs, unless it is empty.
pub(super) fn inclusive(ids: &impl RangeBounds<JobId>) -> Option<RangeInclusive<JobId>> {
    let first = match ids.start_bound() {
        Bound::Included(id) => id.0.0,
        Bound::Excluded(id) => id.0.0.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let last = match ids.end_bound() {
        Bound::Included(id) => id.0.0,
        Bound::Excluded(id) => id.0.0.checked_sub(1)?,
        Bound::Unbounded => u128::MAX,
    };
    (first <= last).then_some(JobId(Id(first))..=JobId(Id(last)))
}

/// Merges ascending sequences in a balanced tree.
fn merge_all<'a, T: Ord + 'a>(mut parts: Vec<AscendingIter<'a, T>>) -> AscendingIter<'a, T> {
    if parts.len() < 2 {
        return parts.pop().unwrap_or_else(|| Box::new(std::iter::empty()));
    }
    let rest = parts.split_off(parts.len() / 2);
    Box::new(merge_sorted(merge_all(parts), merge_all(rest)))
}

impl State {
    /// The jobs in a range of IDs that match the filter, oldest first.
    pub fn matching_jobs<'a>(
        &'a self,
        filter: &'a JobFilter,
        ids: impl RangeBounds<JobId>,
    ) -> impl DoubleEndedIterator<Item = JobSummary> {
        let candidates = self.job_candidates(filter, ids);
        candidates.filter_map(|(job, is_match)| is_match.then_some(job))
    }

    /// Like [`State::matching_jobs`], but also yields the cold jobs that were read and do not match.
    /// A caller can therefore bound its work, release the state and continue after the last ID.
    pub fn job_candidates<'a>(
        &'a self,
        filter: &'a JobFilter,
        ids: impl RangeBounds<JobId>,
    ) -> impl DoubleEndedIterator<Item = (JobSummary, bool)> {
        let merged = inclusive(&ids).map(|ids| {
            let cold = JobPlan::new(self, filter).candidates(&ids);
            let resident = self.jobs.range(ids).map(|(_, job)| job);
            let resident = resident.filter(move |job| filter.matches(self, job));
            merge_sorted(resident.map(|job| (JobSummary::of(job), true)), cold)
        });
        merged.into_iter().flatten()
    }

    /// Counts the matching jobs in every state. Returns `None` if the totals cannot tell, because
    /// the filter has a time, a search, or several of name, group, label, owner and files.
    pub fn job_counts(&self, filter: &JobFilter) -> Option<BTreeMap<JobState, u64>> {
        if !filter.has_totals() {
            return None;
        }
        let mut counts = BTreeMap::from_iter(JobState::ALL.iter().map(|state| (*state, 0)));
        for job in self.resident_jobs().filter(|it| filter.matches(self, it)) {
            *counts.entry(job.record.state).or_default() += 1;
        }
        for list in JobPlan::new(self, filter).lists {
            *counts.entry(list.class.state).or_default() += list.count;
        }
        Some(counts)
    }
}
