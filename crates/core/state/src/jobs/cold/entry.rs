//! Derives a cold job's index keys and its share of the totals.

use prism_cold::{ColdEntry, ColdKeys, ColdWrite, ColdWrites};
use prism_spec::{ImageRef, after_target};
use prism_types::{Name, TimeMs};

use super::ColdJob;
use super::key::{self, JobClass, JobTerm};
use crate::JobSummary;
use crate::cluster::retention::Footprints;

impl ColdJob {
    /// The job's cold keys.
    pub fn entry(&self) -> ColdEntry {
        let mut entry = ColdEntry::default();
        entry.record(key::cold_job_key(self.id()), &self.pack());
        self.add_lists(&mut entry);
        self.add_times(&mut entry);
        self.add_sizes(&mut entry);
        self.add_references(&mut entry);
        entry
    }

    fn add_lists(&self, entry: &mut ColdEntry) {
        let (spec, job) = (&*self.job.spec, JobSummary::of(&self.job));
        let targets = spec.after.iter().map(|it| after_target(it).parse().ok());
        let targets = std::collections::BTreeSet::<Name>::from_iter(targets.flatten());
        let mut terms = vec![JobTerm::All, JobTerm::Name(&spec.name)];
        terms.extend(spec.group.as_ref().map(JobTerm::Group));
        terms.extend(spec.labels.iter().map(|(key, it)| JobTerm::Label(key, it)));
        terms.extend(self.owner.as_ref().map(JobTerm::Owner));
        terms.extend(
            (self.owner.iter()).filter_map(|it| Some(JobTerm::Agent(it.agent.as_deref()?, it))),
        );
        terms.extend(
            self.job
                .has_project_files()
                .then_some(JobTerm::ProjectFiles),
        );
        terms.extend(targets.iter().map(|it| JobTerm::After(&spec.name, it)));
        let (id, value) = (job.id, job.stored());
        let suffix = JobClass::of(&job).suffix(&spec.namespace);
        for list in terms.into_iter().map(|term| term.prefix() + &suffix) {
            entry.record(format!("{}{list}{id}", key::LISTS), &value);
            entry.total(format!("{}{list}", key::LIST_COUNTS), 1);
        }
        let (by_finish, finished) = (key::by_finish(&spec.namespace), self.finished());
        entry.record(key::ranked(&by_finish, finished.0, id), &value);
        if job.tasks > 1 {
            entry.record(key::ranked(key::BY_TASKS, job.tasks.into(), id), &value);
        }
        if job.failed > 0 {
            entry.record(key::ranked(key::BY_FAILED, job.failed.into(), id), &value);
        }
    }

    fn finished(&self) -> TimeMs {
        self.job.record.finished.unwrap_or_default()
    }

    fn add_times(&self, entry: &mut ColdEntry) {
        let (record, finished) = (&self.job.record, self.finished());
        let id_time = record.id.0.unix_ms();
        for (name, at) in [("created", record.created), ("finished", finished)] {
            let bits = u64::BITS - at.0.abs_diff(id_time).leading_zeros();
            let prefix = key::skew(name, at.0 > id_time);
            entry.total(key::numbered(&prefix, bits.into()), 1);
        }
        let latest = record.created.max(record.started.unwrap_or_default());
        if latest > finished {
            entry.total(key::numbered(key::CLOCK_STEPS, latest.0), 1);
        }
        if let Some(at @ 1..) = self.job.sweep().map(|it| it.record.reopened.0) {
            entry.total(key::numbered(key::REOPENED, at), 1);
        }
    }

    fn add_sizes(&self, entry: &mut ColdEntry) {
        let namespace = &self.job.spec.namespace;
        let files = Footprints::contents(&self.job.spec);
        let size = self.size + files.values().sum::<u64>();
        entry.index(key::ranked(&key::by_size(namespace), size, self.id()));
        entry.total(format!("{}{namespace}", key::BYTES), self.size);
        for (sha256, size) in files {
            entry.total(key::numbered(&key::file(sha256, namespace), size), 1);
        }
        for (state, count) in self.job.counts().by_state() {
            entry.total(format!("{}{state}", key::TASKS), count.into());
        }
    }

    fn add_references(&self, entry: &mut ColdEntry) {
        let (spec, namespace) = (&*self.job.spec, &self.job.spec.namespace);
        for tree in &spec.project.trees {
            entry.total(format!("{}{namespace}\0{}", key::TREES, tree.sha256), 1);
        }
        if let ImageRef::Named(name) = &spec.image {
            entry.total(format!("{}{name}", key::IMAGES), 1);
        }
        if let Some(digest) = spec.image.digest() {
            entry.total(key::image_digest(namespace, digest), 1);
        }
        entry.total(key::OUTPUTS.to_owned(), spec.has_outputs().into());
        for node in self.job.ran_on() {
            let prefix = key::ran_on(node, spec.has_outputs());
            entry.total(prefix + namespace.as_str(), 1);
        }
        for dependency in &self.job.record.waiting_for {
            entry.index(format!("{}{}", key::waiting_for(*dependency), self.id()));
        }
    }
}

/// Completes the `writes` that are about to change `keys`. A namespace is charged once for a file,
/// however many jobs share it, so that total follows the first and the last reference.
pub(crate) fn add_file_totals(keys: &ColdKeys, writes: &mut Vec<ColdWrite>) {
    let mut totals = ColdWrites::default();
    for (file, count) in writes.iter().filter(|it| it.0.starts_with(key::FILES)) {
        let namespace = file.rsplit('\0').nth(1).unwrap_or_default();
        let size = key::number_of(keys, file).unwrap_or(0);
        let mut entry = ColdEntry::default();
        entry.total(format!("{}{namespace}", key::FILE_BYTES), size);
        match (keys.total(file) > 0, count.is_some()) {
            (false, true) => totals.add(entry),
            (true, false) => totals.remove(entry),
            _ => {}
        }
    }
    writes.extend(totals.finish(|total| keys.total(total)));
}
