//! A sparse histogram that can be merged.

use serde::{Deserialize, Serialize};

/// Values keep this many leading bits, so a percentile is at most 7% too low.
const SIGNIFICANT_BITS: u32 = 5;

/// Counts by rounded value, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Histogram(Vec<(u64, u64)>);

impl Histogram {
    /// Counts one value.
    pub fn record(&mut self, value: u64) {
        self.add(value, 1);
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for &(value, count) in &other.0 {
            self.add(value, count);
        }
    }

    fn add(&mut self, value: u64, count: u64) {
        let dropped = (u64::BITS - value.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        let value = (value >> dropped) << dropped;
        match self.0.binary_search_by_key(&value, |entry| entry.0) {
            Ok(index) => self.0[index].1 = self.0[index].1.saturating_add(count),
            Err(index) => self.0.insert(index, (value, count)),
        }
    }

    /// The number of distinct rounded values.
    pub fn buckets(&self) -> usize {
        self.0.len()
    }

    /// The nearest-rank percentile, or `None` if nothing was recorded.
    pub fn percentile(&self, percent: u64) -> Option<u64> {
        let total: u128 = self.0.iter().map(|entry| u128::from(entry.1)).sum();
        let mut rank = (total * u128::from(percent)).div_ceil(100);
        for &(value, count) in &self.0 {
            if rank <= u128::from(count) {
                return Some(value);
            }
            rank -= u128::from(count);
        }
        None
    }
}
