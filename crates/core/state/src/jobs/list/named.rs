//! Finds the jobs with a name or in a group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use prism_cold::merge_sorted;
use prism_spec::after_target;
use prism_types::{JobId, Name};

use super::{ALL_IDS, AscendingIter, JobSummary, inclusive};
use crate::jobs::cold::key::{JobList, JobTerm};
use crate::{Job, State};

impl State {
    fn resident_among<'a>(
        &'a self,
        ids: Option<&'a BTreeSet<JobId>>,
    ) -> impl DoubleEndedIterator<Item = &'a Job> {
        ids.into_iter().flatten().filter_map(|id| self.jobs.get(id))
    }

    fn named_ids(&self, namespace: &Name, name: &Name) -> Option<&BTreeSet<JobId>> {
        self.index.jobs.by_name.get(name)?.get(namespace)
    }

    fn group_ids(&self, namespace: &Name, group: &Name) -> Option<&BTreeSet<JobId>> {
        (self.index.jobs.by_group).get(&(namespace.clone(), group.clone()))
    }

    fn listed<'a>(
        &'a self,
        resident: Option<&'a BTreeSet<JobId>>,
        lists: &[JobList],
        ids: &impl RangeBounds<JobId>,
    ) -> AscendingIter<'a, JobSummary> {
        let Some(ids) = inclusive(ids) else {
            return Box::new(std::iter::empty());
        };
        let cold = JobSummary::merged(&self.cold_keys, lists, &ids);
        let resident = resident.map(|all| all.range(ids)).into_iter().flatten();
        let resident = resident.filter_map(|id| self.jobs.get(id));
        Box::new(merge_sorted(resident.map(JobSummary::of), cold))
    }

    /// The jobs with this name in a range of IDs, oldest first.
    pub(crate) fn jobs_named(
        &self,
        namespace: &Name,
        name: &Name,
        ids: impl RangeBounds<JobId>,
    ) -> AscendingIter<'_, JobSummary> {
        let lists = JobList::of(&self.cold_keys, JobTerm::Name(name), Some(namespace));
        self.listed(self.named_ids(namespace, name), &lists, &ids)
    }

    /// The jobs of a group in a range of IDs, oldest first.
    pub(crate) fn jobs_in_group(
        &self,
        namespace: &Name,
        group: &Name,
        ids: impl RangeBounds<JobId>,
    ) -> AscendingIter<'_, JobSummary> {
        let lists = JobList::of(&self.cold_keys, JobTerm::Group(group), Some(namespace));
        self.listed(self.group_ids(namespace, group), &lists, &ids)
    }

    /// The namespaces that have jobs with this name.
    pub(crate) fn namespaces_of_jobs(&self, name: &Name) -> BTreeSet<Name> {
        let resident = self.index.jobs.by_name.get(name).map(BTreeMap::keys);
        let cold = JobList::of(&self.cold_keys, JobTerm::Name(name), None);
        let cold = cold.into_iter().map(|list| list.namespace);
        cold.chain(resident.into_iter().flatten().cloned())
            .collect()
    }

    /// The active jobs with this name, oldest first.
    pub(crate) fn active_named<'a>(
        &'a self,
        namespace: &Name,
        name: &Name,
    ) -> impl Iterator<Item = &'a Job> + use<'a> {
        let jobs = self.resident_among(self.named_ids(namespace, name));
        jobs.filter(|job| !job.record.state.is_final())
    }

    /// The active jobs of a group, oldest first.
    pub(crate) fn active_in_group<'a>(
        &'a self,
        namespace: &Name,
        group: &Name,
    ) -> impl Iterator<Item = &'a Job> + use<'a> {
        let jobs = self.resident_among(self.group_ids(namespace, group));
        jobs.filter(|job| !job.record.state.is_final())
    }

    /// The active ones among the `count` newest jobs with this name, newest first.
    pub(crate) fn newest_active(&self, namespace: &Name, name: &Name, count: usize) -> Vec<&Job> {
        let resident = self.resident_among(self.named_ids(namespace, name));
        let newest = resident.rev().take(count);
        let Some(oldest) = newest.filter(|it| !it.record.state.is_final()).last() else {
            return Vec::new();
        };
        let newest = (self.jobs_named(namespace, name, oldest.id()..).rev()).take(count);
        let active = newest.filter(|job| !job.state.is_final());
        active.filter_map(|job| self.jobs.get(&job.id)).collect()
    }

    /// Whether a group has a job that is active or has completed.
    pub(crate) fn has_unfailed_member(&self, namespace: &Name, group: &Name) -> bool {
        let is_completed = |state| state == prism_types::JobState::Completed;
        let cold = JobList::of(&self.cold_keys, JobTerm::Group(group), Some(namespace));
        cold.iter().any(|list| is_completed(list.class.state))
            || (self.resident_among(self.group_ids(namespace, group)))
                .any(|job| !job.record.state.is_final() || is_completed(job.record.state))
    }

    /// The jobs with this name that list `target` in `after`, newest first.
    pub(crate) fn jobs_named_after<'a>(
        &'a self,
        namespace: &Name,
        name: &Name,
        target: &'a Name,
    ) -> impl Iterator<Item = &'a Job> + use<'a> {
        let resident = (self.resident_among(self.named_ids(namespace, name)))
            .filter(|job| (job.spec.after.iter()).any(|it| after_target(it) == target.as_str()));
        let term = JobTerm::After(name, target);
        let lists = JobList::of(&self.cold_keys, term, Some(namespace));
        let cold = JobSummary::merged(&self.cold_keys, &lists, &ALL_IDS).map(|job| job.id);
        let ids = merge_sorted(resident.map(Job::id), cold);
        ids.rev().filter_map(|id| self.job(id))
    }
}
