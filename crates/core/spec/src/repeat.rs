//! `repeat`: runs each point with several seeds and ranks it by the mean.

use crate::SweepWork;
use crate::values::Values;

/// The parameter that `repeat` adds to each point. Seeds start at 0.
pub const SEED: &str = "seed";

impl SweepWork {
    /// Returns the number of beams (trials) per point and runner.
    pub fn seeds(&self) -> u32 {
        self.repeat.0.max(1)
    }

    /// The seed of a beam, if the sweep repeats.
    pub fn seed(&self, index: u32) -> Option<u32> {
        self.beam_number(index)?.checked_rem(*self.repeat)
    }

    /// Returns the beams that differ from this one only by seed, including itself.
    pub fn repetitions(&self, index: u32) -> std::ops::Range<u32> {
        let first = index - self.seed(index).unwrap_or(0);
        first..first + self.seeds()
    }

    /// Returns a beam's point with its seed, or `None` for an adaptive search.
    pub(crate) fn seeded_point(&self, index: u32) -> Option<Values> {
        let mut point = self.values(self.beam(index)?.0)?;
        point.extend(
            self.seed(index)
                .map(|seed| (SEED.to_owned(), seed.to_string())),
        );
        Some(point)
    }
}

/// Returns the mean and sample standard deviation. The deviation of a single value is 0.
pub fn mean_and_std_dev(values: &[f64]) -> (f64, f64) {
    let (mut count, mut mean, mut squares) = (0.0_f64, 0.0, 0.0);
    // Welford's algorithm: identical values give an exact mean and zero deviation.
    for value in values {
        count += 1.0;
        let delta = value - mean;
        mean += delta / count;
        squares += delta * (value - mean);
    }
    (mean, (squares / (count - 1.0).max(1.0)).sqrt())
}
