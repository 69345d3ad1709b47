//! Reading and writing cold records: finished jobs and sleeping agents that have left memory.
//!
//! The state reads them through [`ColdKeys`], an ordered map on top of an immutable snapshot of the
//! store. A decision therefore remains a function of the state, the command and the time.

#![forbid(unsafe_code)]

mod cache;
mod keys;
mod merge;
mod range;
mod source;
mod writes;

pub use cache::ColdCache;
pub use keys::ColdKeys;
pub use merge::{SortedMerge, merge_sorted};
pub use range::ColdRange;
pub use source::{ColdFault, ColdPair, ColdSource, ScanOrder};
pub use writes::{ColdEntry, ColdWrite, ColdWrites};

/// The start of every cold key.
pub const COLD_PREFIX: &str = "cold/";

/// The first key that sorts after `key`.
pub fn key_after(key: &str) -> String {
    format!("{key}\0")
}

/// A key that sorts after every key that begins with `prefix`, for the end of a range.
pub fn prefix_end(prefix: &str) -> String {
    let mut end = prefix.to_owned();
    while let Some(last) = end.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            end.push(next);
            return end;
        }
    }
    char::MAX.to_string()
}
