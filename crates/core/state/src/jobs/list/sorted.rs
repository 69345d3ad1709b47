//! Lists jobs in an order other than that of their IDs.

use std::cmp::Ordering;
use std::ops::{Bound, RangeInclusive};

use prism_cold::prefix_end;
use prism_types::{JobId, Name};

use super::plan::JobPlan;
use super::{ALL_IDS, AscendingIter, JobFilter, JobSummary, inclusive, merge_all};
use crate::State;
use crate::jobs::cold::key::{self, JobClass, JobList, JobTerm};

/// Up to this many cold jobs are read and sorted. Above it, the index of the order is walked.
const SORTED_MAX: u64 = 10_000;
/// The jobs that a walk may decode, besides [`WALKED_PER_MATCH`] for each one that it must return.
const DECODED_MAX: usize = 2_000;
/// The same for a filter that needs only the summaries in the index.
const SUMMARIES_MAX: usize = 20_000;
const WALKED_PER_MATCH: usize = 5;

/// The field by which a list is sorted. The ID breaks ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobSort {
    /// The name.
    Name,
    /// The finish time. Active jobs come last.
    Finished,
    /// The number of tasks.
    Tasks,
    /// The number of failed tasks.
    Failed,
}

/// A job's place in a sorted list. A sort uses either the number or the text.
pub type JobPosition = (u64, String, JobId);

impl JobSort {
    /// The place of a job in this order.
    pub fn position(self, job: &JobSummary) -> JobPosition {
        let (number, text) = match self {
            Self::Name => (0, job.name.as_str()),
            Self::Finished => (job.finished.map_or(u64::MAX, |at| at.0), ""),
            Self::Tasks => (job.tasks.into(), ""),
            Self::Failed => (job.failed.into(), ""),
        };
        (number, text.to_owned(), job.id)
    }
}

impl State {
    /// The first `limit` matching jobs that follow `after` in the given order.
    ///
    /// Returns `None` if the matches are too sparse in that order to find them in one read. The caller
    /// must then page through [`State::job_candidates`].
    pub fn sorted_jobs(
        &self,
        filter: &JobFilter,
        sort: JobSort,
        ascending: bool,
        after: Option<&JobPosition>,
        limit: usize,
    ) -> Option<Vec<JobSummary>> {
        let follows = |job: &JobSummary| {
            let side = if ascending {
                Ordering::Greater
            } else {
                Ordering::Less
            };
            after.is_none_or(|after| sort.position(job).cmp(after) == side)
        };
        let resident = self.resident_jobs().filter(|job| filter.matches(self, job));
        let mut jobs = Vec::from_iter(resident.map(JobSummary::of).filter(follows));
        let plan = JobPlan::new(self, filter);
        if plan.is_narrow() {
            let cold = plan.candidates(&ALL_IDS).filter(|(_, is_match)| *is_match);
            jobs.extend(cold.map(|(job, _)| job).filter(follows));
        } else {
            let walk = SortedWalk {
                plan: &plan,
                ascending,
                after,
            };
            let budget = match filter.record_conditions() {
                0 => SUMMARIES_MAX,
                _ => DECODED_MAX,
            };
            let mut cold = walk.jobs(sort).filter(follows);
            let walked = cold
                .by_ref()
                .take(budget.saturating_add(limit.saturating_mul(WALKED_PER_MATCH)));
            let found = Vec::from_iter(walked.filter(|job| plan.matches(job, false)).take(limit));
            if found.len() < limit && cold.next().is_some() {
                return None;
            }
            jobs.extend(found);
        }
        jobs.sort_by_cached_key(|job| sort.position(job));
        if !ascending {
            jobs.reverse();
        }
        jobs.truncate(limit);
        Some(jobs)
    }
}

impl JobPlan<'_> {
    /// Whether the candidates are few enough to sort.
    fn is_narrow(&self) -> bool {
        let has_period = self.filter.created.is_some() || self.filter.finished.is_some();
        let has_few_ids = || {
            let ids = self.narrowed(&ALL_IDS);
            let jobs = JobSummary::merged(&self.state.cold_keys, &self.lists, &ids);
            (0..SORTED_MAX).zip(jobs).count() < SORTED_MAX as usize
        };
        self.count() <= SORTED_MAX || self.few_finished().is_some() || has_period && has_few_ids()
    }
}

/// Reads the index of an order from a cursor. It may yield jobs that do not match the filter.
#[derive(Clone, Copy)]
struct SortedWalk<'a> {
    plan: &'a JobPlan<'a>,
    ascending: bool,
    after: Option<&'a JobPosition>,
}

type DirectedIter<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

impl<'a> SortedWalk<'a> {
    fn jobs(self, sort: JobSort) -> DirectedIter<'a, JobSummary> {
        match sort {
            JobSort::Name => self.by_name(),
            JobSort::Finished => self.by_finish(),
            JobSort::Tasks => self.by_count(key::BY_TASKS, 1, |it| it.has_several_tasks),
            JobSort::Failed => self.by_count(key::BY_FAILED, 0, |it| it.has_failures),
        }
    }

    fn directed<T: 'a>(self, items: AscendingIter<'a, T>) -> DirectedIter<'a, T> {
        match self.ascending {
            true => Box::new(items),
            false => Box::new(items.rev()),
        }
    }

    /// The IDs that follow the cursor, among the jobs that have this number and text.
    fn tied_ids(self, number: u64, text: &str) -> Option<RangeInclusive<JobId>> {
        let Some((last_number, last_text, id)) = self.after else {
            return Some(ALL_IDS);
        };
        match (
            (number, text).cmp(&(*last_number, last_text.as_str())),
            self.ascending,
        ) {
            (Ordering::Equal, true) => inclusive(&(Bound::Excluded(*id), Bound::Unbounded)),
            (Ordering::Equal, false) => inclusive(&(..*id)),
            (Ordering::Greater, true) | (Ordering::Less, false) => Some(ALL_IDS),
            _ => None,
        }
    }

    fn tied(self, lists: &[JobList], number: u64, text: &str) -> AscendingIter<'a, JobSummary> {
        match self
            .tied_ids(number, text)
            .map(|it| self.plan.narrowed(&it))
        {
            Some(ids) => JobSummary::merged(&self.plan.state.cold_keys, lists, &ids),
            None => Box::new(std::iter::empty()),
        }
    }

    /// The keys under `prefix`, from those that begin with `cursor` on.
    fn bounds(self, prefix: &str, cursor: Option<String>) -> (String, String) {
        match (cursor, self.ascending) {
            (None, _) => (prefix.to_owned(), prefix_end(prefix)),
            (Some(cursor), true) => (cursor, prefix_end(prefix)),
            (Some(cursor), false) => (prefix.to_owned(), prefix_end(&cursor)),
        }
    }

    fn ranked_bounds(self, prefix: &str) -> (String, String) {
        self.bounds(prefix, self.after.map(|it| key::ranked(prefix, it.0, it.2)))
    }

    fn by_name(self) -> DirectedIter<'a, JobSummary> {
        let (plan, keys) = (self.plan, &self.plan.state.cold_keys);
        if let Some(Ok(name)) = plan.filter.name.as_deref().map(str::parse::<Name>) {
            let lists = plan.lists_of(JobTerm::Name(&name));
            return self.directed(self.tied(&lists, 0, name.as_str()));
        }
        let prefix = format!("{}{}", key::LIST_COUNTS, JobTerm::NAMES);
        let cursor = self.after.map(|it| format!("{prefix}{}\0", it.1));
        let (start, end) = self.bounds(&prefix, cursor);
        let lists = (keys.range(start, end))
            .filter_map(move |(key, value)| JobList::decode(keys, &key, &value))
            .filter(move |list| plan.accepts(list));
        let mut lists = self.directed(Box::new(lists)).peekable();
        let names = std::iter::from_fn(move || {
            let mut same = vec![lists.next()?];
            while let Some(list) = lists.next_if(|it| it.value == same[0].value) {
                same.push(list);
            }
            Some(same)
        });
        Box::new(names.flat_map(move |same| self.directed(self.tied(&same, 0, &same[0].value))))
    }

    fn by_finish(self) -> DirectedIter<'a, JobSummary> {
        let (plan, keys) = (self.plan, &self.plan.state.cold_keys);
        let period = plan.filter.finished.clone().unwrap_or(0..u64::MAX);
        let read = |namespace| -> AscendingIter<'a, _> {
            let prefix = key::by_finish(namespace);
            let (start, end) = self.ranked_bounds(&prefix);
            let start = start.max(key::numbered(&prefix, period.start));
            let range = keys.range(start, end.min(key::numbered(&prefix, period.end)));
            Box::new(JobSummary::read(keys, range).map(|job| (job.finished, job)))
        };
        let merged = merge_all(plan.namespaces().into_iter().map(read).collect());
        Box::new(self.directed(merged).map(|(_, job)| job))
    }

    /// The index has only the jobs whose count is above `usual`. The others are in ID order.
    fn by_count(
        self,
        index: &str,
        usual: u64,
        is_indexed: fn(JobClass) -> bool,
    ) -> DirectedIter<'a, JobSummary> {
        let (plan, keys) = (self.plan, &self.plan.state.cold_keys);
        let (indexed, others): (Vec<_>, Vec<_>) =
            (plan.lists.iter().cloned()).partition(|list| is_indexed(list.class));
        let (start, end) = self.ranked_bounds(index);
        let above = (!indexed.is_empty()).then(|| JobSummary::read(keys, keys.range(start, end)));
        let all = (self.tied(&others, usual, "")).chain(above.into_iter().flatten());
        self.directed(Box::new(all))
    }
}
