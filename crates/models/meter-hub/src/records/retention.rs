//! Deletes old records, and those of deleted work. The newest segment of an unrecorded meter always
//! stays, because it has the totals that the leader still needs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io;
use std::time::{Duration, SystemTime};

use prism_fs::if_found;
use prism_types::{Bytes, Id, Millis, TimeMs, fair_limit};

use super::{RecordStore, Segment, WorkDir, time_of};

/// The least that a file counts, because it takes a block.
const FILE_BYTES_MIN: u64 = 4_096;
/// An empty file in a work's directory. Its time is the last write to any deleted segment.
const DELETED_NAME: &str = "deleted";

/// The limits for the records on one node.
#[derive(Clone, Copy, Debug)]
pub struct RecordLimits {
    /// How long a segment is kept after its last write.
    pub age: Millis,
    /// The size for one job, sandbox, workload or agent.
    pub per_work: Bytes,
    /// The size for all. The largest work of the largest namespace loses records first.
    pub total: Bytes,
}

struct StoredSegment {
    segment: Segment,
    written: TimeMs,
    size: u64,
}

impl StoredSegment {
    fn charged(&self) -> u64 {
        self.size.max(FILE_BYTES_MIN)
    }
}

impl WorkDir {
    pub(super) fn last_deleted_write(&self) -> io::Result<Option<TimeMs>> {
        let metadata = if_found(self.path.join(DELETED_NAME).metadata())?;
        metadata.map(|it| it.modified().map(time_of)).transpose()
    }

    /// The segment itself becomes the marker, because a full disk has no space for a new file.
    fn delete(&self, stored: &StoredSegment) -> io::Result<()> {
        let earlier = self.last_deleted_write()?.unwrap_or(stored.written);
        let until = Duration::from_millis(earlier.max(stored.written).0);
        let marker = self.path.join(DELETED_NAME);
        if if_found(fs::rename(&stored.segment.path, &marker))?.is_some()
            && let Some(file) = if_found(File::create(marker))?
        {
            file.set_modified(SystemTime::UNIX_EPOCH + until)?;
        }
        Ok(())
    }
}

struct WorkFiles {
    dir: WorkDir,
    /// The segments that may be deleted, oldest first.
    segments: VecDeque<StoredSegment>,
    /// The size of all segments.
    bytes: u64,
}

impl WorkFiles {
    fn read(dir: WorkDir) -> io::Result<Self> {
        let mut segments = Vec::new();
        for segment in Segment::list(&dir.path)? {
            if let Some((written, size)) = segment.stat()? {
                segments.push(StoredSegment {
                    segment,
                    written,
                    size,
                });
            }
        }
        segments.sort_by_key(|it| (it.written, it.segment.number));
        Ok(Self {
            dir,
            bytes: segments.iter().map(StoredSegment::charged).sum(),
            segments: segments.into(),
        })
    }

    fn protect(&mut self, unrecorded: &BTreeSet<Id>) {
        let mut newest = BTreeMap::<Id, u64>::new();
        for StoredSegment { segment, size, .. } in &self.segments {
            // A crash can leave a new segment without its header.
            if *size > 0 && unrecorded.contains(&segment.meter) {
                let number = newest.entry(segment.meter).or_default();
                *number = segment.number.max(*number);
            }
        }
        let is_older = |it: &Segment| newest.get(&it.meter).is_none_or(|n| it.number < *n);
        self.segments.retain(|it| is_older(&it.segment));
    }

    /// Deletes the segments that were last written before `cutoff`, and more until `bytes` remain.
    fn trim(&mut self, cutoff: TimeMs, bytes: u64) -> io::Result<()> {
        let is_excess = |it: &StoredSegment, used| it.written < cutoff || used > bytes;
        while let Some(oldest) = self.segments.pop_front_if(|it| is_excess(it, self.bytes)) {
            if !oldest.segment.is_locked()? {
                self.dir.delete(&oldest)?;
                self.bytes -= oldest.charged();
            }
        }
        Ok(())
    }
}

impl RecordStore {
    fn deletable_files(&self, works: Option<&[Id]>) -> io::Result<Vec<WorkFiles>> {
        let dirs = self.work_dirs(works)?.into_iter();
        let mut all = dirs.map(WorkFiles::read).collect::<io::Result<Vec<_>>>()?;
        if !all.is_empty() {
            // Read last, because a meter is marked before its first call.
            let unrecorded = self.unrecorded_ids()?;
            all.iter_mut().for_each(|files| files.protect(&unrecorded));
        }
        Ok(all)
    }

    /// Deletes the oldest records until the rest are within the limits.
    ///
    /// # Errors
    /// Fails if a file cannot be read or deleted.
    pub fn trim(&self, limits: RecordLimits, now: TimeMs) -> io::Result<()> {
        let cutoff = TimeMs(now.0.saturating_sub(limits.age.0));
        let mut namespaces = BTreeMap::<String, Vec<WorkFiles>>::new();
        for mut files in self.deletable_files(None)? {
            files.trim(cutoff, limits.per_work.0)?;
            let works = namespaces.entry(files.dir.namespace.clone());
            works.or_default().push(files);
        }
        let sizes = |works: &[WorkFiles]| Vec::from_iter(works.iter().map(|it| it.bytes));
        let totals = namespaces.values().map(|works| sizes(works).iter().sum());
        let per_namespace = fair_limit(totals.collect(), limits.total.0);
        for works in namespaces.values_mut() {
            let per_work = fair_limit(sizes(works), per_namespace);
            let mut excess = sizes(works)
                .iter()
                .sum::<u64>()
                .saturating_sub(per_namespace);
            works.sort_by_key(|files| files.dir.work);
            // Whole segments are deleted, so the oldest work may free enough for all.
            for files in works {
                let before = files.bytes;
                files.trim(cutoff, per_work.max(before.saturating_sub(excess)))?;
                excess = excess.saturating_sub(before - files.bytes);
            }
        }
        Ok(())
    }

    /// Deletes the records of work that was deleted. IDs without records are ignored.
    ///
    /// # Errors
    /// Fails if a file cannot be read or deleted.
    pub fn remove_works(&self, works: &[Id]) -> io::Result<()> {
        for mut files in self.deletable_files(Some(works))? {
            files.trim(TimeMs(0), 0)?;
            if files.bytes > 0 {
                self.partly_removed.lock().insert(files.dir.work);
                continue;
            }
            if_found(fs::remove_dir_all(&files.dir.path))?;
            if let Some(namespace) = files.dir.path.parent() {
                let _has_other_work = fs::remove_dir(namespace);
            }
        }
        Ok(())
    }
}
