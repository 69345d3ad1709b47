//! An in-memory set of task indexes, kept as disjoint, non-adjacent ranges. Operations are logarithmic in the number of
//! ranges, and a new job's queue is a single range.

use std::collections::BTreeMap;
use std::ops::Range;

/// A set of `u32`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    /// Maps each range's start to its exclusive end.
    map: BTreeMap<u32, u32>,
    len: u32,
}

impl Ranges {
    /// Creates a set from one range.
    pub fn from_range(range: Range<u32>) -> Self {
        let mut set = Self::default();
        if !range.is_empty() {
            set.len = range.end - range.start;
            set.map.insert(range.start, range.end);
        }
        set
    }

    /// The number of elements.
    pub fn len(&self) -> u32 {
        self.len
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the set contains `n`.
    pub fn contains(&self, n: u32) -> bool {
        self.map
            .range(..=n)
            .next_back()
            .is_some_and(|(_, end)| n < *end)
    }

    /// The ranges in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u32>> + '_ {
        self.map.iter().map(|(start, end)| *start..*end)
    }

    /// The elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        self.ranges().flatten()
    }

    /// Inserts `n` if it is absent.
    pub fn insert(&mut self, n: u32) {
        let previous = self.map.range(..=n).next_back().map(|(s, e)| (*s, *e));
        if previous.is_some_and(|(_, end)| n < end) {
            return;
        }
        self.len += 1;
        let next = n.checked_add(1);
        let end = next
            .and_then(|next| self.map.remove(&next))
            .unwrap_or(n.saturating_add(1));
        match previous {
            Some((start, previous_end)) if previous_end == n => self.map.insert(start, end),
            _ => self.map.insert(n, end),
        };
    }

    /// Removes `n` if it is present.
    pub fn remove(&mut self, n: u32) {
        let Some((start, end)) = self.map.range(..=n).next_back().map(|(s, e)| (*s, *e)) else {
            return;
        };
        if n >= end {
            return;
        }
        self.len -= 1;
        if start == n {
            self.map.remove(&start);
        } else {
            self.map.insert(start, n);
        }
        if n + 1 < end {
            self.map.insert(n + 1, end);
        }
    }
}
