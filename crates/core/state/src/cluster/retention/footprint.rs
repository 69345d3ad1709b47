//! Tracks the server memory used by each namespace's jobs. Updated by `apply`, and rebuilt from stored results after a
//! load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{Bytes, JobId, Name, TimeMs};
use serde::Serialize;

use crate::jobs::view::files_of;
use crate::{Job, State};

/// What a job takes beside its spec and results: its records in the state, the indexes and the store.
const EACH_JOB: u64 = 4 << 10;
/// What the store takes for a key beside its value.
const EACH_KEY: u64 = 200;

/// One namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Footprint {
    /// Jobs that are over, by their end.
    pub finished: BTreeSet<(TimeMs, JobId)>,
    /// The same by their size with their files.
    pub by_size: BTreeSet<(u64, JobId)>,
    /// Bytes of these, with each of their files once.
    pub kept: u64,
    /// Bytes of the jobs that are not over, and of the files that only they name.
    pub running: u64,
    /// How many jobs name each file's content.
    pub files: ReferenceCounts,
    /// How many of them are over.
    pub kept_files: ReferenceCounts,
}

type ReferenceCounts = BTreeMap<Arc<str>, u32>;

/// Answers whether it is the first.
fn add_user(users: &mut ReferenceCounts, sha: &str) -> bool {
    let count = users.entry(sha.into()).or_default();
    *count += 1;
    *count == 1
}

/// Answers whether it was the last.
fn take_user(users: &mut ReferenceCounts, sha: &str) -> bool {
    if let Some(count @ 2..) = users.get_mut(sha) {
        *count -= 1;
        return false;
    }
    users.remove(sha).is_some()
}

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    /// Of its spec and results.
    own: u64,
    /// Of its files, which others may have too.
    files: u64,
}

/// All of them. Results are no part of what two states are compared by, so neither is this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Footprints {
    pub of: BTreeMap<Name, Footprint>,
    sizes: BTreeMap<JobId, Size>,
}

impl PartialEq for Footprints {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

fn stored_size(value: &impl Serialize) -> u64 {
    1 + postcard::experimental::serialized_size(value).unwrap_or(0) as u64
}

/// A spec is held in the store and again in the state. The estimate ignores the data format, so an
/// upgrade neither unbalances the sums nor pushes a namespace over its retention limit.
fn size_of_spec(spec: &JobSpec) -> u64 {
    EACH_JOB + 2 * stored_size(spec)
}

impl Footprints {
    /// Without its files.
    pub fn size(&self, id: JobId) -> u64 {
        self.sizes.get(&id).map_or(0, |size| size.own)
    }

    /// The contents that a spec names, each once, with their sizes.
    pub fn contents(spec: &JobSpec) -> BTreeMap<&str, u64> {
        files_of(spec)
            .map(|f| (f.sha256.as_str(), f.size))
            .collect()
    }

    fn namespace(&mut self, name: &Name) -> &mut Footprint {
        self.of.entry(name.clone()).or_default()
    }

    /// Takes a job out of the sums before it ends or goes on; [`Footprints::count`] puts it back.
    pub fn uncount(&mut self, job: &Job) {
        let id = job.id();
        let Size { own, files } = self.sizes.get(&id).copied().unwrap_or_default();
        let footprint = self.namespace(&job.spec.namespace);
        let Some(at) = job.record.finished else {
            footprint.running -= own;
            return;
        };
        footprint.finished.remove(&(at, id));
        footprint.by_size.remove(&(own + files, id));
        footprint.kept -= own;
        for (sha, size) in Self::contents(&job.spec) {
            if take_user(&mut footprint.kept_files, sha) {
                footprint.kept = footprint.kept.saturating_sub(size);
                footprint.running += size;
            }
        }
    }

    pub fn count(&mut self, job: &Job) {
        let id = job.id();
        let Size { own, files } = self.sizes.get(&id).copied().unwrap_or_default();
        let footprint = self.namespace(&job.spec.namespace);
        let Some(at) = job.record.finished else {
            footprint.running += own;
            return;
        };
        footprint.finished.insert((at, id));
        footprint.by_size.insert((own + files, id));
        footprint.kept += own;
        for (sha, size) in Self::contents(&job.spec) {
            if add_user(&mut footprint.kept_files, sha) {
                footprint.kept += size;
                footprint.running = footprint.running.saturating_sub(size);
            }
        }
    }

    /// A job has its spec from now on.
    pub fn add_spec(&mut self, job: &Job) {
        let contents = Self::contents(&job.spec);
        let size = self.sizes.entry(job.id()).or_default();
        size.own += size_of_spec(&job.spec);
        size.files = contents.values().sum();
        self.add_files(&job.spec);
        self.count(job);
    }

    fn add_files(&mut self, spec: &JobSpec) {
        let footprint = self.namespace(&spec.namespace);
        for (sha, size) in Self::contents(spec) {
            footprint.running += size * u64::from(add_user(&mut footprint.files, sha));
        }
    }

    /// Counts a schedule's spec and files like those of an active job.
    pub fn add_scheduled(&mut self, spec: &JobSpec) {
        self.namespace(&spec.namespace).running += size_of_spec(spec);
        self.add_files(spec);
    }

    pub fn take_scheduled(&mut self, spec: &JobSpec) {
        self.namespace(&spec.namespace).running -= size_of_spec(spec);
        self.take_files(spec);
    }

    /// The reverse, before it gets another or goes.
    pub fn take_spec(&mut self, job: &Job) {
        self.uncount(job);
        self.sizes.entry(job.id()).or_default().own -= size_of_spec(&job.spec);
        self.take_files(&job.spec);
    }

    fn take_files(&mut self, spec: &JobSpec) {
        let footprint = self.namespace(&spec.namespace);
        for (sha, size) in Self::contents(spec) {
            if take_user(&mut footprint.files, sha) {
                footprint.running = footprint.running.saturating_sub(size);
            }
        }
    }

    pub fn remove(&mut self, job: &Job) {
        self.take_spec(job);
        self.sizes.remove(&job.id());
    }

    pub fn add_results(&mut self, job: &Job, records: &[crate::ResultRecord]) {
        self.add_value(job, stored_size(&records));
    }

    /// One more value of so many bytes is stored for a job.
    pub fn add_value(&mut self, job: &Job, bytes: u64) {
        let (id, more) = (job.id(), bytes + EACH_KEY);
        let size = self.sizes.entry(id).or_default();
        let before = size.own + size.files;
        size.own += more;
        let footprint = self.namespace(&job.spec.namespace);
        if footprint.by_size.remove(&(before, id)) {
            footprint.by_size.insert((before + more, id));
            footprint.kept += more;
        } else {
            footprint.running += more;
        }
    }
}

impl State {
    /// How many finished jobs a namespace keeps, and what they take with their files.
    pub fn kept(&self, namespace: &Name) -> (usize, Bytes) {
        let footprint = self.index.cluster.footprints.of.get(namespace);
        footprint.map_or((0, Bytes(0)), |f| (f.finished.len(), Bytes(f.kept)))
    }

    /// What all jobs take, over or not.
    pub fn footprint(&self) -> Bytes {
        let all = self.index.cluster.footprints.of.values();
        Bytes(all.map(|f| f.kept + f.running).sum())
    }

    /// Whether a job of this namespace has a file with this SHA-256. Of other namespaces' files nothing is told.
    pub fn has_blob(&self, namespace: &Name, sha256: &str) -> bool {
        let footprint = self.index.cluster.footprints.of.get(namespace);
        footprint.is_some_and(|f| f.files.contains_key(sha256))
    }

    /// How many jobs have one, in all namespaces.
    pub(crate) fn blob_users(&self, sha256: &str) -> u32 {
        let all = self.index.cluster.footprints.of.values();
        all.filter_map(|f| f.files.get(sha256)).sum()
    }
}
