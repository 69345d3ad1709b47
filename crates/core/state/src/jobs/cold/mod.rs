//! Finished jobs that have left memory: reading them, and moving them out and back.

mod check;
mod entry;
mod idle;
pub(crate) mod key;
mod record;
mod totals;

use std::ops::RangeBounds;
use std::sync::Arc;

use prism_cold::merge_sorted;
use prism_types::JobId;

pub(crate) use entry::add_file_totals;
pub(crate) use idle::COLD_BYTES_MAX;
pub use record::ColdJob;
use record::PackedJob;

use super::list::inclusive;
use crate::{Job, JobStats, State};

impl State {
    /// A job that is not in memory.
    pub(crate) fn cold_job(&self, id: JobId) -> Option<&Arc<ColdJob>> {
        if self.cold_keys.is_unused() || self.jobs.contains_key(&id) {
            return None;
        }
        let load = || self.decode_job(id, &self.cold_keys.get(&key::cold_job_key(id))?);
        self.cold_jobs.get_or_load(&id, load)
    }

    fn decode_job(&self, id: JobId, value: &[u8]) -> Option<Arc<ColdJob>> {
        let (keys, key) = (&self.cold_keys, key::cold_job_key(id));
        let packed: PackedJob = keys.decode(&key, value)?;
        keys.or_fault(&key, packed.unpack()).map(Arc::new)
    }

    /// The jobs in a range of IDs. Only those that the caller takes are decoded.
    pub(super) fn jobs_between(
        &self,
        ids: impl RangeBounds<JobId>,
    ) -> impl DoubleEndedIterator<Item = &Job> {
        let keys = &self.cold_keys;
        let merged = inclusive(&ids).map(|ids| {
            let cold = key::with_ids(keys, key::RECORDS, &ids);
            let cold = cold.filter_map(|(key, value)| Some((key::id_of(keys, &key)?, Some(value))));
            merge_sorted(self.jobs.range(ids).map(|(id, _)| (*id, None)), cold)
        });
        merged.into_iter().flatten().filter_map(|(id, value)| {
            let Some(value) = value else {
                return self.jobs.get(&id);
            };
            let cold = (self.cold_jobs).get_or_load(&id, || self.decode_job(id, &value));
            Some(&cold?.job)
        })
    }

    /// The cold form of a resident job, if the job may cool.
    pub(crate) fn to_cold_job(&self, id: JobId) -> Option<ColdJob> {
        let mut job = self.jobs.get(&id).filter(|it| self.may_cool(it))?.clone();
        job.stats = JobStats::default();
        Some(ColdJob {
            job,
            owner: self.owner(id.0).cloned(),
            size: self.index.cluster.footprints.size(id),
        })
    }

    /// Drops a job from memory.
    pub(crate) fn evict_job(&mut self, job: &ColdJob) {
        self.unindex_idle(job.id());
        self.take_job(job.id());
    }

    /// Returns a job to memory.
    pub(crate) fn admit_job(&mut self, cold: &ColdJob) {
        let job = cold.job.clone();
        self.index.job_added(&job.record, &job.spec);
        self.index.cluster.footprints.add_sized(&job, cold.size);
        self.jobs.insert(cold.id(), job);
        self.index_idle(cold.id());
    }

    /// The key prefixes of the results that a new leader passes to [`State::account`]. A cold job
    /// has its size in its record.
    pub fn result_prefixes(&self) -> Vec<String> {
        let has_results = |job: &&Job| job.blocks.values().any(|block| block.results > 0);
        let jobs = self.jobs.values().filter(has_results);
        jobs.map(|job| crate::job_results_prefix(job.id()))
            .collect()
    }
}
