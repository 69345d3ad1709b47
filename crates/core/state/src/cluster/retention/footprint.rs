//! Tracks the size of each namespace's resident jobs. Updated by `apply`, and rebuilt from stored results after a
//! load. The queries on [`State`] add the cold jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{Bytes, JobId, Name, TimeMs};
use serde::Serialize;

use crate::jobs::view::files_of;
use crate::{Job, State};

/// Estimated bytes per job besides its spec and results: its records in the state, the indexes and the store.
const JOB_OVERHEAD: u64 = 4 << 10;
/// Estimated store overhead per key, in bytes.
const KEY_OVERHEAD: u64 = 200;
/// Estimated bytes per environment variable besides its text.
const VARIABLE_OVERHEAD: u64 = 100;
/// Older versions allowed this many variables. They are not charged, so older jobs keep their size.
const UNCHARGED_VARIABLES: usize = 256;

/// The memory usage of one namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Footprint {
    /// Finished jobs, ordered by finish time.
    pub finished: BTreeSet<(TimeMs, JobId)>,
    /// Finished jobs, ordered by size including files.
    pub by_size: BTreeSet<(u64, JobId)>,
    /// Bytes used by finished jobs, counting each file once.
    pub finished_bytes: u64,
    /// Bytes used by active jobs and by the files that only they reference.
    pub active_bytes: u64,
    /// Number of jobs that reference each file digest.
    pub files: ReferenceCounts,
    /// Number of finished jobs that reference each file digest.
    pub finished_files: ReferenceCounts,
}

type ReferenceCounts = BTreeMap<Arc<str>, u32>;

/// Adds a reference and returns whether it is the first.
fn add_reference(counts: &mut ReferenceCounts, sha: &str) -> bool {
    let count = counts.entry(sha.into()).or_default();
    *count += 1;
    *count == 1
}

/// Removes a reference and returns whether it was the last.
fn remove_reference(counts: &mut ReferenceCounts, sha: &str) -> bool {
    if let Some(count @ 2..) = counts.get_mut(sha) {
        *count -= 1;
        return false;
    }
    counts.remove(sha).is_some()
}

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    /// Bytes of the job's spec and results.
    own: u64,
    /// Bytes of the job's spec as it is stored.
    spec: u64,
    /// Bytes of the job's files, which may be shared with other jobs.
    files: u64,
}

/// The memory usage of all namespaces. State equality ignores results, so it ignores this too.
#[derive(Clone, Debug, Default)]
pub(crate) struct Footprints {
    pub by_namespace: BTreeMap<Name, Footprint>,
    sizes: BTreeMap<JobId, Size>,
}

impl PartialEq for Footprints {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

fn stored_size(value: &impl Serialize) -> u64 {
    1 + postcard::serialized_size(value).unwrap_or(0) as u64
}

/// A spec is held in the store and again in the state. The estimate ignores the data format, so an
/// upgrade neither unbalances the sums nor pushes a namespace over its retention limit.
fn size_of_spec(spec: &JobSpec) -> u64 {
    charge_for_spec(spec, stored_size(spec))
}

fn charge_for_spec(spec: &JobSpec, stored: u64) -> u64 {
    let variables = spec.env.len().saturating_sub(UNCHARGED_VARIABLES) as u64;
    JOB_OVERHEAD + 2 * stored + variables * VARIABLE_OVERHEAD
}

impl Footprints {
    /// Estimated bytes per job in the leader's second copy of the state. Only memory limits count
    /// them, so that an upgrade does not push a namespace over its `keep_size`.
    pub const COPY_OVERHEAD: u64 = 2 << 10;

    /// Returns a job's size in bytes, excluding its files.
    pub fn size(&self, id: JobId) -> u64 {
        self.sizes.get(&id).map_or(0, |size| size.own)
    }

    /// Returns the stored size of a job's spec.
    pub fn spec_bytes(&self, id: JobId) -> u64 {
        self.sizes.get(&id).map_or(0, |size| size.spec)
    }

    /// Returns the memory that a job uses when its results and files are on disk. The store and
    /// both copies of the state hold its `records`.
    pub fn resident_memory(&self, id: JobId, records: u64) -> u64 {
        self.size(id).min(JOB_OVERHEAD + 3 * records) + Self::COPY_OVERHEAD
    }

    /// Returns the distinct file digests that a spec references, with their sizes.
    pub fn contents(spec: &JobSpec) -> BTreeMap<&str, u64> {
        files_of(spec)
            .map(|f| (f.sha256.as_str(), f.size))
            .collect()
    }

    fn namespace(&mut self, name: &Name) -> &mut Footprint {
        self.by_namespace.entry(name.clone()).or_default()
    }

    /// Subtracts a job from the totals before it finishes or resumes. [`Footprints::count`] adds it back.
    pub fn uncount(&mut self, job: &Job) {
        let id = job.id();
        let Size { own, files, .. } = self.sizes.get(&id).copied().unwrap_or_default();
        let footprint = self.namespace(&job.spec.namespace);
        let Some(at) = job.record.finished else {
            footprint.active_bytes -= own;
            return;
        };
        footprint.finished.remove(&(at, id));
        footprint.by_size.remove(&(own + files, id));
        footprint.finished_bytes -= own;
        for (sha, size) in Self::contents(&job.spec) {
            if remove_reference(&mut footprint.finished_files, sha) {
                footprint.finished_bytes = footprint.finished_bytes.saturating_sub(size);
                footprint.active_bytes += size;
            }
        }
    }

    pub fn count(&mut self, job: &Job) {
        let id = job.id();
        let Size { own, files, .. } = self.sizes.get(&id).copied().unwrap_or_default();
        let footprint = self.namespace(&job.spec.namespace);
        let Some(at) = job.record.finished else {
            footprint.active_bytes += own;
            return;
        };
        footprint.finished.insert((at, id));
        footprint.by_size.insert((own + files, id));
        footprint.finished_bytes += own;
        for (sha, size) in Self::contents(&job.spec) {
            if add_reference(&mut footprint.finished_files, sha) {
                footprint.finished_bytes += size;
                footprint.active_bytes = footprint.active_bytes.saturating_sub(size);
            }
        }
    }

    /// Adds a job's spec and files to the totals.
    pub fn add_spec(&mut self, job: &Job) {
        let contents = Self::contents(&job.spec);
        let size = self.sizes.entry(job.id()).or_default();
        size.spec = stored_size(&*job.spec);
        size.own += charge_for_spec(&job.spec, size.spec);
        size.files = contents.values().sum();
        self.add_files(&job.spec);
        self.count(job);
    }

    /// Adds a job whose spec and results are known to have this size.
    pub fn add_sized(&mut self, job: &Job, size: u64) {
        self.sizes.entry(job.id()).or_default().own = size.saturating_sub(size_of_spec(&job.spec));
        self.add_spec(job);
    }

    fn add_files(&mut self, spec: &JobSpec) {
        let footprint = self.namespace(&spec.namespace);
        for (sha, size) in Self::contents(spec) {
            footprint.active_bytes += size * u64::from(add_reference(&mut footprint.files, sha));
        }
    }

    /// Counts a schedule's spec and files like those of an active job.
    pub fn add_scheduled(&mut self, spec: &JobSpec) {
        self.namespace(&spec.namespace).active_bytes += size_of_spec(spec);
        self.add_files(spec);
    }

    pub fn remove_scheduled(&mut self, spec: &JobSpec) {
        self.namespace(&spec.namespace).active_bytes -= size_of_spec(spec);
        self.remove_files(spec);
    }

    /// Subtracts a job's spec and files, before the spec is replaced or the job is removed.
    pub fn remove_spec(&mut self, job: &Job) {
        self.uncount(job);
        self.sizes.entry(job.id()).or_default().own -= size_of_spec(&job.spec);
        self.remove_files(&job.spec);
    }

    fn remove_files(&mut self, spec: &JobSpec) {
        let footprint = self.namespace(&spec.namespace);
        for (sha, size) in Self::contents(spec) {
            if remove_reference(&mut footprint.files, sha) {
                footprint.active_bytes = footprint.active_bytes.saturating_sub(size);
            }
        }
    }

    pub fn remove(&mut self, job: &Job) {
        self.remove_spec(job);
        self.sizes.remove(&job.id());
    }

    pub fn add_results(&mut self, job: &Job, records: &[crate::ResultRecord]) {
        self.add_value(job, stored_size(&records));
    }

    /// Accounts for one more stored value of a job.
    pub fn add_value(&mut self, job: &Job, bytes: u64) {
        let (id, added) = (job.id(), bytes + KEY_OVERHEAD);
        let size = self.sizes.entry(id).or_default();
        let before = size.own + size.files;
        size.own += added;
        let footprint = self.namespace(&job.spec.namespace);
        if footprint.by_size.remove(&(before, id)) {
            footprint.by_size.insert((before + added, id));
            footprint.finished_bytes += added;
        } else {
            footprint.active_bytes += added;
        }
    }
}

impl State {
    /// Returns the number of finished jobs in a namespace and their total size, including files.
    pub fn finished_job_usage(&self, namespace: &Name) -> (usize, Bytes) {
        let mut bytes = self.cold_job_bytes(namespace);
        if let Some(resident) = self.resident_footprint(namespace) {
            let files = resident.finished_files.keys().filter(|_| bytes > 0);
            let shared: u64 = files
                .filter_map(|sha| self.cold_file_size(sha, namespace))
                .sum();
            bytes += resident.finished_bytes.saturating_sub(shared);
        }
        (self.finished_job_count(namespace), Bytes(bytes))
    }

    fn resident_footprint(&self, namespace: &Name) -> Option<&Footprint> {
        self.index.cluster.footprints.by_namespace.get(namespace)
    }

    pub(crate) fn finished_job_count(&self, namespace: &Name) -> usize {
        let cold = usize::try_from(self.cold_job_count(Some(namespace))).unwrap_or(usize::MAX);
        let resident = self.resident_footprint(namespace);
        cold.saturating_add(resident.map_or(0, |it| it.finished.len()))
    }

    /// Returns a namespace's finished jobs with their finish times, earliest first.
    pub(crate) fn jobs_by_finish<'a>(
        &'a self,
        namespace: &Name,
        after: Option<(TimeMs, JobId)>,
    ) -> impl Iterator<Item = (TimeMs, JobId)> + use<'a> {
        let resident = self.resident_footprint(namespace).into_iter();
        let resident = resident.flat_map(|it| &it.finished).copied();
        let resident = resident.skip_while(move |it| Some(*it) <= after);
        prism_cold::merge_sorted(resident, self.cold_jobs_by_finish(namespace, after))
    }

    /// Returns the size of a finished job's spec and results, without its files.
    pub(crate) fn finished_job_size(&self, id: JobId) -> u64 {
        let cold = self.cold_job(id).map(|it| it.size);
        cold.unwrap_or_else(|| self.index.cluster.footprints.size(id))
    }

    /// Returns the number of finished jobs in a namespace that reference this file.
    pub(super) fn finished_file_users(&self, namespace: &Name, sha256: &str) -> u64 {
        let resident = self.resident_footprint(namespace);
        let resident = resident.and_then(|it| it.finished_files.get(sha256).copied());
        u64::from(resident.unwrap_or(0)) + self.cold_file_users(sha256, Some(namespace))
    }

    /// Returns the size of the jobs in memory, active or finished.
    pub fn footprint(&self) -> Bytes {
        let all = self.index.cluster.footprints.by_namespace.values();
        Bytes(all.map(|f| f.finished_bytes + f.active_bytes).sum())
    }

    /// Returns [`State::footprint`] plus the jobs in the leader's second copy of the state.
    pub fn leader_footprint(&self) -> Bytes {
        Bytes(self.footprint().0 + self.jobs.len() as u64 * Footprints::COPY_OVERHEAD)
    }

    /// Whether a job in this namespace has a file with this SHA-256. Reveals nothing about other namespaces.
    pub fn has_blob(&self, namespace: &Name, sha256: &str) -> bool {
        let footprint = self.index.cluster.footprints.by_namespace.get(namespace);
        footprint.is_some_and(|f| f.files.contains_key(sha256))
            || self.cold_file_users(sha256, Some(namespace)) > 0
    }

    /// Returns the number of jobs in all namespaces that reference this file.
    pub(crate) fn blob_users(&self, sha256: &str) -> u64 {
        let all = self.index.cluster.footprints.by_namespace.values();
        let resident: u32 = all.filter_map(|f| f.files.get(sha256)).sum();
        u64::from(resident) + self.cold_file_users(sha256, None)
    }
}
