//! Remembers ranges that hold only tombstones.
//!
//! An index that serves as a queue is read from its start in every round, and loses its keys there.
//! Each read would otherwise step over all keys that were removed since the last flush.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::{Key, Revision, Table};

/// A read records a gap if it passes this many tombstones before its first item.
pub(crate) const GAP_TOMBSTONES_MIN: usize = 16;
const GAPS_MAX: usize = 16;

/// The range `start..end` has no key at revision `at`.
#[derive(Debug)]
pub(crate) struct KeyGap {
    pub start: Key,
    pub end: Key,
    pub at: Revision,
}

/// The most recent gaps of one table.
#[derive(Debug, Default)]
pub(crate) struct KnownGaps(Mutex<VecDeque<KeyGap>>);

impl KnownGaps {
    pub fn record(&self, gap: KeyGap) {
        let mut gaps = self.0.lock();
        gaps.retain(|known| known.start != gap.start);
        gaps.truncate(GAPS_MAX - 1);
        gaps.push_front(gap);
    }

    /// The end of the gap that holds `start` at the readable revision `at`, if one is known.
    pub fn skip(&self, table: &Table, start: &Key, at: Revision) -> Option<Key> {
        let mut gaps = self.0.lock();
        gaps.retain(|gap| gap.at >= table.oldest());
        let holds_start = |gap: &KeyGap| gap.start <= *start && *start < gap.end;
        let gap = gaps.iter_mut().find(|it| it.at <= at && holds_start(it))?;
        for commit in table.commits_between(gap.at, at) {
            let from = commit.changes.partition_point(|it| it.key < gap.start);
            let mut inside = (commit.changes[from..].iter()).take_while(|it| it.key < gap.end);
            if let Some(put) = inside.find(|it| it.value.is_some()) {
                gap.end = put.key.clone();
            }
        }
        gap.at = at;
        holds_start(gap).then(|| gap.end.clone())
    }
}
