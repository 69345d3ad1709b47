//! The live objects in one range of digests, in bounded memory.

use crate::ObjectId;

/// The most marks in memory, which take 32 MiB.
pub(crate) const MARK_LIMIT: usize = 4 << 20;

/// The first 8 bytes of a digest. Garbage that shares them with a live object is merely kept.
pub(crate) fn mark_of(id: ObjectId) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| id.0[at]))
}

/// The highest ID below every ID with this mark.
pub(crate) fn id_before(mark: u64) -> Option<ObjectId> {
    let mut id = [u8::MAX; 32];
    id[..8].copy_from_slice(&mark.checked_sub(1)?.to_be_bytes());
    Some(ObjectId(id))
}

/// Collects the marks from `first` to `last`. Whenever they exceed the limit, `last` falls, and the
/// dropped marks are left to another traversal.
pub(crate) struct LiveMarks {
    first: u64,
    last: u64,
    marks: Vec<u64>,
    limit: usize,
    /// The length at which duplicates are next removed.
    compact_at: usize,
}

impl LiveMarks {
    pub(crate) fn new(first: u64, limit: usize) -> Self {
        let limit = limit.max(4);
        Self {
            first,
            last: u64::MAX,
            marks: Vec::new(),
            limit,
            compact_at: limit.min(1 << 16),
        }
    }

    pub(crate) fn extend(&mut self, ids: impl IntoIterator<Item = ObjectId>) {
        for mark in ids.into_iter().map(mark_of) {
            if (self.first..=self.last).contains(&mark) {
                self.marks.push(mark);
            }
            if self.marks.len() >= self.compact_at {
                self.compact();
            }
        }
    }

    fn compact(&mut self) {
        self.marks.sort_unstable();
        self.marks.dedup();
        let kept = self.limit / 4 * 3;
        if self.marks.len() > kept {
            self.marks.truncate(kept);
            self.last = self.marks[kept - 1];
        }
        let doubled = self.marks.len() * 2;
        self.compact_at = doubled.clamp(self.compact_at, self.limit);
    }

    /// Returns the distinct marks in ascending order, and the last mark of their range.
    pub(crate) fn finish(mut self) -> (Vec<u64>, u64) {
        self.compact();
        (self.marks, self.last)
    }
}
