//! Picks the index from which a filter reads the fewest cold jobs.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use prism_types::{JobId, Name};

use super::{AscendingIter, JobFilter, JobSummary};
use crate::State;
use crate::jobs::cold::key::{self, JobList, JobTerm};

/// The keys that are read to find out whether an index without totals is narrow.
const PROBE_KEYS_MAX: usize = 2_000;
/// The time in an ID has 48 bits.
const ID_TIME_MAX: u64 = (1 << 48) - 1;

pub(super) struct JobPlan<'a> {
    pub state: &'a State,
    pub filter: &'a JobFilter,
    /// Lists that hold every matching cold job once.
    pub lists: Vec<JobList>,
    /// Whether a job of the lists must be decoded to tell if it matches.
    needs_record: bool,
}

fn count(lists: &[JobList]) -> u64 {
    lists.iter().map(|list| list.count).sum()
}

impl<'a> JobPlan<'a> {
    pub fn new(state: &'a State, filter: &'a JobFilter) -> Self {
        let mut plan = Self {
            state,
            filter,
            lists: Vec::new(),
            needs_record: false,
        };
        let by_record = plan.record_indexes().into_iter().map(|lists| (lists, 1));
        let by_summary = plan.summary_indexes().into_iter().map(|lists| (lists, 0));
        let narrowest = (by_record.chain(by_summary)).min_by_key(|(lists, _)| count(lists));
        let (lists, answered) = narrowest.unwrap_or_else(|| (plan.lists_of(JobTerm::All), 0));
        (plan.lists, plan.needs_record) = (lists, filter.record_conditions() > answered);
        plan
    }

    /// The number of jobs in the lists.
    pub fn count(&self) -> u64 {
        count(&self.lists)
    }

    pub fn accepts(&self, list: &JobList) -> bool {
        self.filter.matches_class(&list.namespace, list.class)
    }

    pub fn lists_of(&self, term: JobTerm<'_>) -> Vec<JobList> {
        let namespace = self.filter.visibility.within.as_ref();
        let mut lists = JobList::of(&self.state.cold_keys, term, namespace);
        lists.retain(|list| self.accepts(list));
        lists
    }

    /// The lists for each condition that a summary cannot answer.
    fn record_indexes(&self) -> Vec<Vec<JobList>> {
        let (filter, keys) = (self.filter, &self.state.cold_keys);
        let mut indexes = Vec::from_iter(filter.labels.iter().map(|(key, values)| {
            let values = BTreeSet::from_iter(values).into_iter();
            Vec::from_iter(values.flat_map(|value| self.lists_of(JobTerm::Label(key, value))))
        }));
        if let Some(text) = &filter.owner {
            let is_owner = |list: &JobList| {
                (list.owner(keys)).is_some_and(|owner| filter.matches_owner(self.state, &owner))
            };
            let by_token = JobList::all(keys, JobTerm::OWNERS).filter(is_owner);
            // A job whose token or user matches too is already in those lists.
            let by_agent = JobList::of_agent(keys, text).filter(|it| !is_owner(it));
            let lists = by_token.chain(by_agent);
            indexes.push(lists.filter(|it| self.accepts(it)).collect());
        }
        if filter.has_project_files {
            indexes.push(self.lists_of(JobTerm::ProjectFiles));
        }
        indexes
    }

    fn summary_indexes(&self) -> Vec<Vec<JobList>> {
        let mut indexes = Vec::new();
        if let Some(name) = self.filter.name.as_deref().map(str::parse::<Name>) {
            indexes.push(name.map_or_else(|_| Vec::new(), |it| self.lists_of(JobTerm::Name(&it))));
        }
        if let Some(name) = self.filter.group.as_deref().map(str::parse::<Name>) {
            indexes.push(name.map_or_else(|_| Vec::new(), |it| self.lists_of(JobTerm::Group(&it))));
        }
        indexes.extend((self.filter.search.as_deref()).and_then(|it| self.searched_lists(it)));
        indexes
    }

    /// The lists of the names that a search can find, unless there are too many names to compare.
    fn searched_lists(&self, text: &str) -> Option<Vec<JobList>> {
        let all = JobList::all(&self.state.cold_keys, JobTerm::NAMES);
        let mut lists = Vec::from_iter(all.take(PROBE_KEYS_MAX));
        if lists.len() == PROBE_KEYS_MAX {
            return None;
        }
        let by_id = text.parse().ok().and_then(|id| self.state.job(id));
        let name = by_id.map(|job| job.spec.name.as_str());
        lists.retain(|it| {
            self.accepts(it) && (it.value.contains(text) || name == Some(it.value.as_str()))
        });
        Some(lists)
    }

    pub fn namespaces(&self) -> BTreeSet<&Name> {
        self.lists.iter().map(|list| &list.namespace).collect()
    }

    /// The jobs that finished in the filter's period, by ID, if they are fewer than the lists have.
    pub fn few_finished(&self) -> Option<Vec<JobSummary>> {
        let (period, keys) = (self.filter.finished.as_ref()?, &self.state.cold_keys);
        let limit = PROBE_KEYS_MAX.min(usize::try_from(self.count()).unwrap_or(usize::MAX));
        let jobs = self.namespaces().into_iter().flat_map(|namespace| {
            let bound = |at| key::numbered(&key::by_finish(namespace), at);
            JobSummary::read(keys, keys.range(bound(period.start), bound(period.end)))
        });
        let mut jobs = Vec::from_iter(jobs.take(limit));
        jobs.sort_unstable();
        (jobs.len() < limit).then_some(jobs)
    }

    /// The IDs that a job can have if its `time` is in `period`. An ID holds the time at which it was
    /// generated, and totals tell how far each kind of time is from that at most.
    fn ids_during(&self, time: &str, period: &Range<u64>) -> RangeInclusive<JobId> {
        let skew = |is_later| {
            let bits = key::last_number(&self.state.cold_keys, &key::skew(time, is_later));
            bits.map_or(0, |bits| if bits < 64 { 1 << bits } else { u64::MAX })
        };
        let first = period.start.saturating_sub(skew(true)).min(ID_TIME_MAX);
        let last = period.end.saturating_add(skew(false)).min(ID_TIME_MAX);
        JobId::new(first, 0)..=JobId::new(last, u128::MAX)
    }

    /// Narrows a range of IDs to the filter's periods.
    pub fn narrowed(&self, ids: &RangeInclusive<JobId>) -> RangeInclusive<JobId> {
        let (mut first, mut last) = (*ids.start(), *ids.end());
        let filter = self.filter;
        for (time, period) in [("created", &filter.created), ("finished", &filter.finished)] {
            if let Some(ids) = period.as_ref().map(|it| self.ids_during(time, it)) {
                (first, last) = (first.max(*ids.start()), last.min(*ids.end()));
            }
        }
        first..=last
    }

    /// Whether a job matches. A job `is_listed` if it comes from the plan's lists.
    pub fn matches(&self, job: &JobSummary, is_listed: bool) -> bool {
        let (state, filter) = (self.state, self.filter);
        let needs_record = self.needs_record || !is_listed && filter.record_conditions() > 0;
        filter.matches_summary(job)
            && (!needs_record
                || state
                    .job(job.id)
                    .is_some_and(|it| filter.matches(state, it)))
    }

    /// The cold jobs that may match, in ID order, each with whether it does.
    pub fn candidates(self, ids: &RangeInclusive<JobId>) -> AscendingIter<'a, (JobSummary, bool)> {
        let (jobs, is_listed): (AscendingIter<'a, JobSummary>, bool) = match self.few_finished() {
            Some(mut jobs) => {
                jobs.retain(|job| ids.contains(&job.id));
                (Box::new(jobs.into_iter()), false)
            }
            None => {
                let (state, ids) = (self.state, self.narrowed(ids));
                (
                    JobSummary::merged(&state.cold_keys, &self.lists, &ids),
                    true,
                )
            }
        };
        Box::new(jobs.map(move |job| {
            let is_match = self.matches(&job, is_listed);
            (job, is_match)
        }))
    }
}
