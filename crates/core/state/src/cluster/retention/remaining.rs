//! Counts a namespace's remaining finished jobs, and their size, while one command removes some.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;

use prism_types::{JobId, Name, TimeMs};

use super::{Footprints, SkippedJobs};
use crate::{DataFormat, Job, State};

/// A namespace's finished jobs, excluding those that this command has removed or exempted.
pub(crate) struct RemainingJobs<'a> {
    state: &'a State,
    namespace: Name,
    jobs: usize,
    bytes: u64,
    excluded: BTreeSet<JobId>,
    pub removed: BTreeSet<JobId>,
    released: BTreeMap<&'a str, u64>,
    by_size: Peekable<Box<dyn Iterator<Item = (u64, JobId)> + 'a>>,
    /// `None` while the data format keeps every job in memory.
    pinned: Option<PinnedJobs>,
}

/// The finished jobs that cannot leave memory, with the memory that each uses.
#[derive(Default)]
struct PinnedJobs {
    by_finish: BTreeMap<(TimeMs, JobId), u64>,
    by_memory: BTreeSet<(u64, JobId)>,
    bytes: u64,
}

impl PinnedJobs {
    fn of(state: &State, namespace: &Name) -> Self {
        let (footprints, mut pinned) = (&state.index.cluster.footprints, Self::default());
        let footprint = footprints.by_namespace.get(namespace);
        let finished = footprint.into_iter().flat_map(|it| &it.finished);
        for entry in finished.filter(|it| !state.index.jobs.idle.contains(*it)) {
            let id = entry.1;
            let records = state.job(id).map_or(0, |job| state.record_bytes(job));
            let memory = footprints.resident_memory(id, records);
            pinned.by_finish.insert(*entry, memory);
            pinned.by_memory.insert((memory, id));
            pinned.bytes += memory;
        }
        pinned
    }

    fn remove(&mut self, entry: (TimeMs, JobId)) {
        if let Some(memory) = self.by_finish.remove(&entry) {
            self.by_memory.remove(&(memory, entry.1));
            self.bytes -= memory;
        }
    }
}

impl<'a> RemainingJobs<'a> {
    pub fn of(state: &'a State, namespace: &Name) -> Self {
        let (jobs, bytes) = state.finished_job_usage(namespace);
        let footprint = state.index.cluster.footprints.by_namespace.get(namespace);
        let resident = footprint.into_iter().flat_map(|it| &it.by_size).copied();
        let by_size = prism_cold::merge_sorted(resident, state.cold_jobs_by_size(namespace));
        let by_size: Box<dyn Iterator<Item = _> + 'a> = Box::new(by_size.rev());
        let can_cool = state.data_format() >= DataFormat::Turns;
        Self {
            state,
            namespace: namespace.clone(),
            jobs,
            bytes: bytes.0,
            excluded: BTreeSet::new(),
            removed: BTreeSet::new(),
            released: BTreeMap::new(),
            by_size: by_size.peekable(),
            pinned: can_cool.then(|| PinnedJobs::of(state, namespace)),
        }
    }

    /// Excludes the jobs that earlier commands found exempt.
    pub fn skip(&mut self, skipped: &SkippedJobs) {
        self.jobs = self.jobs.saturating_sub(skipped.jobs);
        self.bytes = self.bytes.saturating_sub(skipped.bytes());
        while let Some(entry) = self.first_pinned().filter(|it| Some(*it) <= skipped.last)
            && let Some(pinned) = &mut self.pinned
        {
            pinned.remove(entry);
        }
    }

    pub fn jobs(&self) -> usize {
        self.jobs.saturating_sub(self.excluded.len())
    }

    /// Returns the total size without the largest job. Otherwise one oversized job would evict all
    /// others and then itself.
    pub fn size(&mut self) -> u64 {
        let excluded = &self.excluded;
        while (self.by_size.next_if(|(_, id)| excluded.contains(id))).is_some() {}
        let largest = self.by_size.peek().map_or(0, |(size, _)| *size);
        self.bytes.saturating_sub(largest)
    }

    /// Returns the memory of the jobs that cannot leave it, again without the largest.
    pub fn memory(&mut self) -> u64 {
        match &self.pinned {
            Some(pinned) => pinned.bytes - pinned.by_memory.last().map_or(0, |it| it.0),
            None => self.size() + self.jobs().saturating_sub(1) as u64 * Footprints::COPY_OVERHEAD,
        }
    }

    /// Whether only removal can free the memory of the job that finished at this time.
    pub fn is_pinned(&self, entry: (TimeMs, JobId)) -> bool {
        (self.pinned.as_ref()).is_none_or(|pinned| pinned.by_finish.contains_key(&entry))
    }

    /// The earliest finished job that stays in memory while others cool.
    pub fn first_pinned(&self) -> Option<(TimeMs, JobId)> {
        self.pinned.as_ref()?.by_finish.keys().next().copied()
    }

    /// Whether removing this job would make its name resolve to an older retained job.
    pub fn shadows_older(&self, job: &Job) -> bool {
        let named = (self.state).jobs_named(&self.namespace, &job.spec.name, ..);
        let mut named = named.map(|it| it.id);
        named.next_back() == Some(job.id()) && named.any(|id| !self.removed.contains(&id))
    }

    pub fn exclude(&mut self, job: &'a Job) {
        let (state, id) = (self.state, job.id());
        self.excluded.insert(id);
        if let Some(pinned) = &mut self.pinned {
            pinned.remove((job.record.finished.unwrap_or_default(), id));
        }
        let mut freed = state.finished_job_size(id);
        for (sha, size) in Footprints::contents(&job.spec) {
            let released = self.released.entry(sha).or_default();
            *released += 1;
            freed += size * u64::from(state.finished_file_users(&self.namespace, sha) == *released);
        }
        self.bytes = self.bytes.saturating_sub(freed);
    }
}
