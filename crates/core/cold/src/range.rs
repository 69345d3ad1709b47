//! Iterates over a range of cold keys from either end, one page at a time.

use std::collections::{BTreeMap, VecDeque};

use crate::source::map_page;
use crate::{ColdKeys, ColdPair, ScanOrder, key_after};

/// Pages start small, because many callers want only the first key, and then grow.
const FIRST_PAGE: usize = 2;
const PAGE_GROWTH: usize = 4;
const PAGE_MAX: usize = 512;

/// The keys and values of a range. Nothing is read until the first one is needed.
#[derive(Debug)]
pub struct ColdRange<'a> {
    keys: &'a ColdKeys,
    /// The part of the range that has not been read. It lies between `front` and `back`.
    start: String,
    end: String,
    front: VecDeque<ColdPair>,
    back: VecDeque<ColdPair>,
    page_size: usize,
}

impl<'a> ColdRange<'a> {
    pub(crate) fn new(keys: &'a ColdKeys, start: String, end: String) -> Self {
        Self {
            keys,
            start,
            end,
            front: VecDeque::new(),
            back: VecDeque::new(),
            page_size: FIRST_PAGE,
        }
    }

    /// Takes the next page from one end of the unread part. The page is in ascending order, and is
    /// empty if recent writes have removed all its keys.
    fn read_page(&mut self, order: ScanOrder) -> VecDeque<ColdPair> {
        let (keys, limit) = (self.keys, self.page_size);
        self.page_size = (limit * PAGE_GROWTH).min(PAGE_MAX);
        let stored = (keys.source.as_ref())
            .and_then(|source| keys.check(source.page(&self.start, &self.end, order, limit)))
            .unwrap_or_default();
        let recent = map_page(&keys.recent, &self.start, &self.end, order, limit);
        keys.count_reads(stored.len() + recent.len());
        // Beyond the last key of a full page, that side may have keys that were not read.
        let stored_edge = stored.get(limit - 1).map(|(key, _)| key.clone());
        let recent_edge = recent.get(limit - 1).map(|(key, _)| key.clone());
        let edges = stored_edge.into_iter().chain(recent_edge);
        let mut page = BTreeMap::from_iter(stored.into_iter().map(|(key, it)| (key, Some(it))));
        page.extend(recent);
        match order {
            ScanOrder::Ascending => {
                self.start = (edges.min()).map_or_else(|| self.end.clone(), |key| key_after(&key));
                page.retain(|key, _| *key < self.start);
            }
            ScanOrder::Descending => {
                self.end = edges.max().unwrap_or_else(|| self.start.clone());
                page.retain(|key, _| *key >= self.end);
            }
        }
        let present = page.into_iter().filter_map(|(key, it)| Some((key, it?)));
        present.collect()
    }
}

impl Iterator for ColdRange<'_> {
    type Item = ColdPair;

    fn next(&mut self) -> Option<ColdPair> {
        while self.front.is_empty() && self.start < self.end {
            self.front = self.read_page(ScanOrder::Ascending);
        }
        self.front.pop_front().or_else(|| self.back.pop_front())
    }
}

impl DoubleEndedIterator for ColdRange<'_> {
    fn next_back(&mut self) -> Option<ColdPair> {
        while self.back.is_empty() && self.start < self.end {
            self.back = self.read_page(ScanOrder::Descending);
        }
        self.back.pop_back().or_else(|| self.front.pop_back())
    }
}
