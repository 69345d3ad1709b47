//! Chooses the ranges in which a key prefix is read from etcd, without I/O.
//!
//! etcd visits every key of a range to answer a request, whatever its limit. Ranges that extend to the
//! end of the prefix would make a load quadratic, so each one ends with the keys that resemble the last page.

use crate::layout::prefix_range;

/// The position of a paged read.
#[derive(Debug)]
pub struct PageCursor {
    from: Vec<u8>,
    /// The next range ends with the keys that have this prefix.
    scope: Vec<u8>,
    root_length: usize,
    is_finished: bool,
}

impl PageCursor {
    /// Starts at the first key with the prefix `root`, which must have a byte other than 255.
    pub fn new(root: Vec<u8>) -> Self {
        Self {
            from: root.clone(),
            root_length: root.len(),
            scope: root,
            is_finished: false,
        }
    }

    /// The start and end of the next range, or `None` after the last one.
    pub fn range(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        (!self.is_finished).then(|| (self.from.clone(), prefix_range(&self.scope).1))
    }

    /// Continues after a page that reached its limit, given its first and last key.
    pub fn continue_after(&mut self, first: &[u8], last: &[u8]) {
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        self.from = [last, &[0]].concat();
        // A page of one key says nothing about its neighbours.
        if first != last {
            self.scope = last[..shared.max(self.root_length)].to_vec();
        }
    }

    /// Continues after a page that reached the end of its range.
    pub fn finish_range(&mut self) {
        self.from = prefix_range(&self.scope).1;
        // A prefix that ends with the byte 255 has the same end as its parent.
        while !self.is_finished && prefix_range(&self.scope).1 == self.from {
            self.is_finished = self.scope.len() == self.root_length;
            self.scope.pop();
        }
    }
}
