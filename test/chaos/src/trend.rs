//! Decides whether a series of resource samples levels off.

/// The fewest samples in a third of the series that allow a verdict.
const THIRD_MIN: usize = 10;

/// Compares the last third of a series with the middle third. The first third is the warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowthTrend {
    /// The 90th percentile of the middle third, which ignores the dips after restarts and cleanups.
    pub middle_high: u64,
    /// The median of the last third, which ignores bursts.
    pub last_median: u64,
}

impl GrowthTrend {
    /// Returns `None` if there are too few samples.
    pub fn of(samples: &[u64]) -> Option<Self> {
        let third = samples.len() / 3;
        if third < THIRD_MIN {
            return None;
        }
        let (earlier, last) = samples.split_at(samples.len() - third);
        Some(Self {
            middle_high: percentile(&earlier[earlier.len() - third..], 90),
            last_median: percentile(last, 50),
        })
    }

    /// Whether the series grew by at most 10% or by `noise`, whichever is more.
    pub fn levels_off(self, noise: u64) -> bool {
        self.last_median <= self.middle_high + noise.max(self.middle_high / 10)
    }
}

fn percentile(samples: &[u64], percent: usize) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted[(sorted.len() - 1) * percent / 100]
}
