//! In-memory index of log positions and unapplied entries, shared by the writer and readers.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use crate::raft::{Entry, LogId, Vote};

/// Where an entry is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) segment: u32,
    pub(super) offset: u32,
}

/// A segment that holds entries.
#[derive(Clone, Debug)]
pub(super) struct IndexedSegment {
    pub(super) file: Arc<File>,
    /// The entry that precedes the segment's first entry.
    pub(super) before: Option<LogId>,
    /// The end of its frames, in bytes.
    pub(super) end: u64,
}

impl IndexedSegment {
    /// The index of the segment's first entry.
    fn first(&self) -> u64 {
        self.before.map_or(0, |id| id.index + 1)
    }
}

/// An entry in memory, or its location on disk.
#[derive(Debug)]
pub(super) enum EntryLookup {
    Entry(Entry),
    OnDisk(Arc<File>, EntryLocation),
}

/// The in-memory index of the log.
#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) segments: BTreeMap<u64, IndexedSegment>,
    /// Locations of the written entries, starting at index `first`.
    locations: VecDeque<EntryLocation>,
    first: u64,
    /// Cached entries starting at `recent_first`, including all unapplied ones.
    recent: VecDeque<Entry>,
    recent_first: u64,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) vote: Option<Vote>,
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl Index {
    /// Builds the index from the result of recovery.
    pub(super) fn recovered(
        segments: BTreeMap<u64, IndexedSegment>,
        locations: VecDeque<EntryLocation>,
        before: Option<LogId>,
        last: Option<LogId>,
    ) -> Self {
        Self {
            segments,
            locations,
            first: before.map_or(0, |id| id.index + 1),
            recent_first: last.map_or(0, |id| id.index + 1),
            purged: before,
            last,
            ..Self::default()
        }
    }

    /// Adds entries that are about to be written.
    pub(super) fn push(&mut self, entries: &[Entry]) {
        for entry in entries {
            if self.last.is_none() {
                self.first = entry.log_id.index;
            }
            if self.recent.is_empty() {
                self.recent_first = entry.log_id.index;
            }
            self.recent.push_back(entry.clone());
            self.last = Some(entry.log_id);
        }
    }

    /// Records the locations of newly written entries.
    pub(super) fn record_written(&mut self, locations: &[EntryLocation], segment: u64, end: u64) {
        self.locations.extend(locations);
        if let Some(indexed) = self.segments.get_mut(&segment) {
            indexed.end = end;
        }
    }

    /// Evicts the cached entries up to `applied` that are on disk. Drop the result outside the
    /// lock, because entries can be large and the log thread needs the lock.
    #[must_use]
    pub(super) fn applied(&mut self, applied: u64) -> Vec<Entry> {
        let written_end = self.first + self.locations.len() as u64;
        let end = written_end.min(applied.saturating_add(1));
        let count = to_usize(end.saturating_sub(self.recent_first)).min(self.recent.len());
        self.recent_first += count as u64;
        self.recent.drain(..count).collect()
    }

    /// Looks up the entries of `range` that the log contains.
    pub(super) fn find(&self, range: Range<u64>) -> Vec<EntryLookup> {
        let first_unpurged = self.purged.map_or(0, |id| id.index + 1);
        let first = self.first.max(first_unpurged);
        let end = self.last.map_or(0, |id| id.index + 1);
        (range.start.max(first)..range.end.min(end))
            .map_while(|index| self.find_one(index))
            .collect()
    }

    fn find_one(&self, index: u64) -> Option<EntryLookup> {
        if let Some(at) = index.checked_sub(self.recent_first)
            && let Some(entry) = self.recent.get(to_usize(at))
        {
            return Some(EntryLookup::Entry(entry.clone()));
        }
        let location = self
            .locations
            .get(to_usize(index.checked_sub(self.first)?))?;
        let indexed = self.segments.get(&u64::from(location.segment))?;
        Some(EntryLookup::OnDisk(Arc::clone(&indexed.file), *location))
    }

    /// Where an entry is on disk.
    pub(super) fn location(&self, index: u64) -> Option<EntryLocation> {
        let at = index.checked_sub(self.first)?;
        self.locations.get(to_usize(at)).copied()
    }

    /// Removes all entries from index `from` onwards. `last` becomes the last entry.
    pub(super) fn truncate(&mut self, from: u64, last: Option<LogId>) {
        self.locations
            .truncate(to_usize(from.saturating_sub(self.first)));
        self.recent
            .truncate(to_usize(from.saturating_sub(self.recent_first)));
        self.last = last;
    }

    /// Marks the entries up to `upto` as purged. Removes and returns the segments that contain no later entry.
    pub(super) fn purge(&mut self, upto: LogId) -> Vec<u64> {
        self.purged = self.purged.max(Some(upto));
        let mut obsolete = Vec::new();
        while let Some(next) = self.segments.values().nth(1) {
            let Some(before) = next.before.filter(|id| id.index <= upto.index) else {
                break;
            };
            obsolete.extend(self.segments.pop_first().map(|(number, _)| number));
            while self.first <= before.index && self.locations.pop_front().is_some() {
                self.first += 1;
            }
            self.first = self.first.max(before.index + 1);
        }
        obsolete
    }

    /// Restarts the log after `upto`, which is ahead of all entries. Returns the obsolete segments.
    pub(super) fn reset(&mut self, upto: LogId) -> Vec<u64> {
        self.locations.clear();
        self.recent.clear();
        self.first = upto.index + 1;
        self.recent_first = upto.index + 1;
        self.purged = Some(upto);
        self.last = Some(upto);
        let obsolete = self.segments.keys().copied().collect();
        self.segments.clear();
        obsolete
    }

    /// Bytes in the segments that would remain if the entries before `first` were purged.
    pub(super) fn bytes_from(&self, first: u64) -> u64 {
        let mut bytes = 0;
        for indexed in self.segments.values().rev() {
            bytes += indexed.end;
            if indexed.first() <= first {
                break;
            }
        }
        bytes
    }

    /// The first entry of the fewest newest segments that hold `bytes`, or 0 if all hold less.
    pub(super) fn start_of_last(&self, bytes: u64) -> u64 {
        let mut total = 0;
        let mut newest_first = self.segments.values().rev();
        let oldest = newest_first.find(|indexed| {
            total += indexed.end;
            total >= bytes
        });
        oldest.map_or(0, IndexedSegment::first)
    }
}
