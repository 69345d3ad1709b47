//! Answers questions about all jobs from the totals and indexes of the cold ones.

use std::collections::{BTreeMap, BTreeSet};

use prism_cold::{ColdRange, key_after, prefix_end};
use prism_spec::ImageRef;
use prism_types::{JobId, Name, NodeNo, TaskState, TimeMs};

use super::key::{self, JobList, JobTerm};
use crate::{OwnerRecord, State};

impl State {
    /// The number of jobs.
    pub fn job_count(&self) -> u64 {
        self.jobs.len() as u64 + self.cold_job_count(None)
    }

    /// The number of tasks in each state, in all jobs.
    pub fn task_totals(&self) -> BTreeMap<TaskState, u64> {
        let total = |state: &TaskState| {
            let resident = self.resident_jobs().map(|it| it.counts().of(*state));
            let cold = self.cold_keys.total(&format!("{}{state}", key::TASKS));
            (*state, cold + resident.map(u64::from).sum::<u64>())
        };
        TaskState::ALL.iter().map(total).collect()
    }

    /// The owners of jobs, each with a job's namespace. Pairs may repeat, and those of cold jobs name
    /// no agent.
    pub fn job_owners(&self) -> Vec<(Name, OwnerRecord)> {
        let resident = self
            .resident_jobs()
            .filter_map(|job| Some((job.spec.namespace.clone(), self.owner(job.id().0)?.clone())));
        let cold = JobList::all(&self.cold_keys, JobTerm::OWNERS)
            .filter_map(|list| Some((list.namespace.clone(), list.owner(&self.cold_keys)?)));
        resident.chain(cold).collect()
    }

    /// The uploaded directories of finished jobs, by namespace and digest.
    pub fn finished_job_trees(&self) -> BTreeSet<(Name, String)> {
        let cold = self.cold_keys.totals(key::TREES).filter_map(|(text, _)| {
            let (namespace, digest) = text.split_once('\0').unwrap_or_default();
            Some((self.cold_namespace(namespace)?, digest.to_owned()))
        });
        let mut trees = BTreeSet::from_iter(cold);
        for job in self.resident_jobs().filter(|it| it.record.state.is_final()) {
            let own = job.spec.project.trees.iter();
            trees.extend(own.map(|it| (job.spec.namespace.clone(), it.sha256.clone())));
        }
        trees
    }

    /// The images that jobs name.
    pub fn job_image_names(&self) -> BTreeSet<String> {
        let resident = self.resident_jobs().filter_map(|it| match &it.spec.image {
            ImageRef::Named(name) => Some(name.clone()),
            ImageRef::Host => None,
        });
        let cold = self.cold_keys.totals(key::IMAGES).map(|(name, _)| name);
        resident.chain(cold).collect()
    }

    /// Whether any job has an uploaded directory.
    pub fn has_job_trees(&self) -> bool {
        (self.resident_jobs()).any(|job| !job.spec.project.trees.is_empty())
            || self.cold_keys.prefix(key::TREES).next().is_some()
    }

    /// Whether any job saves output files.
    pub fn has_job_outputs(&self) -> bool {
        self.resident_jobs().any(|job| job.spec.has_outputs())
            || self.cold_keys.total(key::OUTPUTS) > 0
    }

    fn cold_namespace(&self, text: &str) -> Option<Name> {
        self.cold_keys.or_fault(key::ALL, text.parse())
    }

    pub(crate) fn cold_job_count(&self, namespace: Option<&Name>) -> u64 {
        let lists = JobList::of(&self.cold_keys, JobTerm::All, namespace);
        lists.iter().map(|list| list.count).sum()
    }

    pub(crate) fn cold_job_namespaces(&self) -> impl Iterator<Item = Name> {
        let totals = self.cold_keys.totals(key::BYTES);
        totals.filter_map(|(name, _)| self.cold_namespace(&name))
    }

    /// The size of a namespace's cold jobs, counting each file once.
    pub(crate) fn cold_job_bytes(&self, namespace: &Name) -> u64 {
        let total = |prefix| self.cold_keys.total(&format!("{prefix}{namespace}"));
        total(key::BYTES) + total(key::FILE_BYTES)
    }

    /// A namespace's cold jobs with their finish times, earliest first.
    pub(crate) fn cold_jobs_by_finish<'a>(
        &'a self,
        namespace: &Name,
        after: Option<(TimeMs, JobId)>,
    ) -> impl DoubleEndedIterator<Item = (TimeMs, JobId)> + use<'a> {
        let prefix = key::by_finish(namespace);
        let end = prefix_end(&prefix);
        let start = after.map(|(at, id)| key_after(&key::ranked(&prefix, at.0, id)));
        let ranks = self.cold_ranks(self.cold_keys.range(start.unwrap_or(prefix), end));
        ranks.map(|(at, id)| (TimeMs(at), id))
    }

    /// A namespace's cold jobs with their sizes including files, smallest first.
    pub(crate) fn cold_jobs_by_size<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl DoubleEndedIterator<Item = (u64, JobId)> + use<'a> {
        self.cold_ranks(self.cold_keys.prefix(&key::by_size(namespace)))
    }

    fn cold_ranks<'a>(
        &'a self,
        range: ColdRange<'a>,
    ) -> impl DoubleEndedIterator<Item = (u64, JobId)> + use<'a> {
        let keys = &self.cold_keys;
        range.filter_map(|(key, _)| key::rank_of(keys, &key))
    }

    /// The number of cold jobs with a file, in one namespace or in all.
    pub(crate) fn cold_file_users(&self, sha256: &str, namespace: Option<&Name>) -> u64 {
        let prefix = match namespace {
            Some(namespace) => key::file(sha256, namespace),
            None => format!("{}{sha256}\0", key::FILES),
        };
        self.cold_keys.totals(&prefix).map(|(_, jobs)| jobs).sum()
    }

    /// The size of a file, if a cold job of the namespace has it.
    pub(crate) fn cold_file_size(&self, sha256: &str, namespace: &Name) -> Option<u64> {
        key::last_number(&self.cold_keys, &key::file(sha256, namespace))
    }

    pub(crate) fn has_cold_job_with_image(&self, namespace: &Name, digest: &str) -> bool {
        self.cold_keys.total(&key::image_digest(namespace, digest)) > 0
    }

    /// For each namespace, the number of cold jobs that ran on a node, with or without outputs.
    pub(crate) fn cold_jobs_on(
        &self,
        node: NodeNo,
        has_outputs: bool,
    ) -> impl Iterator<Item = (Name, u64)> {
        let totals = self.cold_keys.totals(&key::ran_on(node, has_outputs));
        totals.filter_map(|(name, jobs)| Some((self.cold_namespace(&name)?, jobs)))
    }

    /// The cold jobs that finished while they waited for a job.
    pub(crate) fn cold_dependents(&self, id: JobId) -> impl Iterator<Item = JobId> {
        let keys = &self.cold_keys;
        (keys.prefix(&key::waiting_for(id))).filter_map(|(key, _)| key::id_of(keys, &key))
    }

    /// The latest time at which a cold job was created, started or finished.
    pub(crate) fn latest_cold_job_time(&self) -> Option<TimeMs> {
        let finished = (self.cold_job_namespaces())
            .filter_map(|name| Some(self.cold_jobs_by_finish(&name, None).next_back()?.0));
        let stepped = key::last_number(&self.cold_keys, key::CLOCK_STEPS);
        finished.chain(stepped.map(TimeMs)).max()
    }

    /// The latest time at which a cold sweep was resumed.
    pub(crate) fn latest_cold_reopening(&self) -> Option<TimeMs> {
        key::last_number(&self.cold_keys, key::REOPENED).map(TimeMs)
    }
}
