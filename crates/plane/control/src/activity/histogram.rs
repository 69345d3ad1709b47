//! A sparse histogram of durations that can be merged.

use prism_types::Millis;

/// Durations keep this many leading bits, so a percentile is at most 7% too low.
const SIGNIFICANT_BITS: u32 = 5;

/// Counts by rounded duration, in ascending order.
#[derive(Clone, Debug, Default)]
pub struct DurationHistogram(#[doc(hidden)] pub Vec<(u64, u64)>);

impl DurationHistogram {
    #[doc(hidden)]
    pub fn record(&mut self, duration: Millis) {
        let dropped = (u64::BITS - duration.0.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        self.add((duration.0 >> dropped) << dropped, 1);
    }

    #[doc(hidden)]
    pub fn merge(&mut self, other: &Self) {
        for &(millis, count) in &other.0 {
            self.add(millis, count);
        }
    }

    fn add(&mut self, millis: u64, count: u64) {
        match self.0.binary_search_by_key(&millis, |entry| entry.0) {
            Ok(index) => self.0[index].1 += count,
            Err(index) => self.0.insert(index, (millis, count)),
        }
    }

    /// The nearest-rank percentile, or `None` if nothing was recorded.
    pub fn percentile(&self, percent: u64) -> Option<Millis> {
        let total: u64 = self.0.iter().map(|entry| entry.1).sum();
        let mut rank = (total * percent).div_ceil(100);
        for &(millis, count) in &self.0 {
            if rank <= count {
                return Some(Millis(millis));
            }
            rank -= count;
        }
        None
    }
}
