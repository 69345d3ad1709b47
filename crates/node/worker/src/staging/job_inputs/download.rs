//! Fetches the files of one job input, page by page, and joins the tasks' manifests into one. Blocking.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

use prism_background::node_conditions;
use prism_downloads::{Scope, Tree};
use prism_protocol::{DataAnswer, DataRequest, InputQuery, InputTask, ObjectSet};
use prism_spec::{ContentRange, Manifest, ManifestEntry, limits};
use prism_types::{Backoff, Bytes, ConditionKind, JobId, Name, NodeId, Rejection};

use crate::Disk;
use crate::session::WorkerShared;
use crate::staging::peers::NoPeers;

/// A download fails after this long without progress. The leader ends a wait for an offline node sooner.
const STALL_LIMIT: Duration = Duration::from_secs(20 * 60);
const RETRY_BACKOFF: Backoff = Backoff::from_millis(100, 3_000);

/// The download of one of a job's inputs.
pub(super) struct InputDownload<'a> {
    pub shared: &'a WorkerShared,
    pub scope: &'a Scope,
    pub namespace: &'a Name,
    /// Removed when the job finishes or is cancelled.
    pub directory: &'a Path,
    pub job: JobId,
    /// The input's position among the job's job inputs.
    pub position: u32,
}

/// Whether the leader or another node may answer later. Local errors have more specific kinds.
fn is_temporary(error: &io::Error) -> bool {
    let rejection = error
        .get_ref()
        .and_then(|it| it.downcast_ref::<Rejection>());
    rejection.map_or(error.kind() == ErrorKind::Other, |it| it.retryable)
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

/// A task's entries, at their paths in the input.
fn entries_of(task: &InputTask) -> io::Result<Vec<ManifestEntry>> {
    let mut entries = Manifest::parse(&task.manifest.0).map_err(invalid)?.entries;
    if let Some(directory) = task.directory {
        for entry in &mut entries {
            entry.path = format!("{directory}/{}", entry.path);
        }
        if entries.is_empty() {
            entries.push(ManifestEntry {
                path: directory.to_string(),
                ..ManifestEntry::default()
            });
        }
    }
    Ok(entries)
}

impl InputDownload<'_> {
    /// Returns the input as a tree whose files are all verified and stored.
    pub(super) fn tree(&self) -> io::Result<Tree> {
        let open = || {
            let sha256 = self.scope.add_manifest(&self.fetch_all()?)?;
            self.scope.tree(&sha256, &NoPeers)
        };
        match open() {
            // Until the tree pins an object, the removal of a job with the same file can delete it.
            Err(e) if e.kind() == ErrorKind::NotFound => open(),
            opened => opened,
        }
    }

    /// Fails if the job has left this node.
    pub(super) fn check_wanted(&self) -> io::Result<()> {
        match self.directory.exists() {
            true => Ok(()),
            false => Err(io::Error::new(ErrorKind::Interrupted, "this job has ended")),
        }
    }

    fn fetch_all(&self) -> io::Result<Manifest> {
        let (mut manifest, mut next, mut path_bytes) = (Manifest::default(), Some(0), 0);
        while let Some(from) = next {
            let entries;
            (entries, next) = self.wait_for_page(from)?;
            path_bytes += entries.iter().map(|it| it.path.len() as u64).sum::<u64>();
            manifest.entries.extend(entries);
            if manifest.entries.len() > limits::TREE_FILES_MAX || path_bytes > limits::MANIFEST_MAX
            {
                return Err(invalid(format!(
                    "they exceed the limit of {} files or {} of file names; pack each task's files into an archive",
                    limits::TREE_FILES_MAX,
                    Bytes(limits::MANIFEST_MAX)
                )));
            }
        }
        // `entries_of` adds a numbered directory for each task without outputs.
        let is_added = |it: &ManifestEntry| it.sha256.is_none() && it.path.parse::<u32>().is_ok();
        if manifest.entries.iter().all(is_added) {
            return Err(invalid("it wrote none of the files in its `outputs`"));
        }
        manifest
            .entries
            .sort_unstable_by(|a, b| a.path.cmp(&b.path));
        Ok(manifest)
    }

    /// Repeats [`Self::fetch_page`] while a node is away, and reports the wait as a condition.
    fn wait_for_page(&self, from: u32) -> io::Result<(Vec<ManifestEntry>, Option<u32>)> {
        let key = ConditionKind::NodeMaintenance.of(&format!("inputs of job {}", self.job));
        let (progressed, mut pause) = (Cell::new(Instant::now()), Duration::ZERO);
        let progress = |_| {
            progressed.set(Instant::now());
            self.check_wanted()
        };
        let mut result = self.fetch_page(from, &progress);
        while let Err(error) = &result
            && is_temporary(error)
            && progressed.get().elapsed() < STALL_LIMIT
        {
            let state: Result<(), _> = Err(format!("waiting for another job's outputs: {error}"));
            node_conditions().report(key.clone(), &state);
            pause = RETRY_BACKOFF.after(pause);
            std::thread::sleep(pause);
            result = self.fetch_page(from, &progress);
        }
        node_conditions().forget(&key);
        result
    }

    /// Stores the files of the tasks from index `from`. Returns their entries and the next page's start.
    fn fetch_page(
        &self,
        from: u32,
        progress: &dyn Fn(usize) -> io::Result<()>,
    ) -> io::Result<(Vec<ManifestEntry>, Option<u32>)> {
        self.check_wanted()?;
        let (job, input) = (self.job, self.position);
        let DataAnswer::InputPage(page) = self.ask(InputQuery::List { job, input, from })? else {
            return Err(invalid("the leader did not list them"));
        };
        let mut by_holder = BTreeMap::<Option<NodeId>, Vec<ManifestEntry>>::new();
        for task in &page.tasks {
            let entries = by_holder.entry(task.holder).or_default();
            entries.extend(entries_of(task)?);
        }
        for (holder, entries) in &by_holder {
            let files = entries.iter();
            let files = files.filter_map(|it| Some((it.sha256.as_deref()?, it.size)));
            self.fetch_files(page.producer, *holder, &Vec::from_iter(files), progress)?;
        }
        Ok((by_holder.into_values().flatten().collect(), page.next))
    }

    /// Streams come from the holder's content store. The producer's own directory and the bucket
    /// are read in chunks, if that store lacks a file.
    fn fetch_files(
        &self,
        producer: JobId,
        holder: Option<NodeId>,
        files: &[(&str, u64)],
        progress: &dyn Fn(usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let missing = self.scope.missing(files)?;
        let needed: u64 = missing.iter().map(|range| range.length).sum();
        let free = Disk::of(&self.shared.config.cache_dir).map_or(needed, |it| it.bytes.free);
        if needed > free {
            let (needed, free) = (Bytes(needed), Bytes(free));
            let why =
                format!("they need {needed}, and this node has {free}; free disk space on it");
            return Err(io::Error::new(ErrorKind::StorageFull, why));
        }
        let read = |batch: &[ContentRange]| -> io::Result<Vec<u8>> {
            let mut data = Vec::new();
            for range in batch.iter().filter(|range| range.length > 0) {
                data.extend(self.read_range(producer, holder, range)?);
            }
            Ok(data)
        };
        let Some(holder) = holder else {
            return self.scope.fetch(missing, |batch| {
                let data = read(batch)?;
                progress(data.len()).map(|()| data)
            });
        };
        let objects = |ranges| ObjectSet::ContentOn(holder, self.namespace.to_string(), ranges);
        let leader = &self.shared.data_requester;
        leader.fetch_content(self.scope, files, (&objects, &read), progress)
    }

    fn read_range(
        &self,
        producer: JobId,
        holder: Option<NodeId>,
        range: &ContentRange,
    ) -> io::Result<Vec<u8>> {
        let Some(holder) = holder else {
            return crate::outputs::piece(&self.shared.config, producer, range);
        };
        let query = InputQuery::Read {
            holder,
            producer,
            range: range.clone(),
        };
        Ok(self.ask(query)?.into_bytes().into())
    }

    fn ask(&self, query: InputQuery) -> io::Result<DataAnswer> {
        let request = DataRequest::JobInput(Box::new(query));
        match self.shared.data_requester.call(request)? {
            DataAnswer::InputUnavailable(why) => Err(io::Error::other(*why)),
            answer => Ok(answer),
        }
    }
}
